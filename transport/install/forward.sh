PATH=$PATH:/usr/sbin:/sbin
mark=0x200000 # on packets from the network, because iptables does not know where a packet came from when it masquerades
settings=/proc/sys/net
changed=/run/zerotier-gateway.settings # those that were off, for all networks of this machine

fail() {
  echo "$1" >&2
  exit 1
}

# ranges_of VERSION prints the ranges of IP version 4 or 6.
ranges_of() {
  for range in $ranges; do
    case $1$range in 6*:* | 4*.*) echo "$range" ;; esac
  done
}

switch_of() { if [ "$1" = 4 ]; then echo $settings/ipv4/ip_forward; else echo $settings/ipv6/conf/all/forwarding; fi; }
tables_of() { if [ "$1" = 4 ]; then echo iptables; else echo ip6tables; fi; }

# Docker and ufw drop forwarded packets in iptables, and only a rule there can accept them.
has_iptables() { iptables -w -t nat -S >/dev/null 2>&1; }

# put FILE VALUE changes a setting, and remembers its former value.
put() {
  former=$(cat "$1")
  [ "$former" != "$2" ] || return 0
  echo "$2" >"$1" || fail "cannot write $1. Start a container with that setting, and the capability NET_ADMIN."
  echo "$1 $former" >>$changed
}

turn_on_forwarding() {
  if [ "$1" = 6 ]; then # a router ignores advertisements, and would lose its own address
    for setting in "$settings"/ipv6/conf/*/accept_ra; do
      [ "$(cat "$setting")" != 1 ] || put "$setting" 2
    done
  fi
  put "$(switch_of "$1")" 1
}

start_iptables() {
  tables="$(tables_of "$1") -w"
  $tables -N "$chain" && $tables -t nat -N "$chain" || return
  for range in $(ranges_of "$1"); do
    $tables -A "$chain" -i "$interface" -d "$range" -j MARK --set-xmark $mark/$mark &&
      $tables -A "$chain" -i "$interface" -d "$range" -j ACCEPT || return
  done
  $tables -A "$chain" -o "$interface" -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT &&
    $tables -t nat -A "$chain" ! -o "$interface" -m mark --mark $mark/$mark -j MASQUERADE &&
    $tables -I FORWARD -j "$chain" && $tables -t nat -I POSTROUTING -j "$chain"
}

start_nftables() {
  family=ip
  [ "$1" = 4 ] || family=ip6
  {
    echo "table $family $chain {"
    echo 'chain forward { type filter hook forward priority 0;'
    for range in $(ranges_of "$1"); do
      echo "iifname \"$interface\" $family daddr $range meta mark set meta mark or $mark"
    done
    echo '}'
    echo "chain out { type nat hook postrouting priority 100; oifname != \"$interface\" meta mark and $mark != 0 masquerade; }"
    echo '}'
  } | nft -f -
}

stop() {
  for tables in iptables ip6tables; do
    for place in 'filter FORWARD' 'nat POSTROUTING'; do
      while $tables -w -t "${place% *}" -D "${place#* }" -j "$chain"; do :; done
      $tables -w -t "${place% *}" -F "$chain" && $tables -w -t "${place% *}" -X "$chain"
    done
  done
  nft delete table ip "$chain"
  nft delete table ip6 "$chain"
  true
} 2>/dev/null

start() {
  stop
  for version in 4 6; do
    [ -n "$(ranges_of $version)" ] || continue
    if has_iptables; then start_iptables $version; else start_nftables $version; fi || fail 'the firewall has refused the rules.'
    turn_on_forwarding $version
  done
}

masquerades() {
  if has_iptables; then
    $(tables_of "$1") -w -t nat -C POSTROUTING -j "$chain"
  else
    nft list table "ip${1#4}" "$chain" | grep -q masquerade
  fi
}

# check fails if this machine cannot forward, and warns of what may be in the way.
check() {
  for version in 4 6; do
    [ -n "$(ranges_of $version)" ] || continue
    [ "$(cat "$(switch_of $version)")" = 1 ] || fail "forwarding of IPv$version is off."
    masquerades $version || fail "the rule that masquerades IPv$version is missing."
    command -v ip >/dev/null || continue
    for range in $(ranges_of $version); do
      ways=$({ ip -$version route show match "$range" && ip -$version route show root "$range"; } | grep -v " dev $interface ")
      [ -n "$ways" ] || fail "it has no route to $range."
      [ "${range#*/}" = 0 ] || echo "$ways" | grep -qv '^default ' ||
        echo "This device is not in $range, and sends packets for it to its router. Is the range right?"
    done
  done
  ours='^table ip6\{0,1\} filter '
  has_iptables || ours='^$'
  nft list chains 2>/dev/null | sed -n '/^table /h; /hook forward.*policy drop/{x;p;x;}' | grep -v "$ours" | sort -u | while read -r table; do
    echo "The firewall (nftables, ${table% \{}) drops forwarded packets by default: let it accept those from and to $interface."
  done
  ! firewall-cmd --state >/dev/null 2>&1 ||
    echo "firewalld may reject forwarded packets. To allow them: firewall-cmd --permanent --zone=trusted --add-interface=$interface"
}

remove() {
  if [ -e "$unit" ]; then
    systemctl disable --now --quiet "${unit##*/}"
    rm -f "$unit"
  fi
  stop
  rm -f "$local_start" "$0"
  rmdir "${0%/*}" 2>/dev/null || return 0 # it is a gateway of another network, too
  [ -e $changed ] || return 0
  while read -r setting former; do
    [ ! -e "$setting" ] || echo "$former" >"$setting"
  done <$changed
  rm -f $changed
}

case $1 in
start | stop | check | remove) "$1" ;;
*) fail "Usage: sh $0 start|stop|check|remove" ;;
esac
