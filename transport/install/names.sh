{ tr -d '\r' | $(sh -c '[ "$(id -u)" = 0 ] || command -v sudo') sh; } <<'END_OF_SCRIPT'
# Makes this device use the DNS server of a ZeroTier network, now and after each reboot, and prints how to undo it.
# For Linux with systemd-resolved. Paste all of it into a terminal, or run it with sh.

network='@NETWORK@'
servers='@SERVERS@'
domains='@DOMAINS@'
test_name='@TEST_NAME@'

no_resolver=3 # the exit status on a device that this script cannot configure

# fail MESSAGE [STATUS]
fail() {
  echo "$1" >&2
  exit "${2:-1}"
}

# find_client finds the command-line tool and the unit of ZeroTier, and the interface of the network.
find_client() {
  cli=zerotier-cli
  client=zerotier-one.service
  if ! command -v $cli >/dev/null && command -v zerotier >/dev/null; then
    cli=zerotier
    client=snap.zerotier.one.service
  fi
  command -v $cli >/dev/null ||
    fail 'zerotier-cli was not found. Install ZeroTier, or run this where it is installed: https://www.zerotier.com/download/' $no_resolver
  interface=$($cli get "$network" portDeviceName 2>/dev/null)
  case $interface in
  '' | *[!a-zA-Z0-9_.-]*) fail "ZeroTier does not run, or has not joined the network: run $cli join $network. Nothing was changed." ;;
  esac
}

# An interface inherits DNS over TLS and DNSSEC from the machine, and the server has neither. ZeroTier encrypts the queries.
# default-route keeps other names away from the server. systemd 239 lacks it, and does the same because of the reverse zones.
commands() {
  printf '%s' "resolvectl domain $interface $domains && resolvectl dnsovertls $interface no && resolvectl dnssec $interface no && "
  echo "{ resolvectl default-route $interface no || true; } && resolvectl dns $interface $servers"
}

# systemd-resolved forgets the settings of an interface when either of them restarts. So the unit runs after each start of both.
# Containers have no device units: there it follows ZeroTier, and retries until the interface exists.
unit_text() {
  cat <<END_OF_UNIT
[Unit]
Description=DNS names of ZeroTier network $network
After=$client systemd-resolved.service
StartLimitIntervalSec=10min
StartLimitBurst=100

[Service]
ExecStart=/bin/sh -c '$(commands)'
Restart=on-failure
RestartSec=2

[Install]
WantedBy=$client systemd-resolved.service $(systemd-escape --path --suffix=device "/sys/subsystem/net/devices/$interface")
END_OF_UNIT
}

# lookup_failed prints the message of resolvectl. Only some of its messages mean that the server is silent.
lookup_failed() {
  echo "$1" >&2
  case $1 in
  *'timed out'* | *'All attempts to contact'* | *unreachable* | *'No route'*)
    fail "$servers does not answer. Is this device authorized, and do the rules of the network let it reach port 53?"
    ;;
  *) fail "systemd-resolved could not look up $test_name. See resolvectl status $interface, and journalctl -u $unit" ;;
  esac
}

main() {
  PATH=$PATH:/usr/sbin:/sbin:/usr/local/sbin:/usr/local/bin:/snap/bin
  [ "$(id -u)" = 0 ] || fail 'Run this as root.'
  umask 022
  if ! command -v resolvectl >/dev/null || ! systemctl is-active --quiet systemd-resolved 2>/dev/null; then
    fail "systemd-resolved does not run. Turn it on, or make your resolver send ${test_name#*.} to $servers. Nothing was changed." $no_resolver
  fi
  find_client
  unit=zerotier-names-$network.service
  file=/etc/systemd/system/$unit
  if ! unit_text >"$file.new" || ! mv -f "$file.new" "$file"; then
    rm -f "$file.new"
    fail "Cannot write $file. Nothing was changed."
  fi

  sudo=$(command -v sudo >/dev/null && echo 'sudo ')
  echo "$unit is installed. This command undoes it:"
  echo
  echo "  ${sudo}systemctl disable --now $unit && ${sudo}rm $file && ${sudo}resolvectl revert $interface"
  echo
  systemctl reset-failed "$unit" 2>/dev/null
  if ! systemctl reenable --quiet "$unit" || ! systemctl restart "$unit"; then
    fail "$unit did not start: see journalctl -u $unit"
  fi

  echo "Looking up $test_name..."
  tries=5
  until reason=$(LC_ALL=C resolvectl query "$test_name" 2>&1); do
    tries=$((tries - 1))
    [ "$tries" -gt 0 ] || lookup_failed "$reason"
    sleep 1
  done
  getent hosts "$test_name" >/dev/null ||
    fail 'systemd-resolved finds the name, but programs do not use it: link /etc/resolv.conf to /run/systemd/resolve/stub-resolv.conf.'
  echo 'The names work.'
}

main
END_OF_SCRIPT
