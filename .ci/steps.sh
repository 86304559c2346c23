# shellcheck shell=bash
# steps.sh: what .ci/run and .ci/nightly share. They source it in the top directory of the repository.
exec </dev/null

export CI=${CI:-true}

last_words="" # finish prints them below the summary
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT

# step NAME COMMAND…: runs the command and notes how it ended. All steps run, even after a failure.
# The note is a line in a file, so that steps can also run in subshells.
step() {
  local name=$1 began=$SECONDS rc=0 result=ok
  shift
  printf '\n=== %s\n' "$name"
  "$@" > >(tee "$logs/$name") 2>&1 || rc=$?
  timeout 5 tail --pid=$! -f /dev/null || true # tee writes the rest, unless something that still runs holds it open
  if ((rc != 0)); then
    result="FAILED ($rc)"
  elif grep -q '^warning: ' "$logs/$name"; then
    result="ok, with a warning"
  fi
  local seconds=$((SECONDS - began))
  printf '=== %s: %s after %d s\n' "$name" "$result" "$seconds"
  printf '%s\t%d\t%s\n' "$name" "$seconds" "$result" >>"$logs/results"
}

# have PROGRAM…: succeeds if one of the programs is installed.
have() { command -v "$@" >/dev/null 2>&1; }

# install_missing run|nightly: installs the programs of .ci/programs that this script needs.
install_missing() {
  local script=$1 needed_by programs packages missing=()
  while read -r needed_by programs packages; do
    [[ $needed_by == run || $needed_by == "$script" ]] || continue
    # shellcheck disable=SC2086,SC2206 # both columns are lists
    have ${programs//,/ } || missing+=($packages)
  done <.ci/programs
  ((${#missing[@]} == 0)) && return
  if ((EUID != 0)) || ! have apt-get; then
    echo "warning: cannot install packages without root and apt-get; install these yourself: ${missing[*]}"
    return
  fi
  echo "installing: ${missing[*]}"
  export DEBIAN_FRONTEND=noninteractive
  apt-get update -qq && apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# tools run|nightly: prepares the machine.
tools() {
  go version && install_missing "$1" && go mod download || return
  # Where the machine allows network namespaces, tests that need them must not skip.
  if have ip && unshare --net true 2>/dev/null; then export ROOTD_TEST_NAMESPACES=required; else
    echo "warning: no network namespaces here, their tests are skipped"
  fi
}

clean_tree() {
  local changed
  changed=$(git status --porcelain)
  [[ -z $changed ]] || { echo "the checks changed the tree:" && echo "$changed" && return 1; }
}

# minutes SECONDS: prints them as minutes, with one decimal.
minutes() {
  local tenths=$((($1 + 3) / 6))
  echo "$((tenths / 10)).$((tenths % 10))"
}

# finish NAME: prints the summary, and exits with 1 if a step failed.
finish() {
  local name seconds result steps=0 failed=() slow=() most_minutes=20
  printf '\n%-20s %8s  %s\n' STEP MINUTES RESULT
  while IFS=$'\t' read -r name seconds result; do
    printf '%-20s %8s  %s\n' "$name" "$(minutes "$seconds")" "$result"
    ((seconds <= most_minutes * 60)) || slow+=("$name")
    steps=$((steps + 1))
    [[ $result == ok* ]] || failed+=("$name")
  done <"$logs/results"

  # What failed stands at the end, too: logs are often cut in the middle.
  local causes='^not formatted|^bench: |^- (\./|package )|^ *--- FAIL|^ *[[:alnum:]_./-]+\.go:[0-9]+:|DATA RACE|^panic:|^fatal error:'
  causes+='|^SIG[A-Z]+:|^goleak:|^FAIL[[:space:]]|^Vulnerability #|^cannot |^seed [0-9]+:|^netns: '
  for name in "${failed[@]}"; do
    printf '\n=== %s failed\n%s\n' "$name" "$(grep -E -A 3 "$causes" "$logs/$name" | grep -v 'level=' | cut -c 1-400 | head -n 60)"
  done
  for name in "${slow[@]}"; do
    printf '\nwarning: %s took more than %d minutes; make it faster, or split it in .ci/long\n' "$name" "$most_minutes"
  done
  [[ -z $last_words ]] || printf '\n%s\n' "$last_words"
  printf '\n%s: %d steps, %d failing, %s minutes\n' "$1" "$steps" "${#failed[@]}" "$(minutes "$SECONDS")"
  exit $((${#failed[@]} > 0))
}
