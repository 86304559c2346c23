{ $(sh -c '[ "$(id -u)" = 0 ] || command -v sudo') env ${ZEROTIER_HOME:+"ZEROTIER_HOME=$ZEROTIER_HOME"} sh -c 'script=$(cat); eval "$script"' sh "$@"; } <<'END_OF_MOVE'
# Moves this device from one ZeroTier network to its successor, and back if that does not come up.
# The work is done in a session of its own, because this terminal may be connected through the old network.

old='@OLD_NETWORK@'
@JOIN@
@JOB@
is_up() { is_configured "$network" && { [ -z "$old_addresses" ] || [ -n "$(addresses_in "$network")" ]; }; }

# neighbours_at INTERFACE prints the IPv4 addresses with which this device has talked there lately.
neighbours_at() {
  [ -n "$1" ] || return 0
  if [ -r /proc/net/arp ]; then grep " $1\$" /proc/net/arp; else arp -an -i "$1" 2>/dev/null; fi |
    grep -Eo '([0-9]+\.){3}[0-9]+' | head -n 50
}

# After a restart, ZeroTier has other ports. Its peers send to the former ones for up to four minutes, unless they hear from it.
greet_neighbours() (
  command -v ping >/dev/null || exit 0
  for neighbour in $neighbours; do await 10 ping -c 1 -W 1 "$neighbour" >/dev/null 2>&1 & done
  wait
)

# save_old keeps what ZeroTier deletes when it leaves a network.
save_old() {
  old_addresses=$(addresses_in "$old")
  interface=$(row_of "$old" | cut -d ' ' -f 3)
  neighbours=$(neighbours_at "$interface")
  settings=''
  for setting in allowManaged allowGlobal allowDefault allowDNS; do
    case $(zt get "$old" $setting 2>/dev/null) in
    1 | true) settings="$settings $setting=1" ;;
    0 | false) settings="$settings $setting=0" ;;
    esac
  done
  for kind in conf local.conf; do
    [ ! -e "$home/networks.d/$old.$kind" ] || cp -p "$home/networks.d/$old.$kind" "$saved/$kind" ||
      fail "Cannot write $saved: is the disk full? Nothing was changed."
  done
}

# restore_file KIND NETWORK gives a network a file of the old one.
restore_file() { [ ! -e "$saved/$1" ] || cp -p "$saved/$1" "$home/networks.d/$2.$1"; }

# apply_settings NETWORK. Only the file can limit allowManaged to some addresses, and each command writes that file again.
apply_settings() {
  for setting in $settings; do zt set "$1" "$setting" >/dev/null; done
  restore_file local.conf "$1"
}

# Firewall rules name the interface, and on Linux its name comes from the ID of the network.
keep_interface_name() {
  [ "$(uname -s)" != Linux ] || [ -z "$interface" ] || grep -qsx "$network=$interface" "$home/devicemap" ||
    printf '\n%s\n' "$network=$interface" >>"$home/devicemap"
}

# OpenWrt joins the networks of its configuration at each start.
update_openwrt() {
  [ -f /etc/config/zerotier ] || return 0
  sed -i "s/$old/$network/g" /etc/config/zerotier
  rm -f "$home/networks.d/$old.conf"
}

# This is a function because the bash 3.2 of macOS ends a command substitution at the first pattern of a case.
commands_for_old_settings() {
  for setting in $settings; do
    case $setting in allowManaged=1 | allow[GD]*=0) ;; *) printf '; %s' "$shown_cli set $old $setting" ;; esac
  done
}

# give_up goes back to the old network. Its saved configuration works at once, also without its controller.
give_up() {
  trap : INT TERM
  [ -z "$joined" ] || zt leave "$network" >/dev/null
  if [ -n "$left" ]; then
    restore_file conf "$old"
    restore_file local.conf "$old"
    zt join "$old" >/dev/null
    apply_settings "$old"
  fi
  restore_planet
  result="This device is back in network $old."
  [ -z "$old_worked" ] || await 60 is_configured "$old" || result="Network $old has not come up again: see $shown_cli listnetworks"
  [ -z "$replaced" ] || greet_neighbours
  echo "$1 $result" >&2
  ask back
  exit 1
}

