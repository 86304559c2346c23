{ $(sh -c '[ "$(id -u)" = 0 ] || command -v sudo') env ${ZEROTIER_HOME:+"ZEROTIER_HOME=$ZEROTIER_HOME"} sh -s -- "$@"; } <<'END_OF_INVITATION'
# Lets this device into a ZeroTier network by an invitation, and prints how to undo it.

@JOIN@
@GATEWAY@
# give_up takes back what this run has done.
give_up() {
  trap : INT TERM
  resign_gateway
  [ -z "$joined" ] || zt leave "$network" >/dev/null
  restore_planet || fail "$1 The old planet is not in use again: restart ZeroTier."
  fail "$1 This device is as it was."
}

install_names() {
@NAMES@}

turn_on_names() {
  zt set "$network" allowDNS=1 >/dev/null
  [ "$(uname -s)" = Linux ] || return 0
  said=$(install_names 2>&1) || printf 'The names of the network do not work here yet: %s\n' "$(printf '%s\n' "$said" | tail -n 1 | sed 's/ Nothing was changed.$//')" >&2
  undo_names=$(printf '%s\n' "$said" | sed -n 's/^  \(.*systemctl disable.*\)/\1; /p')
}

main() {
  identify
  is_gateway=''
  may_be_gateway
  ask check || fail "$answer Nothing was changed."
  confirm_loss "$1"
  if [ -n "$stale" ] && [ -z "$restart" ]; then
    install_planet
    fail "The planet is in $home now, but this command cannot restart ZeroTier here. Restart it, or its container with that directory,
and run the install command again. The invitation is not used yet."
  fi
  trap 'give_up Interrupted.' INT TERM
  reach_root
  join_network
  become_gateway # first, because devices use it as soon as it is let in
  ask redeem || give_up "$answer"
  trap - INT TERM
  keep_gateway
  await 30 is_configured "$network" || echo "The device is let in, but ZeroTier has not set up the network: see $shown_cli listnetworks" >&2
  undo_names=''
  ! @HAS_NAMES@ || turn_on_names
  orbit_moon
  stays=1
  keep_after_reboot || stays=''
  printf '%s\n' "$answer"
  [ -z "$is_gateway" ] || echo "It forwards to $gateway_ranges."
  undo_after "${is_gateway:+${sudo}sh $gateway_file remove; }$undo_names$shown_cli leave $network"
  [ -n "$stays" ] || fail "$lost_at_reboot"
  is_configured "$network"
}

main "$@" </dev/null
END_OF_INVITATION
