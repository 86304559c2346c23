#!/usr/bin/env bash
# publish.sh DIR VERSION REPOSITORY: pushes the images of all platforms in DIR as REPOSITORY:VERSION, and prints REPOSITORY@DIGEST.
# It needs podman, logged in to the registry.
set -euo pipefail
dir=$1 version=$2 repository=$3
list=localhost/rootd-publish:$$
digest=$(mktemp)
trap 'rm -f "$digest"; podman manifest rm "$list" >/dev/null' EXIT

podman manifest create "$list" >/dev/null
for image in "$dir/rootd-$version-image-"*.tar; do
  podman manifest add "$list" "docker-archive:$(realpath "$image")" >/dev/null
done
# Docker's format, because that of OCI has no health check.
podman manifest push --quiet --all --format v2s2 --digestfile "$digest" "$list" "docker://$repository:$version" >&2
echo "$repository@$(cat "$digest")"
