#!/usr/bin/env bash
# fuzz.sh TIME WORKERS [PACKAGE…]: fuzzes each target of the packages for TIME (30s, or 1000x). Run by `make long NAME=fuzz`.
# A failing input is written to the package's testdata/fuzz, where `make test` replays it.
set -euo pipefail
cd "$(dirname "$0")/.."

GO=${GO:-go}
fuzztime=$1 workers=$2
shift 2
# Go minimizes each input that reaches new code, by default for up to a minute. A short run would end before it tries the next input.
minimize=10x

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# run_target DIRECTORY TARGET
# The test program is kept, so that Go links it once for all targets of a package. make lint runs vet.
# Fuzzing compiles all packages once more, which takes longer than the short runs. Inlining would make it longer still.
run_target() {
  "$GO" test -vet=off -gcflags 'all=-dwarf=false -l' -ldflags '-s -w' -o "$scratch/fuzz.test" \
    -run '^$' -fuzz "^$2\$" -fuzztime "$fuzztime" -parallel "$workers" -fuzzminimizetime "$minimize" "$1" </dev/null
}

failed=0 targets=0
for dir in $("$GO" list -f '{{.Dir}}' "${@:-./...}"); do
  while read -r target; do
    targets=$((targets + 1))
    echo "--- ${dir#"$PWD"/} $target"
    run_target "$dir" "$target" || failed=$((failed + 1))
  done < <(sed -nE 's/^func (Fuzz[A-Za-z0-9_]*)\(.*/\1/p' /dev/null "$dir"/*_test.go 2>/dev/null)
done
echo "fuzz targets: $targets, failing: $failed"
exit $((failed > 0))
