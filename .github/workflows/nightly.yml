name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: |
          parts=$(.ci/nightly --list | jq --raw-input --null-input --compact-output '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"
        shell: bash # with pipefail
  part:
    name: ${{ matrix.part }}
    needs: list
    runs-on: ubuntu-latest
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build an earlier commit
          persist-credentials: false
      - uses: actions/setup-go@v6 # installs the toolchain of go.mod; v5 ignores that line
        with:
          go-version-file: go.mod
      - uses: actions/setup-node@v6
        if: matrix.part == 'e2e'
        with:
          node-version: 26
      - name: Get ZeroTier's released client
        if: contains(fromJSON('["e2e", "e2e-machines", "e2e-gateways", "lab", "compare", "bulk", "release", "timed"]'), matrix.part)
        run: |
          program=$(.ci/zerotier "$RUNNER_TEMP/zerotier")
          echo "ROOTD_ZEROTIER_ONE=$program" >>"$GITHUB_ENV"
      # As root, it installs what is missing and makes network namespaces. Git refuses root a checkout of another user.
      - env:
          PART: ${{ matrix.part }}
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" VULNDB_REQUIRED=1 \
            "ROOTD_ZEROTIER_ONE=${ROOTD_ZEROTIER_ONE:-}" GITHUB_ACTIONS=true .ci/nightly "$PART"
