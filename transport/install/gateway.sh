gateway_ranges='@GATEWAY_RANGES@'
gateway_file=/etc/zerotier-gateway/$network
gateway_unit=/etc/systemd/system/zerotier-gateway-$network.service
gateway_local=/etc/local.d/zerotier-gateway-$network.start

# gateway_script INTERFACE RANGES prints the program that turns forwarding on at each boot.
gateway_script() {
  cat <<END_OF_SETTINGS
#!/bin/sh
# Makes this machine a gateway of ZeroTier network $network. Usage: sh $gateway_file start|stop|check|remove
interface='$1'
ranges='$2'
chain='zt_$network'
unit='$gateway_unit'
local_start='$gateway_local'
END_OF_SETTINGS
  cat <<'END_OF_GATEWAY'
@FORWARD@END_OF_GATEWAY
}

# may_be_gateway fails before anything is changed.
may_be_gateway() {
  [ "$(uname -s)" = Linux ] || fail 'This invitation makes a gateway, and only Linux can be one by this line. Nothing was changed.'
  command -v iptables >/dev/null || command -v nft >/dev/null ||
    fail 'A gateway needs iptables or nftables: install one, and run the line again. Nothing was changed.'
}

write_gateway() {
  mkdir -p "${gateway_file%/*}" && gateway_script "$gateway_interface" "$1" >"$gateway_file.new" && mv -f "$gateway_file.new" "$gateway_file"
}

# keep_gateway has forwarding turned on at each boot. It fails if it knows no way.
keep_gateway() {
  if [ -d /run/systemd/system ]; then
    cat >"$gateway_unit" <<END_OF_UNIT
[Unit]
Description=Gateway of ZeroTier network $network
After=network.target nftables.service iptables.service netfilter-persistent.service ufw.service
PartOf=nftables.service iptables.service netfilter-persistent.service
ReloadPropagatedFrom=nftables.service iptables.service netfilter-persistent.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh $gateway_file start
ExecReload=/bin/sh $gateway_file start

[Install]
WantedBy=multi-user.target
END_OF_UNIT
    systemctl daemon-reload && systemctl enable --now --quiet "${gateway_unit##*/}"
  elif [ -d "${gateway_local%/*}" ]; then
    printf '#!/bin/sh\nsh %s start\n' "$gateway_file" >"$gateway_local" && chmod 755 "$gateway_local"
  else
    false
  fi
}

# become_gateway turns on forwarding and masquerading, or calls give_up. The ranges of earlier invitations stay.
become_gateway() {
  gateway_interface=$(row_of "$network" | cut -d ' ' -f 3)
  former_ranges=$(sed -n "s/^ranges='\(.*\)'\$/\1/p" "$gateway_file" 2>/dev/null)
  is_gateway=1
  # shellcheck disable=SC2086 # both are lists
  write_gateway "$(printf '%s\n' $former_ranges $gateway_ranges | sort -u | xargs)" || give_up "Cannot write $gateway_file."
  said=$(sh "$gateway_file" start 2>&1 && sh "$gateway_file" check 2>&1) || give_up "This device cannot forward packets: $said"
  [ -z "$said" ] || printf '%s\n' "$said" >&2
  keep_gateway || echo "Forwarding ends with the next reboot. To keep it, run this at each start: sh $gateway_file start" >&2
}

# resign_gateway takes back what become_gateway has done.
resign_gateway() {
  if [ -z "$is_gateway" ]; then
    return 0
  elif [ -n "$former_ranges" ]; then
    write_gateway "$former_ranges" && sh "$gateway_file" start
  else
    [ ! -e "$gateway_file" ] || sh "$gateway_file" remove
  fi
}
