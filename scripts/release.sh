#!/usr/bin/env bash
# release.sh COMMIT: prints the directory with rootd and rootctl of an earlier commit. It builds each commit once for each version of Go.
set -euo pipefail
cd "$(dirname "$0")/.."

GO=${GO:-go}
name=$1

if ! commit=$(git rev-parse --quiet --verify "$name^{commit}"); then
  echo "cannot build $name: this clone does not have that commit; run git fetch --unshallow, or name another RELEASE" >&2
  exit 1
fi
if git grep -q -E 'github\.com/hashicorp/raft v1\.8\.0\b' "$commit" -- go.mod; then
  echo "cannot build $name: it needs hashicorp/raft v1.8.0, which is not approved; use RELEASE=2beb4984 or a later commit" >&2
  exit 1
fi

releases=${XDG_CACHE_HOME:-$HOME/.cache}/rootd/releases
dir=$releases/$commit-$("$GO" env GOVERSION GOOS GOARCH | paste -s -d -)
mkdir -p "$releases"
exec 9>"$dir.lock"
flock 9 # another part of the nightly run may be building it
if [[ ! -d $dir ]]; then
  echo "building $name" >&2
  work=$(mktemp -d "$dir.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  mkdir "$work/source"
  git archive "$commit" | tar -x -C "$work/source"
  version=$(git describe --tags --always --abbrev=8 "$commit")
  # These are the flags of make build, so unchanged packages are not compiled again, and benchmarks compare like with like.
  CGO_ENABLED=0 GOFLAGS="-trimpath -gcflags=all=-dwarf=false" "$GO" -C "$work/source" build -buildvcs=false \
    -ldflags "-w -X github.com/rootd/rootd/fsm/build.version=$version" -o "$work/bin/" ./cmd/rootd ./cmd/rootctl >&2
  mv "$work/bin" "$dir" # only a whole build gets the name
fi
echo "$dir"
