# Marks of packets. iptables does not know where a packet came from when it masquerades.
to_masquerade=0x200000
to_accept=0x400000
both_marks=0x600000

# Interfaces of containers and virtual machines begin with these. So do Docker's own networks, with br- and 12 hexadecimal digits.
container_prefixes='docker podman cni flannel cali lxcbr lxdbr incusbr virbr'
containers="^($(echo "$container_prefixes" | tr ' ' '|')|br-[0-9a-f]{12}\$)"

# of_version VERSION WORD... prints the addresses and ranges of IP version 4 or 6.
of_version() {
  wanted_version=$1
  shift
  for word; do
    case $wanted_version$word in 6*:* | 4*.*) echo "$word" ;; esac
  done
}

is_in() { case " $2 " in *" $1 "*) ;; *) false ;; esac }

# routes VERSION SELECTOR... prints the unicast routes that do not lead into the network.
routes() {
  version_flag=-$1
  shift
  ip -o "$version_flag" route show table all "$@" 2>/dev/null | grep -E '^(default|[0-9a-f:.]+)[/ ]' | grep -v " dev $interface "
}

interfaces_of_routes() { grep -o ' dev [A-Za-z0-9_.-]*' | cut -c 6- | sort -u; }

# ways_to VERSION RANGE prints the interfaces that lead to a range. That of containers counts only if the whole range lies behind it.
ways_to() {
  case $2 in
  0.0.0.0/0) routes 4 match 0.0.0.0/1 ;; # a VPN may have split the default route
  ::/0) routes 6 match 2000::/3 ;;
  *) routes "$1" match "$2" ;;
  esac | interfaces_of_routes
  [ "${2#*/}" = 0 ] || routes "$1" root "$2" | interfaces_of_routes | grep -Ev "$containers"
}

# not_internet VERSION prints the ranges that an exit node keeps closed. In IPv6, its own LANs have public addresses.
not_internet() {
  if [ "$1" = 4 ]; then
    echo 10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.168.0.0/16 198.18.0.0/15 240.0.0.0/4
  else
    echo fc00::/7
    routes 6 root 2000::/3 | cut -d ' ' -f 1 | grep -Ev '/[0-9]$' | sort -u
  fi
}

# destination_rules VERSION limit the addresses to which the network can send, before Docker rewrites them.
# shellcheck disable=SC2086 # lists
destination_rules() {
  echo "arrive in!=$interface pass"
  for prober in $(of_version "$1" $ignored_probers); do echo "arrive from=$prober drop"; done
  echo 'arrive established pass'
  echo 'arrive own=local pass' # as for any device, the rules of the network decide about its address there
  if [ "$1" = 4 ]; then
    printf 'arrive %s\n' 'own=broadcast pass' 'to=224.0.0.0/4 pass' 'type=broadcast drop' 'to=169.254.0.0/16 drop'
  else
    printf 'arrive %s\n' 'to=fe80::/10 pass' 'to=ff00::/8 pass' 'type=anycast drop'
    for hop in $(of_version 6 $hops); do echo "arrive to=$hop pass"; done # the kernel answers solicitations, and forwards nothing to it
  fi
  for range in $(of_version "$1" $lans); do
    case $range in
    *.*/32 | */128) echo "arrive to=$range pass" ;; # it may name the gateway itself
    *) echo "arrive to=$range ping pass" ;;
    esac
  done
  echo 'arrive type=local drop'
  for range in $(of_version "$1" $lans); do echo "arrive to=$range pass"; done
  if [ -z "$(of_version "$1" $internet)" ]; then
    echo 'arrive drop'
  else
    for range in $(not_internet "$1"); do echo "arrive to=$range drop"; done
  fi
}

# permit MARKS CONDITIONS
permit() { printf 'forward %s %s\n' "$2" "mark=$1" "$2" pass; }

# gateway_rules VERSION prints the rules for packets from and to the network.
# shellcheck disable=SC2086 # lists
gateway_rules() {
  destination_rules "$1"
  echo "forward in!=$interface out!=$interface pass"
  echo "forward in=$interface out=$interface drop"
  echo 'forward dnat pass' # such as a published port of a container: the firewall of the machine decides
  permit $to_accept established
  # No LAN has a route back to the probes of the cluster.
  for prober in $(of_version "$1" $probers); do echo "forward in=$interface from=$prober mark=$to_masquerade"; done
  for range in $(of_version "$1" $lans $internet); do
    marks=$both_marks
    ! is_in "$range" "$routed" || marks=$to_accept
    for way in $(ways_to "$1" "$range" | sort -u); do
      permit $marks "in=$interface out=$way to=$range"
      ! is_in "$range" "$two_way" || permit $marks "in=$way out=$interface from=$range"
    done
  done
  echo 'forward drop'
  echo "leave marked=$to_masquerade masquerade"
}

# closing_rules INTERFACE... are for a machine that forwards only because of the gateways with these interfaces. They drop all else, except
# the packets of containers: Docker drops by default only if it has turned on forwarding itself.
closing_rules() {
  for name; do printf 'forward %s pass\n' "in=$name" "out=$name"; done
  printf 'forward %s pass\n' established dnat
  for name in $(ip -o link show type bridge 2>/dev/null | sed 's/^[0-9]*: \([^:@]*\).*/\1/' | grep -Ev "$containers"); do
    echo "forward in=$name out=$name pass" # with br_netfilter, bridged frames come here too
    echo "forward in=$name drop"           # it may be called br-lan
  done
  for name in $container_prefixes br-; do echo "forward in=$name+ pass"; done
  echo 'forward drop'
}
