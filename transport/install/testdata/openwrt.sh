#!/bin/sh
# Builds a router with the directories of OpenWrt 23.05, and runs the script of an invitation for a gateway there.
# It has the real BusyBox with only applets that OpenWrt enables, and the real nft. It needs namespaces of its own, also for processes.
# usage: openwrt.sh ROOT, where ROOT/invitation is the script
set -eu
cd "$1"
mkdir -p bin usr/sbin dev/net proc tmp
ln -s tmp var # there is no /run
for program in "$(command -v busybox)" "$(command -v nft)"; do
  cp "$program" usr/sbin/
  for library in $(ldd "$program" | grep -o '/[^ ]*'); do mkdir -p ".${library%/*}" && cp "$library" ".$library"; done
done
for applet in sh cat chmod cmp cp cut date dirname echo env find grep head id ip ls mkdir mv rm rmdir sed sleep sort tail tar tr uname wc xargs; do
  ln -s /usr/sbin/busybox bin/$applet
done
: >dev/net/tun
: >dev/null
mount --bind /dev/null dev/null
mount -t proc proc proc
ip link set lo up
ip link add br-lan up type veth peer name zt0
ip link set zt0 up
ip addr add 192.168.7.1/24 dev br-lan
ip addr add 10.1.0.2/24 dev zt0
ip link add wan up type veth peer name modem
ip link set modem up
ip addr add 198.51.100.2/24 dev wan
ip route add default via 198.51.100.1

stub() {
  printf '#!/bin/sh\n%s\n' "$2" >"$1"
  chmod +x "$1"
}

# shellcheck disable=SC2016 # arguments of the stubs
{
  stub bin/curl 'printf "ok\n200"'
  stub bin/uci '[ "$1" != -q ] || shift
    case $1 in
    show) cat /etc/config/zerotier ;;
    set | add_list) echo "${2%%=*}='\''${2#*=}'\''" >>/etc/config/zerotier ;;
    del_list) sed -i "/^${2%%=*}=/d" /etc/config/zerotier ;;
    esac'
  stub bin/zerotier-cli 'case $1 in
    info) echo "200 info 1234567890 1.12.2 ONLINE" ;;
    listpeers) [ ! -s /etc/zerotier/planet ] || echo "200 listpeers a7971e720d 203.0.113.1/9993;10;10 2 1.14.2 PLANET" ;;
    listnetworks) [ ! -e /tmp/joined ] || echo "200 listnetworks a7971e720d000001 home 00:00:00:00:00:00 OK PRIVATE zt0 10.1.0.2/24" ;;
    join) : >/tmp/joined ;;
    leave) rm /tmp/joined ;;
    esac'
}

on_router() { env -i PATH=/bin:/usr/sbin "$(command -v chroot)" . /bin/sh -c "$1"; }

# flash puts a new firmware on the router, and empties its memory.
flash() {
  rm -rf etc tmp/*
  mkdir -p etc/config etc/init.d etc/rc.d tmp/run tmp/lib
  echo '# Files that an upgrade keeps' >etc/sysupgrade.conf
  echo "zerotier.sample_config.enabled='1'" >etc/config/zerotier
  stub etc/init.d/zerotier :
  nft flush ruleset
  echo 1 >proc/sys/net/ipv4/ip_forward
}

is_gateway() {
  nft list ruleset | grep -q 'iifname "zt0" oifname "br-lan" ip daddr 192.168.7.0/24 accept' && return
  echo "the router is not a gateway $1" && cat output && nft list ruleset && false
}

flash
on_router 'sh /invitation' >output 2>&1 || { cat output && false; }
is_gateway 'after the install command'

# sysupgrade keeps the files and links at or below the listed paths, and /etc/config.
# shellcheck disable=SC2016 # for the router's shell
on_router 'tar -cf /kept.tar $(find $(grep -v "^#" /etc/sysupgrade.conf) /etc/sysupgrade.conf /etc/config -type f -o -type l)'
flash
# shellcheck disable=SC2016 # for the router's shell
on_router 'tar -xf /kept.tar -C / && : >/tmp/joined && for script in /etc/rc.d/S*; do $script boot; done'
is_gateway 'after a firmware upgrade'
test -s etc/zerotier/planet

undo=$(grep ' leave ' output)
[ ${#undo} -le 510 ] || { echo "the shell of OpenWrt cuts off: $undo" && false; }
on_router "$undo"
left=$(nft list ruleset; sed -n /gateway/p etc/sysupgrade.conf; find etc tmp -name '*gateway*'; cat etc/zerotier/planet)
[ -z "$left" ] || { echo "the undo has left: $left" && false; }
