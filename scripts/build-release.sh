#!/usr/bin/env bash
# build-release.sh COMMIT DIRECTORY: builds an earlier commit into DIRECTORY/bin. Run by `make upgrade-from` and `make release-data`.
set -euo pipefail
cd "$(dirname "$0")/.."

commit=$1 dir=$2

if ! modules=$(git show "$commit:go.mod"); then
  echo "cannot build $commit: this clone does not have that commit; run git fetch --unshallow, or name another RELEASE" >&2
  exit 1
fi
if grep -q -E 'github\.com/hashicorp/raft v1\.8\.0\b' <<<"$modules"; then
  echo "cannot build $commit: it needs hashicorp/raft v1.8.0, which is not approved; use RELEASE=2beb4984 or a later commit" >&2
  exit 1
fi
git archive "$commit" | tar -x -C "$dir"
make -C "$dir" build VERSION="$commit"
