# The rules are written once, in a notation of their own, and translated for nftables or iptables. A line is a rule:
#
#   arrive | forward | leave    before DNAT, when the packet is forwarded, or after that
#   in=, out=, in!=, out!=      an interface; + at its end is a wildcard
#   from=, to=                  a range
#   type=, own=                 the kind of the destination, on any interface or on the one at which the packet arrived
#   established, dnat, ping, marked=
#   pass, drop, mark=, masquerade
#
# They are in a table of their own (iptables: in mangle). A drop there is final, whatever Docker, ufw and firewalld add, and in any order.

nftables_text() {
  family=ip${1#4} icmp=icmp
  [ "$1" = 4 ] || icmp=icmpv6
  echo "table $family $2; delete table $family $2; table $family $2 {"
  echo 'chain arrive { type filter hook prerouting priority -150; }; chain forward { type filter hook forward priority -150; }'
  echo 'chain leave { type nat hook postrouting priority 100; }; }'
  sed "s/^/add rule $family $2 /; s/+ /* /g
    s/ in=\([^ ]*\)/ iifname \"\1\"/; s/ in!=\([^ ]*\)/ iifname != \"\1\"/
    s/ out=\([^ ]*\)/ oifname \"\1\"/; s/ out!=\([^ ]*\)/ oifname != \"\1\"/
    s/ from=/ $family saddr /; s/ to=/ $family daddr /; s/ type=/ fib daddr type /; s/ own=/ fib daddr . iif type /
    s/ established / ct state established,related /; s/ dnat / ct status dnat /; s/ ping / $icmp type echo-request /
    s/ marked=\([^ ]*\)/ meta mark and \1 != 0/; s/ mark=/ meta mark set meta mark or /; s/ pass\$/ accept/"
}

iptables_text() {
  ping='-p icmp --icmp-type'
  [ "$1" = 4 ] || ping='-p ipv6-icmp --icmpv6-type'
  translated=$(sed "s/^arrive/-A $2_in/; s/^forward/-A $2/; s/^leave/-A $2/
    s/ in=/ -i /; s/ in!=/ ! -i /; s/ out=/ -o /; s/ out!=/ ! -o /; s/ from=/ -s /; s/ to=/ -d /
    s/ type=/ -m addrtype --dst-type /; s/ own=/ -m addrtype --limit-iface-in --dst-type /
    s/ established / -m conntrack --ctstate ESTABLISHED,RELATED /; s/ dnat / -m conntrack --ctstate DNAT /; s/ ping / $ping echo-request /
    s| marked=\([^ ]*\)| -m mark --mark \1/\1|; s| mark=\(.*\)| -j MARK --set-xmark \1/\1|
    s/ pass\$/ -j RETURN/; s/ drop\$/ -j DROP/; s/ masquerade\$/ -j MASQUERADE/")
  printf '*mangle\n:%s_in - [0:0]\n:%s - [0:0]\n%s\nCOMMIT\n' "$2" "$2" "$(echo "$translated" | grep -v MASQUERADE)"
  printf '*nat\n:%s - [0:0]\n%s\nCOMMIT\n' "$2" "$(echo "$translated" | grep MASQUERADE)"
}

iptables_of() { if [ "$1" = 4 ]; then echo iptables; else echo ip6tables; fi; }

# xt VERSION ARGUMENTS... runs iptables or ip6tables.
xt() {
  program=$(iptables_of "$1")
  shift
  $program -w "$@"
}

# attach VERSION TABLE BUILT-IN-CHAIN CHAIN
attach() { xt "$1" -t "$2" -C "$3" -j "$4" 2>/dev/null || xt "$1" -t "$2" -I "$3" -j "$4"; }

# delete_chain VERSION TABLE BUILT-IN-CHAIN CHAIN
delete_chain() {
  while xt "$1" -t "$2" -D "$3" -j "$4"; do :; done
  xt "$1" -t "$2" -F "$4" && xt "$1" -t "$2" -X "$4"
  true
} 2>/dev/null

unload_iptables() {
  delete_chain "$1" mangle PREROUTING "$2_in"
  delete_chain "$1" mangle FORWARD "$2"
  delete_chain "$1" nat POSTROUTING "$2"
}

# load VERSION NAME RULES replaces the rules with that name in one step.
# It prefers nftables, because firewalld empties iptables at a reload.
load() {
  if refusal=$(echo "$3" | nftables_text "$1" "$2" | nft -f - 2>&1); then
    unload_iptables "$1" "$2"
  elif command -v "$(iptables_of "$1")" >/dev/null; then
    echo "$3" | iptables_text "$1" "$2" | "$(iptables_of "$1")-restore" -w --noflush &&
      attach "$1" mangle PREROUTING "$2_in" && attach "$1" mangle FORWARD "$2" && attach "$1" nat POSTROUTING "$2"
  else
    echo "$refusal" >&2
    false
  fi
}

unload() {
  nft delete table "ip${1#4}" "$2" 2>/dev/null
  unload_iptables "$1" "$2"
}

is_loaded() {
  nft list chain "ip${1#4}" "$2" forward | grep -q drop ||
    { xt "$1" -t mangle -C FORWARD -j "$2" && xt "$1" -t nat -C POSTROUTING -j "$2"; }
} >/dev/null 2>&1

# accept_marked VERSION CHAIN MARK lets marked packets through the FORWARD chain of iptables, where Docker and ufw drop by default.
# It comes after their rules, so that DOCKER-USER and "ufw route deny" still apply, but before a rule that refuses all.
accept_marked() {
  xt "$1" -S FORWARD >/dev/null 2>&1 || return 0
  printf '*filter\n:%s - [0:0]\n-A %s -m mark --mark %s/%s -j ACCEPT\nCOMMIT\n' "$2" "$2" "$3" "$3" |
    "$(iptables_of "$1")-restore" -w --noflush || return
  refuses_all='^-A FORWARD -j (DROP|REJECT|ufw6?-after-logging-forward)'
  forward_rules=$(xt "$1" -S FORWARD 2>/dev/null | grep '^-A')
  place=$(echo "$forward_rules" | grep -vx -- "-A FORWARD -j $2" | grep -nE "$refuses_all" | head -n 1 | cut -d : -f 1)
  [ "$(echo "$forward_rules" | sed -n "${place:-\$}p")" != "-A FORWARD -j $2" ] || return 0 # moving it would drop some packets
  while xt "$1" -D FORWARD -j "$2" 2>/dev/null; do :; done
  if [ -n "$place" ]; then xt "$1" -I FORWARD "$place" -j "$2"; else xt "$1" -A FORWARD -j "$2"; fi
}