move() {
  left='' old_worked=''
  ! is_configured "$old" || old_worked=1
  save_old
  ask moving || fail "$answer Nothing was changed."
  trap 'give_up Interrupted.' INT TERM
  reach_root
  # Both networks have the same addresses, so the device cannot be in both.
  if is_joined "$old"; then
    left=1
    zt leave "$old" >/dev/null
  fi
  keep_interface_name
  restore_file local.conf "$network"
  join_network
  apply_settings "$network"
  echo "Waiting for network $network..."
  await 45 is_up || give_up "Network $network has not come up: its status is $(row_of "$network" | cut -d ' ' -f 1)."
  trap : INT TERM
  update_openwrt
  orbit_moon
  stays=1
  keep_after_reboot || stays=''
  [ ! -f /etc/config/zerotier ] || undo_boot="${sudo}sed -i s/$network/$old/g /etc/config/zerotier; "
  echo "This device has moved to network $network, with the addresses $(addresses_in "$network")."
  echo "If a script or a container's command joins $old at each start, change it."
  keep_job "$@"
  undo_after "$shown_cli leave $network; $shown_cli join $old$(commands_for_old_settings)"
  ask moved || echo "The servers were not told, and notice it in some minutes: $answer" >&2
  [ -n "$stays" ] || fail "$lost_at_reboot"
}

# lock fails while another move runs. One that was killed, or ended with the machine, has left its directory.
lock() {
  other=$(cat "$saved/pid" 2>/dev/null)
  [ -z "$other" ] || ps -p "$other" -o args= 2>/dev/null | grep -q -e --detached || grep -qs -e --detached "/proc/$other/cmdline" ||
    rm -rf "$saved"
  mkdir "$saved" 2>/dev/null || fail "Another move is running: see $log. If it is not, remove $saved."
}

# detach runs the move, and prints its log.
detach() {
  rm -f "$log"
  : >"$log" || { rm -rf "$saved"; fail "Cannot write $log. Nothing was changed."; }
  echo "Moving to network $network. If this connection breaks, the move goes on: see $log."
  # shellcheck disable=SC2046,SC2154 # setsid may be missing; the first line sets the script
  printf '%s\n' "$script" | $(command -v setsid) sh -s -- --detached "$@" >>"$log" 2>&1 &
  worker=$!
  echo "$worker" >"$saved/pid"
  trap 'kill "$worker"' INT
  shown=0 running=1
  while [ -n "$running" ]; do
    sleep 0.2 2>/dev/null || sleep 1
    kill -0 "$worker" 2>/dev/null || running=''
    lines=$(wc -l <"$log") || continue # Ctrl-C ends wc, too
    lines=$((lines))
    [ "$lines" -le "$shown" ] || sed -n "$((shown + 1)),${lines}p" "$log"
    shown=$lines
  done
  wait "$worker"
}

main() {
  identify
  saved=$home/moving log=$home/move.log
  if [ "$1" = --detached ]; then
    trap 'rm -rf "$saved"' EXIT
    move "$@"
    exit 0
  fi
  ask check || fail "$answer Nothing was changed."
  if [ -z "$stale" ] && [ ! -e "$saved" ] && ! is_joined "$old" && is_configured "$network"; then
    ask moved
    echo "This device is in network $network already."
    keep_job "$@"
    exit 0
  fi
  [ -z "$stale" ] || [ -n "$restart" ] ||
    fail 'This command cannot restart ZeroTier here. Install the planet file first, or ask the operator for an upstream. Nothing was changed.'
  case " $* " in *' --yes '*) confirm_loss --yes "$old" ;; *) confirm_loss '' "$old" ;; esac
  lock
  detach "$@"
}

main "$@" </dev/null
END_OF_MOVE
