#!/usr/bin/env bash
# release-notes.sh TAG: prints the section of the changelog for a version such as v0.4.0. It fails unless that section has a date.
set -euo pipefail
cd "$(dirname "$0")/.."
version=${1:?usage: release-notes.sh TAG}
version=${version#v}

notes=$(awk -v version="$version" '/^## / {inside = $2 == version && $4 ~ /^[0-9]+-[0-9]+-[0-9]+$/; next} inside' CHANGELOG.md)
if [[ -z $notes ]]; then
  echo "CHANGELOG.md has no section for $version with a date: head it \"## $version - $(date +%F)\", and tag that commit" >&2
  exit 1
fi
echo "$notes"
