# On the machine of a member, rootd has port 9993, and ZeroTier ends at once unless it is given another one.
port_beside_rootd=9992

rootd_is_here() {
  [ ! -S /var/lib/rootd/admin.sock ] || return 0
  for name_file in $(set +f; grep -lsx rootd /proc/[0-9]*/comm); do
    [ ! "${name_file%/comm}/ns/net" -ef /proc/self/ns/net ] || return 0
  done
  return 1
}

# with_primary_port TEXT prints the text of a local.conf with that setting added.
with_primary_port() {
  brace='{' addition="\"primaryPort\": $port_beside_rootd"
  case $1 in
  *'"settings"'*)
    after_key=${1#*\"settings\"}
    opening="${1%%\"settings\"*}\"settings\"${after_key%%"$brace"*}" remainder=${after_key#*"$brace"}
    ;;
  *"$brace"*) opening=${1%%"$brace"*} remainder=${1#*"$brace"} addition="\"settings\": {$addition}" ;;
  *) opening='' remainder='}' addition="\"settings\": {$addition}" ;;
  esac
  [ "$(printf %s "$remainder" | tr -d ' \t\r\n' | cut -c 1)" = '}' ] || addition="$addition, "
  printf '%s{%s%s\n' "$opening" "$addition" "$remainder"
}

# start_beside_rootd gives a ZeroTier that does not run another port, and starts it.
start_beside_rootd() {
  local_conf=$home/local.conf
  former_conf=$(cat "$local_conf" 2>/dev/null)
  hint="ZeroTier does not run, and rootd has port 9993 on this machine: set another \"primaryPort\" in $local_conf, and start ZeroTier."
  [ -n "$restart" ] || fail "$hint Nothing was changed."
  case $former_conf in *'"primaryPort"'*) fail "$hint Nothing was changed." ;; esac
  address=$(cut -d : -f 1 "$home/identity.public" 2>/dev/null)
  [ -z "$address" ] || ask check || fail "$answer Nothing was changed."

  { with_primary_port "$former_conf" >"$local_conf.new" && mv -f "$local_conf.new" "$local_conf"; } ||
    fail "Cannot write $local_conf. Nothing was changed."
  echo "rootd has port 9993 on this machine, so ZeroTier now uses port $port_beside_rootd (\"primaryPort\" in $local_conf)."
  # After several failed starts, systemd refuses another one.
  [ "${restart%% *}" != systemctl ] || systemctl reset-failed "${restart##* }" 2>/dev/null
  { restart_client && await 20 has_address; } || fail "ZeroTier does not start with that port either. See its log."
}
