name: Release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: read
jobs:
  check:
    uses: ./.github/workflows/ci.yml
  nightly:
    uses: ./.github/workflows/nightly.yml
  release:
    needs: [check, nightly]
    runs-on: ubuntu-latest
    timeout-minutes: 45
    permissions:
      contents: write
      packages: write # the image
      id-token: write # cosign signs as this workflow, without a stored key
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # versions come from git describe
          persist-credentials: false
      - uses: actions/setup-go@v6 # installs the toolchain of go.mod; v5 ignores that line
        with:
          go-version-file: go.mod
      - name: Check that Go is the toolchain of go.mod
        run: grep -x "toolchain $(go env GOVERSION)" go.mod
      - name: Take the notes from the changelog
        run: scripts/release-notes.sh "$GITHUB_REF_NAME" >"$RUNNER_TEMP/notes.md"
      - run: make dist
      - uses: sigstore/cosign-installer@v4.0.0 # cosign 3
      - name: Sign the checksums
        run: cosign sign-blob --yes --bundle dist/SHA256SUMS.sigstore.json dist/SHA256SUMS
      - name: Push the image for all platforms, and sign it
        env:
          TOKEN: ${{ github.token }}
          REGISTRY_AUTH_FILE: ${{ runner.temp }}/registry/config.json # for podman
          DOCKER_CONFIG: ${{ runner.temp }}/registry # for cosign
        run: |
          mkdir -p "$DOCKER_CONFIG"
          podman login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          image=$(scripts/package/publish.sh dist "${GITHUB_REF_NAME#v}" "ghcr.io/${GITHUB_REPOSITORY,,}")
          cosign sign --yes --recursive "$image"
      - name: Draft the release, with SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --notes-file "$RUNNER_TEMP/notes.md"
