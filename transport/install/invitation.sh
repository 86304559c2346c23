{ $(sh -c '[ "$(id -u)" = 0 ] || command -v sudo') env ${ZEROTIER_HOME:+"ZEROTIER_HOME=$ZEROTIER_HOME"} sh -s -- "$@"; } <<'END_OF_INVITATION'
# Lets this device into a ZeroTier network by an invitation, and prints how to undo it.

@JOIN@
@GATEWAY@
@JOB@
# give_up takes back what this run has done.
give_up() {
  trap : INT TERM
  resign_gateway
  [ -z "$joined" ] || zt leave "$network" >/dev/null
  restore_planet || fail "$1 The old planet is not in use again: restart ZeroTier."
  fail "$1 This device is as it was."
}

# has_ip reports whether the interface has an address of the network. ZeroTier also lists those that it has refused to set.
has_ip() {
  is_configured "$network" || return
  @ASSIGNS@ || return 0
  ips=$(addresses_in "$network" | tr , ' ')
  [ -n "$ips" ] || return
  adapter=$(row_of "$network" | cut -d ' ' -f 3)
  shown=$({ ip -o addr show dev "$adapter" || ifconfig "$adapter"; } 2>/dev/null) || return 0 # it may be in another container
  for ip in $ips; do
    ! printf '%s\n' "$shown" | grep -qwF "${ip%/*}" || return 0
  done
  return 1
}

why_no_ip() {
  if ! is_configured "$network"; then
    echo "ZeroTier has not set up the network: see $shown_cli listnetworks"
  elif [ -z "$(addresses_in "$network")" ]; then
    echo 'it has no IP address in the network. Ask the operator to give it one.'
  else
    echo "ZeroTier has not set its address $(addresses_in "$network"). Run $shown_cli set $network allowManaged=1,"
    echo 'and for a public address also allowGlobal=1.'
  fi
}

install_names() {
@NAMES@}

resolves_on_macos() { dscacheutil -q host -a name "$known_name" | grep -q '_address: '; }

# turn_on_names sets $fault if names fail. On a device without a resolver that it can configure, it only warns.
turn_on_names() {
  known_name='@KNOWN_NAME@'
  zt set "$network" allowDNS=1 >/dev/null
  case ${known_name:+$(uname -s)} in
  '') echo 'The names of the network do not work, because its domain is not a DNS name.' >&2 ;;
  Darwin) await 20 resolves_on_macos || fault="it cannot look up $known_name. Do the rules of the network let it reach port 53?" ;;
  Linux) turn_on_linux_names ;;
  *) echo "ZeroTier cannot set up names on this system. Make your resolver send @DOMAIN@ to the DNS server of the network." >&2 ;;
  esac
}

turn_on_linux_names() {
  said=$(install_names 2>&1)
  code=$?
  why=$(printf '%s\n' "$said" | tail -n 1 | sed 's/ Nothing was changed.$//')
  undo_names=$(printf '%s\n' "$said" | sed -n 's/^  \(.*systemctl disable.*\)/\1; /p')
  case $code in
  0) ;;
  3) echo "The names of the network do not work here yet: $why" >&2 ;; # see no_resolver
  *) fault="the names of the network do not work: $why" ;;
  esac
}

# former_planet prints the planet that this device had before, in hexadecimal. The operator can make it the upstream, which iPhones need.
former_planet() {
  [ -s "$backup" ] && [ "$(wc -c <"$backup")" -le @MAX_FORMER@ ] || return 0
  { od -An -v -tx1 "$backup" || hexdump -v -e '1/1 "%02x"' "$backup"; } 2>/dev/null | tr -cd '0-9a-f' # OpenWrt has no od
}

main() {
  identify
  is_gateway=''
  may_be_gateway
  ask check || fail "$answer Nothing was changed."
  case " $* " in *' --yes '*) confirm_loss --yes ;; *) confirm_loss '' ;; esac
  if [ -n "$stale" ] && [ -z "$restart" ]; then
    install_planet
    fail "The planet is in $home now, but this command cannot restart ZeroTier here. Restart it, or its container with that directory,
and run the install command again. The invitation is not used yet."
  fi
  trap 'give_up Interrupted.' INT TERM
  reach_root
  join_network
  become_gateway # first, because devices use it as soon as it is let in
  former=$(former_planet)
  ask redeem || give_up "$answer"
  trap - INT TERM
  keep_gateway
  fault='' undo_names=''
  await 30 has_ip || fault=$(why_no_ip)
  @ASSIGNS@ || echo 'The network assigns no IP addresses. Give its interface one by DHCP, or by hand.' >&2
  if [ -z "$fault" ] && @HAS_NAMES@; then
    turn_on_names
    if ! @ASSIGNS@ && [ -n "$fault" ]; then # no name can be looked up without an address
      echo "Until it has one, $fault" >&2
      fault=''
    fi
  fi
  orbit_moon
  stays=1
  keep_after_reboot || stays=''
  printf '%s\n' "$answer"
  keep_job "$@"
  [ -z "$is_gateway" ] || echo "It forwards to $gateway_ranges."
  undo_after "${is_gateway:+${sudo}sh $gateway_file remove; }$undo_names$shown_cli leave $network"
  [ -z "$fault" ] || fail "The device is authorized, but $fault
When that is fixed, run the install command again. It does not count as another use."
  [ -n "$stays" ] || fail "$lost_at_reboot"
}

main "$@" </dev/null
END_OF_INVITATION
