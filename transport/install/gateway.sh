gateway_ranges='@GATEWAY_RANGES@'
gateway_two_way='@TWO_WAY@'
gateway_routed='@ROUTED@'
gateway_hops='@HOPS@'
gateway_probers='@PROBERS@'
gateway_file=/etc/zerotier-gateway/$network
gateway_unit=/etc/systemd/system/zerotier-gateway-$network.service
gateway_local=/etc/local.d/zerotier-gateway-$network.start
[ ! -f /etc/config/zerotier ] || gateway_local=/etc/rc.d/S99zerotier-gateway-$network # OpenWrt

# merged SETTING WORDS [REPLACED] prints the words, and those that an earlier line has given the setting, except for the replaced ones.
merged() {
  {
    for word in $(printf '%s\n' "$former_gateway" | sed -n "s/^$1='\(.*\)'\$/\1/p"); do
      case " ${3:-} " in *" $word "*) ;; *) echo "$word" ;; esac
    done
    for word in $2; do echo "$word"; done
  } | sort -u | xargs
}

# gateway_script prints the program that makes this machine a gateway at each boot. The ranges of earlier invitations stay.
gateway_script() {
  cat <<END_OF_SETTINGS
#!/bin/sh
# Makes this machine a gateway of ZeroTier network $network. Usage: sh $gateway_file start|stop|check|watch|remove
interface='$(row_of "$network" | cut -d ' ' -f 3)'
ranges='$(merged ranges "$gateway_ranges")'
# The ranges whose hosts may open connections into the network, and those without masquerading.
two_way='$(merged two_way "$gateway_two_way" "$gateway_ranges")'
routed='$(merged routed "$gateway_routed" "$gateway_ranges")'
# The virtual next hops of the routes, and the addresses from which the cluster tests the gateway.
hops='$(merged hops "$gateway_hops")'
probers='$(merged probers "$gateway_probers")'
chain='zt_$network'
unit='$gateway_unit'
local_start='$gateway_local'

END_OF_SETTINGS
  cat <<'END_OF_GATEWAY'
@FORWARD@END_OF_GATEWAY
}

# may_be_gateway fails before anything is changed.
may_be_gateway() {
  [ "$(uname -s)" = Linux ] || fail 'This invitation makes a gateway, and its install command works only on Linux. Nothing was changed.'
  command -v iptables >/dev/null || command -v nft >/dev/null ||
    fail 'A gateway needs iptables or nftables: install one, and run the install command again. Nothing was changed.'
  command -v ip >/dev/null || fail 'A gateway needs the command ip: install iproute2, and run the install command again. Nothing was changed.'
}

write_gateway() { mkdir -p "${gateway_file%/*}" && cat >"$gateway_file.new" && mv -f "$gateway_file.new" "$gateway_file"; }

# The unit starts after Docker, which sets its own FORWARD DROP only if it finds forwarding off.
gateway_unit_text() {
  firewalls='nftables.service iptables.service netfilter-persistent.service'
  cat <<END_OF_UNIT
[Unit]
Description=Gateway of ZeroTier network $network
After=network.target $firewalls ufw.service firewalld.service docker.service
PartOf=$firewalls
ReloadPropagatedFrom=$firewalls

[Service]
ExecStartPre=/bin/sh $gateway_file start
ExecStart=/bin/sh $gateway_file watch
ExecReload=/bin/sh $gateway_file start
ExecStopPost=/bin/sh $gateway_file stop
Restart=on-failure
RestartSec=5

[Install]
WantedBy=multi-user.target
END_OF_UNIT
}

# start_at_boot fails if it knows no way.
start_at_boot() {
  if [ -d /run/systemd/system ]; then
    name=${gateway_unit##*/}
    gateway_unit_text >"$gateway_unit" && systemctl daemon-reload && systemctl enable --quiet "$name" || return
    # The unit of an older line is active without a process.
    action=start
    [ "$(systemctl show --property SubState "$name")" != SubState=exited ] || action=restart
    systemctl $action "$name"
  elif [ -d "${gateway_local%/*}" ]; then
    is_watched=$(grep -s watch "$gateway_local")
    printf '#!/bin/sh\nsh %s start && { sh %s watch >/dev/null 2>&1 & }\n' "$gateway_file" "$gateway_file" >"$gateway_local" &&
      chmod 755 "$gateway_local" && { [ -n "$is_watched" ] || "$gateway_local"; }
  else
    false
  fi
}

# become_gateway turns on forwarding, or calls give_up. It sets $subnets, which the cluster needs to tell who is in the LAN.
become_gateway() {
  former_gateway=$(cat "$gateway_file" 2>/dev/null)
  is_gateway=1
  gateway_script | write_gateway || give_up "Cannot write $gateway_file."
  said=$(sh "$gateway_file" start 2>&1 && sh "$gateway_file" check 2>&1) || give_up "This device cannot forward packets: $said"
  [ -z "$said" ] || printf '%s\n' "$said" >&2
  subnets=$(sh "$gateway_file" subnets | head -n 64 | xargs | tr ' ' ,)
}

keep_gateway() {
  [ ! -f /etc/config/zerotier ] || { keep_in_firmware_upgrade "$gateway_file" && keep_in_firmware_upgrade "$gateway_local"; } ||
    echo "Forwarding ends with the next firmware upgrade, because $kept cannot be written." >&2
  start_at_boot ||
    echo "Forwarding ends with the next reboot. To keep it, run this at each start: sh $gateway_file start && sh $gateway_file watch &" >&2
}

# resign_gateway takes back what become_gateway has done.
resign_gateway() {
  [ -n "$is_gateway" ] && [ -e "$gateway_file" ] || return 0
  sh "$gateway_file" stop
  if [ -n "$former_gateway" ]; then
    printf '%s\n' "$former_gateway" | write_gateway && sh "$gateway_file" start
  else
    sh "$gateway_file" remove
  fi
}
