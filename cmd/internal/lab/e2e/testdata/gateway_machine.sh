#!/bin/sh
# Surrounds a machine of systemd.sh with hosts in network namespaces, and gives it Docker, ufw and a ZeroTier that is only an interface.
# Each host sends everything to the machine, so only its firewall decides who reaches whom.
# usage: gateway_machine.sh prepare | start_container | scan
#
#   zt0    10.20.0.1     fd20::1          device  10.20.0.2     fd20::2
#   lan0   192.168.7.11  2001:db8:7::11   lan     192.168.7.50  2001:db8:7::50   also the router, with the addresses beyond it
#   cam0   192.168.50.1  2001:db8:50::1   camera  192.168.50.5  2001:db8:50::5
set -e
PATH=$PATH:/usr/sbin:/sbin

on() {
  case $1 in
  container) namespace=$(cat /run/container 2>/dev/null) || return ;;
  *) namespace=/run/netns/$1 ;;
  esac
  shift
  nsenter --net="$namespace" "$@"
}

# add_host NAME INTERFACE OWN-IPV4 HOST-IPV4 OWN-IPV6 HOST-IPV6
add_host() {
  ip netns add "$1"
  ip link add "$2" up type veth peer name eth0 netns "$1"
  ip addr add "$3/24" dev "$2"
  ip addr add "$5/64" dev "$2" nodad
  on "$1" sh -ec "ip link set lo up; ip link set eth0 up; ip addr add $4/24 dev eth0; ip addr add $6/64 dev eth0 nodad
    ip route add default via $3; ip route add default via $5; busybox httpd -h /srv/www"
}

stub() {
  printf '#!/bin/sh\n%s\n' "$2" >"/usr/local/sbin/$1"
  chmod +x "/usr/local/sbin/$1"
}

prepare() {
  mkdir -p /srv/www/cgi-bin /var/lib/zerotier-one /etc/docker
  # shellcheck disable=SC2016 # the web server sets it
  printf '#!/bin/busybox sh\necho\necho "$REMOTE_ADDR"\n' >/srv/www/cgi-bin/source
  chmod +x /srv/www/cgi-bin/source
  systemctl stop nginx 2>/dev/null || true # the machine has the packages of its host, and another test needs this one
  busybox httpd -h /srv/www
  add_host device zt0 10.20.0.1 10.20.0.2 fd20::1 fd20::2
  add_host lan lan0 192.168.7.11 192.168.7.50 2001:db8:7::11 2001:db8:7::50
  add_host camera cam0 192.168.50.1 192.168.50.5 2001:db8:50::1 2001:db8:50::5
  for address in 198.51.100.80 10.99.0.1 169.254.77.7 2001:db8:80::80; do on lan ip addr add $address dev lo; done
  ip route add default via 192.168.7.50
  ip route add default via 2001:db8:7::50

  # shellcheck disable=SC2016 # arguments of the stubs
  stub zerotier-cli 'case $1 in
    info) echo "200 info 1234567890 1.14.2 ONLINE" ;;
    listpeers) echo "200 listpeers 778cde7190 192.0.2.1/9993;10;10 2 1.14.2 PLANET" ;;
    listnetworks) echo "200 listnetworks a7971e720d000001 home 00:00:00:00:00:00 OK PRIVATE zt0 10.20.0.1/24" ;;
    esac'
  stub curl 'echo "$*" >/run/posted; case $* in */redeem) [ ! -e /run/refuse ] || exec printf "Refused.\n410" ;; esac; printf "ok\n200"'

  cp /release/*.service /release/*.socket /etc/systemd/system/
  echo '{"storage-driver": "vfs", "default-runtime": "crun", "runtimes": {"crun": {"path": "/usr/local/sbin/crun"}},
    "exec-opts": ["native.cgroupdriver=cgroupfs"], "userland-proxy": false}' >/etc/docker/daemon.json
  stub crun 'exec /usr/bin/crun --cgroup-manager=disabled "$@"'
}

start_container() {
  # shellcheck disable=SC2046 # a list of libraries
  tar -chf - /bin/busybox $(ldd /bin/busybox | grep -o '/[^ ]*') /srv/www 2>/dev/null | docker import - web
  docker run --detach --name web --publish 8080:80 web \
    /bin/busybox sh -c "/bin/busybox httpd -p 81 -h /srv/www; /bin/busybox httpd -f -h /srv/www"
  docker inspect --format '{{.NetworkSettings.SandboxKey}}' web >/run/container
}

# try FROM NAME ADDRESS prints a line if a host reaches an address, with the source that is seen there.
try() {
  source=$(on "$1" /usr/bin/curl -gsf --noproxy '*' --connect-timeout 2.5 -m 30 "http://$3/cgi-bin/source") || return 0
  echo "$1 reaches $2 as $source" | sed 's/::ffff://; s/[][]//g'
}

scan() {
  for from in device lan camera container; do
    while read -r name address; do
      case $from-$name in "$from-$from"* | lan-beyond*) continue ;; esac
      case $from-$name in device-own* | device-published*) ;; *-own* | *-published*) continue ;; esac
      try "$from" "$name" "$address" &
    done <<END_OF_TARGETS
device 10.20.0.2
device6 [fd20::2]
lan 192.168.7.50
lan6 [2001:db8:7::50]
camera 192.168.50.5
camera6 [2001:db8:50::5]
container 172.17.0.2:81
beyond-internet 198.51.100.80
beyond-internet6 [2001:db8:80::80]
beyond-private 10.99.0.1
beyond-link-local 169.254.77.7
own-in-network 10.20.0.1
own-in-network6 [fd20::1]
own-in-lan 192.168.7.11
own-in-lan6 [2001:db8:7::11]
own-at-cameras 192.168.50.1
published-in-network 10.20.0.1:8080
published-in-lan 192.168.7.11:8080
END_OF_TARGETS
  done
  wait
}

"$1"
