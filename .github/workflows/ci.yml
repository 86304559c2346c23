name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # versions come from git describe
          persist-credentials: false
      - uses: actions/setup-go@v6 # installs the toolchain of go.mod; v5 ignores that line
        with:
          go-version-file: go.mod
      # As root, it installs what is missing and makes network namespaces. Git refuses root a checkout of another user.
      - run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" .ci/run
