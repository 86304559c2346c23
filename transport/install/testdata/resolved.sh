#!/bin/sh
# Runs the script for names beside the real systemd-resolved, on a machine that demands DNS over TLS and DNSSEC.
# It needs namespaces of its own, also for processes.
# usage: resolved.sh DIRECTORY SYSTEMD-RESOLVED, where DIRECTORY/names is the script
set -eu
cd "$1"
mount -t tmpfs none /run
mkdir -p bin /run/etc /run/work /run/dbus /run/systemd
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work none /etc
grep -q ^systemd-resolve: /etc/passwd || echo systemd-resolve:x:991:991::/:/bin/false >>/etc/passwd
[ -s /etc/machine-id ] || echo 0123456789abcdef0123456789abcdef >/etc/machine-id
mkdir -p /etc/systemd/system
rm -rf /etc/systemd/resolved.conf.d
printf '[Resolve]\nFallbackDNS=\nLLMNR=no\nMulticastDNS=no\nDNSSEC=yes\nDNSOverTLS=yes\n' >/etc/systemd/resolved.conf
rm -f /etc/resolv.conf
echo 'hosts: dns' >/etc/nsswitch.conf
ln -s /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf

# The DNS server is behind the interface of the network.
ip link set lo up
ip netns add network
ip link add zt0 up type veth peer name eth0 netns network
ip addr add 10.1.0.2/24 dev zt0
ip -n network link set eth0 up
ip -n network addr add 10.1.0.1/24 dev eth0
ip netns exec network dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --pid-file= --local=/home.zt/ \
  --host-record=dns.home.zt,10.1.0.1 --host-record=nas.home.zt,10.1.0.9 --host-record=example.net,10.1.0.66

cat >bus.conf <<'END'
<busconfig><type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen><auth>EXTERNAL</auth>
<policy context="default"><allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>
END
dbus-daemon --config-file=bus.conf --fork --nopidfile
"$2" >resolved.log 2>&1 &
until resolvectl status >/dev/null 2>&1; do
  kill -0 $! || { cat resolved.log && false; }
  sleep 0.1
done

printf '#!/bin/sh\necho zt0\n' >bin/zerotier-cli
cat >bin/systemctl <<'END'
#!/bin/sh
[ "$1" != restart ] || sed -n 's/^ExecStart=//p' "/etc/systemd/system/$2" | sh -e
END
chmod +x bin/*
PATH=$PWD/bin:$PATH sh names

getent ahostsv4 nas | grep -q '^10\.1\.0\.9 ' || { echo 'a short name is not found' && false; }
! resolvectl query -4 example.net || { echo 'other names go to the server of the network' && false; }
