#!/usr/bin/env bash
# vulnerabilities.sh [PACKAGE…]: fails if the code calls something with a known vulnerability. Run by `make long NAME=vulnerabilities`.
# VULNDB is the URL of another database. An unreachable database is a warning, or an error with VULNDB_REQUIRED=1.
set -euo pipefail
cd "$(dirname "$0")/.."

GO=${GO:-go}
GOVULNCHECK=golang.org/x/vuln/cmd/govulncheck@v1.11.0

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

GOBIN=$work "$GO" install "$GOVULNCHECK" # go run would turn every exit code into 1
rc=0
timeout 10m "$work/govulncheck" ${VULNDB:+-db "$VULNDB"} "${@:-./...}" 2>&1 | tee "$work/output" || rc=$?

# Exit code 3 reports a vulnerability. All errors have exit code 1, so only the message identifies a failed request.
if ((rc == 1)) && grep -q -E 'fetching vulnerabilities: .*(Get "|HTTP GET )' "$work/output"; then
  if [[ -n ${VULNDB_REQUIRED:-} ]]; then
    echo "cannot check for vulnerabilities: the database is unreachable; check the network, or set VULNDB to a mirror" >&2
    exit 1
  fi
  echo "warning: vulnerabilities were not checked: the database is unreachable; check the network, or set VULNDB to a mirror"
  exit 0
fi
exit "$rc"
