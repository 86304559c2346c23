{ $(sh -c '[ "$(id -u)" = 0 ] || command -v sudo') sh -s -- "$@"; } <<'END_OF_INVITATION'
# Lets this device into a ZeroTier network by an invitation, and prints how to undo it.

network='@NETWORK@'
controllers='@CONTROLLERS@'
links='@LINKS@'
foreign_roots='@FOREIGN_ROOTS@' # a device with one of these keeps its planet
@CLIENT@
# ask ACTION posts to the first member that can answer, and sets $answer. It fails if the answer is a refusal, or if none comes.
ask() {
  for _ in 1 2 3 4 5; do
    while read -r link; do
      # shellcheck disable=SC2086 # the link has the options of curl before it
      reply=$(curl -gsS --connect-timeout 4 -m 40 -w '\n%{http_code}' -d "device=$address" --data-urlencode "host=$(uname -n)" $link/$1 2>&1)
      answer=$(printf '%s\n' "$reply" | sed '$d')
      case $(printf '%s\n' "$reply" | tail -n 1) in
      200) return 0 ;;
      403 | 404 | 409 | 410) return 1 ;;
      esac
    done <<END_OF_LINKS
$links
END_OF_LINKS
    sleep 1
  done
  answer="No server could answer: $answer"
  return 1
}

# await SECONDS COMMAND... repeats a command until it succeeds.
await() {
  end=$(($(date +%s) + $1))
  shift
  until "$@"; do
    [ "$(date +%s)" -lt "$end" ] || return 1
    sleep 0.2 2>/dev/null || sleep 1
  done
}

networks() { $cli listnetworks 2>/dev/null | sed -n 's/^200 listnetworks \([0-9a-f]\{16\}\) .*/\1/p'; }
has_planet() { [ -n "$1" ] && $cli listpeers 2>/dev/null | grep -Eq " ($1) .* PLANET"; }
is_configured() { $cli listnetworks 2>/dev/null | grep -Eq "^200 listnetworks $network .* OK P[A-Z]+ [^ ]+ [^ ]+$"; }

# confirm_loss asks before networks of other roots stop working.
confirm_loss() {
  lost=$(networks | grep -Ev "^($controllers)" | tr '\n' ' ')
  [ -n "$lost" ] && [ "$1" != --yes ] || return 0
  echo "This network has roots of its own. With them, this device loses its other networks: $lost"
  (: </dev/tty) 2>/dev/null || fail 'Nothing was changed. To go on without a question, add this to the line: sh --yes'
  printf 'Go on? [y/N] '
  read -r choice </dev/tty
  case $choice in [yY]*) ;; *) fail 'Nothing was changed.' ;; esac
}

# give_up takes back what this run has done.
give_up() {
  [ -z "$joined" ] || $cli leave "$network" >/dev/null
  [ -z "$replaced" ] || { mv -f "$backup" "$file" && $restart; }
  fail "$1 This device is as it was."
}

install_names() {
@NAMES@}

turn_on_names() {
  $cli set "$network" allowDNS=1 >/dev/null
  [ "$(uname -s)" = Linux ] || return 0
  said=$(install_names 2>&1) || printf 'The names of the network do not work here yet: %s\n' "$(printf '%s\n' "$said" | tail -n 1 | sed 's/ Nothing was changed.$//')" >&2
  undo_names=$(printf '%s\n' "$said" | sed -n 's/^  \(.*systemctl disable.*\)/\1; /p')
}

main() {
  set -f # an IPv6 address has brackets
  begin
  address=$($cli info 2>/dev/null | sed -n 's/^200 info \([0-9a-f]*\) .*/\1/p')
  [ -n "$address" ] || fail "ZeroTier does not run: start it with $restart. Nothing was changed."
  ask check || fail "$answer Nothing was changed."
  joined='' replaced='' undo_names='' guest=''
  if has_planet "$foreign_roots"; then
    guest=1 roots=$foreign_roots
  elif ! has_planet "$roots"; then
    confirm_loss "$1"
    rm -f "$home/planet.before" # it is from an earlier root
    replace_planet
    replaced=1
    $restart || give_up "ZeroTier did not restart."
  fi
  trap 'give_up Interrupted.' INT TERM
  echo 'Waiting for the root...'
  await 30 root_answers || { [ -n "$guest" ] || (explain_silence); give_up 'The root does not answer.'; }
  networks | grep -q "$network" || joined=1
  $cli join "$network" >/dev/null || give_up 'ZeroTier cannot join the network.'
  ask redeem || give_up "$answer"
  trap - INT TERM
  await 30 is_configured || echo "The device is let in, but ZeroTier has not set up the network: see $sudo$cli listnetworks" >&2
  ! @HAS_NAMES@ || turn_on_names
  undo_planet=''
  [ -n "$guest" ] || [ ! -e "$home/planet.before" ] || undo_planet="; ${sudo}mv -f '$home/planet.before' '$home/planet' && $sudo$restart"
  printf '%s\nThis line undoes it all:\n\n  %s\n\n' "$answer" "$undo_names$sudo$cli leave $network$undo_planet"
  is_configured
}

main "$@" </dev/null
END_OF_INVITATION
