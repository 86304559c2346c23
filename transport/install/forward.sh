PATH=$PATH:/usr/sbin:/sbin
settings=/proc/sys/net
directory=$(dirname "$0")
run=/var/run # OpenWrt 23.05 has no /run. Elsewhere, both are the same directory.
[ -d $run ] || run=/run
# These two are for all networks of this machine.
changed=$run/zerotier-gateway.settings # the settings that a gateway has changed, with their former values
closing=zt_gateways                    # the name of closing_rules

applied=$run/zerotier-gateway.$chain # what the rules were made from; it exists while the gateway runs
watch_every=5                        # seconds
drain_for=10                         # seconds in which the cluster notices that its probes fail
ignored_probers=''

lans='' internet=''
for range in $ranges; do
  if [ "${range#*/}" = 0 ]; then internet="$internet $range"; else lans="$lans $range"; fi
done
# shellcheck disable=SC2086 # a list
versions=$(for version in 4 6; do [ -z "$(of_version $version $ranges)" ] || echo $version; done)

fail() {
  echo "$1" >&2
  exit 1
}

# locked COMMAND... keeps the watcher, the unit and a line from changing the machine at the same time.
locked() (
  ! command -v flock >/dev/null || flock 9
  "$@"
) 9<"$directory"

switch_of() { if [ "$1" = 4 ]; then echo $settings/ipv4/ip_forward; else echo $settings/ipv6/conf/all/forwarding; fi; }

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
    put $settings/ipv6/conf/all/proxy_ndp 1
  fi
  put "$(switch_of "$1")" 1
}

is_ours() { grep -qs "^$(switch_of "$1") " $changed; }

# owner_forwards VERSION reports whether the configuration of the machine turns forwarding on.
owner_forwards() {
  key='ipv4.(ip_forward|conf.all.forwarding)'
  [ "$1" = 4 ] || key=ipv6.conf.all.forwarding
  grep -Eqs "^[ -]*net.$key *= *1" /etc/sysctl.conf /etc/sysctl.d/*.conf /etc/ufw/sysctl.conf
}

addresses() { ip -o "$@" addr show scope global | sed 's/^[0-9]*: \([^ ]*\) *inet6* \([^ ]*\).*/\2 \1/'; }
has_containers() { addresses "-$1" | cut -d ' ' -f 2 | grep -Eq "$containers"; }

# subnets prints the addresses of this machine in its LANs, each with the length of its prefix.
subnets() { addresses | while read -r address name; do [ "$name" = "$interface" ] || echo "$address"; done; }

# running_interfaces VERSION prints the interfaces of the gateways on this machine. Those of an older line cannot tell whether they run.
running_interfaces() {
  for file in "$directory"/????????????????; do
    # shellcheck disable=SC2046 # a list
    [ -n "$(of_version "$1" $(sed -n "s/^ranges='\(.*\)'\$/\1/p" "$file" 2>/dev/null))" ] || continue
    ! grep -q '^applied=' "$file" || [ -e "${applied%.*}.zt_${file##*/}" ] || continue
    sed -n "s/^interface='\(.*\)'\$/\1/p" "$file"
  done
}

# wanted_closing VERSION prints the closing rules, or nothing if the machine would forward without its gateways.
wanted_closing() {
  is_ours "$1" || [ "$(cat "$(switch_of "$1")")" = 0 ] || return 0
  # shellcheck disable=SC2046 # a list
  owner_forwards "$1" || closing_rules $(running_interfaces "$1")
}

update_closing() {
  rules=$(wanted_closing "$1")
  if [ -n "$rules" ]; then load "$1" $closing "$rules"; else unload "$1" $closing; fi
}

# The gateway answers for the virtual next hop, so that devices find it while the cluster is away. On the interface of the network, the
# address would also be open to them. A proxy entry needs that interface: refresh adds it when ZeroTier has started.
hold_hops() {
  for hop in $hops; do
    case $hop in
    *:*) # the kernel drops a unicast solicitation for an address to which it has no route
      { ip -6 neigh replace proxy "$hop" dev "$interface" && ip -6 route replace "$hop" dev "$interface"; } 2>/dev/null || true
      ;;
    *) ip addr replace "$hop/32" dev lo scope host || return ;;
    esac
  done
}

