#!/usr/bin/env bash
# lint.sh: checks the format and runs vet and the linters. Tool versions are pinned here, not in go.mod. Run by `make lint`.
set -euo pipefail
cd "$(dirname "$0")/.."

GO=${GO:-go}
GOFUMPT=mvdan.cc/gofumpt@v0.12.0
GOLANGCI=github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0

# The linters compute much, so they keep the inlining that make lint turns off.
run=("$GO" run -gcflags=all=-dwarf=false)

failed=0

unformatted=$(git ls-files --cached --others --exclude-standard '*.go' | xargs -r "${run[@]}" "$GOFUMPT" -l)
if [[ -n $unformatted ]]; then
  echo "not formatted (run: $GO run $GOFUMPT -w FILE…):"
  echo "$unformatted"
  failed=1
fi

"$GO" run ./scripts/newcode || failed=1
"$GO" vet ./... || failed=1
"${run[@]}" "$GOLANGCI" run --timeout 10m ./... || failed=1

exit "$failed"