release_hops() {
  for hop in $hops; do
    case $hop in
    *:*)
      ip -6 neigh del proxy "$hop" dev "$interface"
      ip -6 route del "$hop" dev "$interface"
      ;;
    *) ip addr del "$hop/32" dev lo ;;
    esac
  done
} 2>/dev/null

# After a switch, a device may still send to the MAC of its former gateway, and its client redirects these frames. The client here has
# applied the rules of the network to them. The gateway also works without this, so a failure is only reported by check.
take_redirects() {
  nft -f - <<END_OF_TABLE
table netdev $chain; delete table netdev $chain
table netdev $chain { chain arrive { type filter hook ingress device "$interface" priority 0; meta pkttype other meta pkttype set host; }; }
END_OF_TABLE
} 2>/dev/null

# Most kernels take the chain away from an interface that ZeroTier has removed, and do not give it to the next one.
takes_redirects() { nft list chain netdev "$chain" arrive 2>/dev/null | grep -q "\"$interface\""; }

# inputs prints what the rules depend on, and outputs what apply has set up. They start few programs, because they run every few seconds.
inputs() {
  for version in $versions; do
    ip -o "-$version" route show table all
    ! owner_forwards "$version" || echo 'the owner forwards'
  done | sed '/ dev veth/d; / dev lo /d; s/ expires [^ ]*//' # these change with each container or router advertisement
}

outputs() {
  for version in $versions; do
    for name in "$chain" $closing; do is_loaded "$version" "$name" || echo "no $name"; done
    xt "$version" -S FORWARD
    if [ "$version" = 4 ]; then ip -o -4 addr show dev lo; else ip -6 neigh show proxy; fi
  done
  takes_redirects || echo 'no redirects'
} 2>/dev/null

apply() {
  used_inputs=$(inputs) # first, so that refresh does not miss a change in between
  : >"$applied"
  for version in $versions; do
    load "$version" "$chain" "$(gateway_rules "$version")" && update_closing "$version" && accept_marked "$version" "$chain" $to_accept ||
      fail 'the firewall has refused the rules.'
  done
  hold_hops || fail 'cannot add the address of the next hop.'
  take_redirects
  printf '%s\n' "$used_inputs" "$(outputs)" >"$applied"
}

start() {
  apply # first, so that the machine never forwards without the rules
  for version in $versions; do turn_on_forwarding "$version"; done
}

refresh() {
  [ ! -e "$applied" ] || [ "$(printf '%s\n' "$(inputs)" "$(outputs)")" = "$(cat "$applied")" ] || apply
}

# watch follows the routes and interfaces of the machine, and restores rules that were removed. A later line may replace this file.
watch() {
  while sleep $watch_every && [ -e "$0" ]; do locked sh "$0" refresh; done
}

# restore_settings VERSION takes back the settings that still have the value of the gateway. The last one changed comes first.
restore_settings() {
  grep "^$settings/ipv$1/" $changed | sed '1!G; h; $!d' | while read -r setting former; do
    ours=1
    [ "${setting##*/}" != accept_ra ] || ours=2
    [ "$(cat "$setting" 2>/dev/null)" != $ours ] || echo "$former" >"$setting"
  done
}

# release_forwarding VERSION turns forwarding off if a gateway has turned it on, and nothing else has come to need it.
release_forwarding() {
  if [ -n "$(running_interfaces "$1")" ]; then
    update_closing "$1"
    return
  elif is_ours "$1" && ! owner_forwards "$1" && has_containers "$1"; then
    update_closing "$1"
    echo "IPv$1 forwarding stays on until the next reboot, for the containers of this machine and for nothing else."
    return
  fi
  if [ -e $changed ]; then
    owner_forwards "$1" || restore_settings "$1"
    others=$(grep -v "^$settings/ipv$1/" $changed)
    if [ -n "$others" ]; then echo "$others" >$changed; else rm -f $changed; fi
  fi
  unload "$1" $closing
}

stop() {
  rm -f "$applied"
  release_hops
  nft delete table netdev "$chain" 2>/dev/null
  for version in $versions; do
    delete_chain "$version" filter FORWARD "$chain"
    release_forwarding "$version"
    unload "$version" "$chain"
  done
}

# firewalld_hint prints commands that open only the way through this machine. The zone "trusted" would open all its ports, too.
firewalld_hint() {
  firewall-cmd --state >/dev/null 2>&1 && ! firewall-cmd --info-policy="$interface-out" >/dev/null 2>&1 || return 0
  echo "firewalld rejects forwarded packets. These commands allow them."
  echo "On this machine itself, devices then reach only the ports that you add to the zone $interface."
  echo "  firewall-cmd --permanent --new-zone=$interface"
  echo "  firewall-cmd --permanent --zone=$interface --add-interface=$interface"
  firewalld_policy "$interface-out" "$interface" ANY
  [ -z "$two_way" ] || firewalld_policy "$interface-in" ANY "$interface"
  echo '  firewall-cmd --reload'
}

firewalld_policy() {
  echo "  firewall-cmd --permanent --new-policy=$1"
  for option in "--add-ingress-zone=$2" "--add-egress-zone=$3" --set-target=ACCEPT; do
    echo "  firewall-cmd --permanent --policy=$1 $option"
  done
}

# check fails if this machine cannot forward, and warns of what may be in the way.
check() {
  for version in $versions; do
    [ "$(cat "$(switch_of "$version")")" = 1 ] || fail "forwarding of IPv$version is off."
    is_loaded "$version" "$chain" || fail "the firewall rules for IPv$version are missing."
    # shellcheck disable=SC2086 # a list
    for range in $(of_version "$version" $ranges); do
      [ -n "$(ways_to "$version" "$range")" ] || fail "it has no route to $range."
      [ "${range#*/}" = 0 ] || { routes "$version" match "$range"; routes "$version" root "$range"; } | grep -qv '^default ' ||
        echo "This device is not in $range, and sends packets for it to its router. Is the range right?"
    done
  done
  ! grep -qsv '^0$' $settings/ipv4/conf/all/arp_ignore "$settings/ipv4/conf/$interface/arp_ignore" ||
    echo 'arp_ignore is not 0, so this gateway cannot answer for the next hop. Devices will lose it while the cluster is away.'
  takes_redirects ||
    echo 'This gateway takes no redirected frames, so some systems may need minutes to switch to it. It needs nft, and its family netdev.'
  accepting='^table ip6\{0,1\} filter '
  xt 4 -S FORWARD >/dev/null 2>&1 || accepting='^$'
  nft list chains 2>/dev/null | sed -n '/^table /h; /hook forward.*policy drop/{x;p;x;}' | grep -v "$accepting" | sort -u |
    while read -r table; do
      echo "The firewall (nftables, ${table% \{}) drops forwarded packets by default. Add this rule to its forward chain:"
      echo "  meta mark and $to_accept != 0 accept"
    done
  firewalld_hint
}

ignore_probes() {
  ignored_probers=$probers
  for version in $versions; do load "$version" "$chain" "$(gateway_rules "$version")"; done
}

# drain fails the probes of the cluster, and forwards for devices until the cluster has moved them to another gateway.
drain() {
  [ -e "$applied" ] || return 0
  echo "Waiting $drain_for seconds, so that devices can switch to another gateway..."
  locked ignore_probes
  sleep $drain_for
}

remove() {
  drain
  if [ -e "$unit" ]; then
    systemctl disable --now --quiet "${unit##*/}"
    rm -f "$unit"
  fi
  locked stop
  rm -f "$local_start" "$0"
  [ ! -f /etc/sysupgrade.conf ] || sed -i "\\|^/etc/.*zerotier-gateway[-/]${chain#zt_}\$|d" /etc/sysupgrade.conf # OpenWrt
  rmdir "$directory" 2>/dev/null || true # it may be a gateway of another network, too
}

case $1 in
start | stop) locked "$1" ;;
check | watch | refresh | subnets | remove) "$1" ;;
*) fail "Usage: sh $0 start|stop|check|watch|remove" ;;
esac
