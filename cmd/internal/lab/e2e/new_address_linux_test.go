package e2e_test

import (
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

// homeServer is the only server, behind a router without hairpin NAT. A public DNS server has its name.
type homeServer struct {
	*office
	server, dns *container
	dnsIP       string
}

const homeName, oldIP = "zt.example.com", "81.0.0.50"

// setName makes the name of the server lead to an address.
func (h *homeServer) setName(ip string) {
	h.dns.must("echo %s %s >/run/names; [ ! -e /run/dnsmasq.pid ] || kill -HUP $(cat /run/dnsmasq.pid)", ip, homeName)
}

// dialIn gives the router another public address, and ends its mappings.
func (h *homeServer) dialIn(ip string) {
	h.router.must("ip addr flush dev eth0; ip addr add %s/24 dev eth0; ip route replace default dev eth0; conntrack -F", ip)
}

func (h *homeServer) useDNS(c *container) {
	c.must("rm -f /etc/resolv.conf; echo nameserver %s >/etc/resolv.conf", h.dnsIP)
}

// addComputer invites a device behind a NAT of its own, which has a real cron.
func (h *homeServer) addComputer(name, ip string, lan, version int) (c *container, printed string) {
	c = h.addDevice(name, h.addRouter(lan), ip, version)
	h.useDNS(c)
	c.must(`umount /usr/bin/crontab; mount -t tmpfs tmpfs /var/spool; mkdir -p /var/spool/cron/crontabs
		rm -rf /etc/crontab /etc/cron.d /etc/pam.d/cron
		for kind in auth account session; do echo $kind required pam_permit.so; done >/etc/pam.d/cron; cron`)
	printed = h.invite(c, "")
	if !strings.Contains(printed, "A job of cron finds the server by the name "+homeName) {
		h.Fatalf("the command does not name the job:\n%s", printed)
	}
	return c, printed
}

// newHomeServer returns nil outside the namespaces of the test.
func newHomeServer(t *testing.T) *homeServer {
	clients := testenv.ZeroTier(t)
	b, inside := isolatedAsRoot(t, []string{"nft", "conntrack", "dnsmasq", "cron", "openssl"}, nil)
	if !inside {
		return nil
	}
	addHub(t)
	h := &homeServer{office: &office{T: t, programs: b, clients: [2]string{clients.One, clients.Other}}}
	h.dns, h.dnsIP = h.addServer(0)
	h.setName(oldIP)
	h.dns.must("dnsmasq --conf-file=/dev/null --user=root --pid-file=/run/dnsmasq.pid --no-resolv --no-hosts --addn-hosts=/run/names --local=/com/")
	h.router = h.addRouter(7)
	h.dialIn(oldIP)
	h.router.must(`nft 'flush chain ip home lan; table ip home { chain forwarded { type nat hook prerouting priority -100
		iifname != "eth0" return; fib daddr type != local return
		tcp dport 443 counter dnat to 192.168.7.2; udp dport 9993 dnat to 192.168.7.2; }; }'`)
	h.server = h.addMachine(h.router, "192.168.7.2", 0)
	h.useDNS(h.server)
	h.members, h.planet = []*container{h.server}, t.TempDir()+"/planet"
	h.server.must("%s init --endpoint %s:9993; cp %s/planet %s", h.rootctl(), oldIP, memberDir, h.planet)
	h.start()
	h.printLogOnFailure(h.server)
	h.ctl("portal set " + homeName + " --no-acme || true") // it cannot fetch its own pages
	h.network = regexp.MustCompile(`[0-9a-f]{16}`).FindString(h.ctl("network create home"))
	return h
}

func (h *homeServer) start() {
	h.server.must("setsid %s -data-dir %s -endpoints %s:9993 >>/run/rootd.log 2>&1 & echo $! >/run/rootd.pid", h.programs.rootd(), memberDir, oldIP)
	h.server.until("%s status", h.rootctl())
}

// TestWrongRecordKeepsTheAddress: the name leads to another machine, which the server cannot test without hairpin NAT.
func TestWrongRecordKeepsTheAddress(t *testing.T) {
	t.Parallel()
	h := newHomeServer(t)
	if h == nil {
		return
	}
	const wrongIP = "81.0.0.66"
	laptop, _ := h.addComputer("laptop", "192.168.1.10", 1, 0)
	h.server.until("grep -F %s %s/addresses.json", homeName, memberDir)
	h.setName(wrongIP)
	h.server.until("grep 'name of the portal leads' /run/rootd.log")
	if planet := h.ctl("planet inspect current"); strings.Contains(planet, wrongIP) || !strings.Contains(planet, oldIP) {
		t.Fatalf("while a device uses the old address, the planet is\n%s", planet)
	}

	// Without a device, the server cannot distinguish a wrong record from a move.
	h.killClient(laptop)
	h.server.until("%s planet inspect current | grep -F %s:9993", h.rootctl(), wrongIP)
	h.stopMember(h.server, "TERM")
	h.start()
	laptop.must("zerotier-one -U -d %s >/dev/null 2>&1", laptop.home)
	laptop.until("ping -c 1 -W 1 %s", regexp.MustCompile(`\d+(\.\d+){3}`).FindString(h.ctl("network service list home")))
	if planet := h.ctl("planet inspect current"); !strings.Contains(planet, oldIP) || !strings.Contains(planet, wrongIP) {
		t.Errorf("after a restart, the planet is\n%s", planet)
	}
}

// TestOnlyServerGetsANewAddress: devices with the job come back, also one that was off, but none takes a planet from another server.
func TestOnlyServerGetsANewAddress(t *testing.T) {
	t.Parallel()
	h := newHomeServer(t)
	if h == nil {
		return
	}
	const newIP = "81.0.0.60"
	laptop, printed := h.addComputer("laptop", "192.168.1.10", 1, 0)
	nas, _ := h.addComputer("nas", "192.168.3.10", 3, 1)
	desk, _ := h.addComputer("desk", "192.168.5.10", 5, 0)
	misled, _ := h.addComputer("misled", "192.168.9.10", 9, 1)

	defer func() {
		for _, c := range []*container{laptop, nas, desk} {
			if t.Failed() {
				t.Log(c.try("cat /run/name; ls -l /run/zerotier-planet* %s; %s listpeers; sh -x /etc/zerotier-planet/*", c.home, c.cli()))
			}
		}
	}()

	// A calm day: cron runs each job twice, and none connects to the server.
	const connections = "nft list chain ip home forwarded | grep -o 'packets [0-9]*'"
	before := h.router.must(connections)
	laptop.must("(crontab -l; echo '* * * * * echo >>/run/minutes') | crontab -")
	laptop.until("[ $(wc -l </run/minutes) -ge 2 ]")
	if after := h.router.must(connections); after != before {
		t.Errorf("connections to the server on a calm day: %s, then %s", before, after)
	}

	// For one device, the name leads to a server without the key, which has a planet with a later date.
	forger, forgerIP := h.addServer(0)
	path := regexp.MustCompile(`path='(\S+)'`).FindStringSubmatch(misled.must("cat /etc/zerotier-planet/*"))[1]
	forger.must(`mkdir -p /run/www$(dirname %s); cd /run/www; cp %s .%[1]s; printf '\177' | dd of=.%[1]s bs=1 seek=10 conv=notrunc
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=%[3]s -keyout /run/key -out /run/cert
		setsid openssl s_server -accept 443 -key /run/key -cert /run/cert -WWW -state >/run/log 2>&1 </dev/null &`, path, h.planet, homeName)
	misled.must("rm /etc/hosts; echo %s %s >/etc/hosts", forgerIP, homeName)

	h.killClient(desk)
	h.dialIn(newIP)
	h.setName(newIP)
	moved := time.Now()
	h.server.until("%s planet inspect current | grep -F %s:9993", h.rootctl(), newIP)
	t.Logf("figure: the planet has the new address after %s", time.Since(moved).Round(time.Second))
	desk.must("zerotier-one -U -d %s >/dev/null 2>&1", desk.home)
	service := regexp.MustCompile(`\d+(\.\d+){3}`).FindString(h.ctl("network service list home"))
	for _, c := range []*container{laptop, nas, desk} {
		c.until("ping -c 1 -W 1 %s && %s listpeers | grep -F %s/9993", service, c.cli(), newIP)
	}
	desk.until("ping -c 1 -W 1 %s", h.addressOf(laptop))
	took := time.Since(moved).Round(time.Second)
	t.Logf("figure: all devices are back after %s", took)
	if took > 3*time.Minute {
		t.Errorf("the devices are back only after %s", took)
	}
	forger.until("grep -q SSL_accept /run/log")
	misled.must("cmp %s/planet %s", misled.home, h.planet)

	h.stopMember(h.server, "TERM") // its configuration still has the old address
	h.start()
	if shown := h.ctl("network invite home") + h.ctl("status || true"); strings.Contains(shown, oldIP) || !strings.Contains(shown, newIP) {
		t.Errorf("after a restart, the server does not name only its new address:\n%s", shown)
	}
	laptop.must("%s", regexp.MustCompile(`undoes it all:\s+(.*)`).FindStringSubmatch(printed)[1])
	laptop.must("! crontab -l | grep zerotier && [ ! -e /etc/zerotier-planet ]")
}

// TestJobUnit: a real systemd runs the job of the install command, until its undo.
func TestJobUnit(t *testing.T) {
	if os.Geteuid() != 0 || testing.Short() {
		t.Skip("boots a machine, which needs root")
	}
	testenv.Program(t, "/lib/systemd/systemd")
	t.Parallel()
	const fakeClient = `
		printf '[Service]\nExecStart=sleep infinity\n[Install]\nWantedBy=multi-user.target\n' >/etc/systemd/system/zerotier-one.service
		systemctl daemon-reload; systemctl start zerotier-one; mkdir -p /var/lib/zerotier-one /dev/net; [ -e /dev/net/tun ] || touch /dev/net/tun
		printf '#!/bin/sh\nprintf "ok\\\\n200"\n' >/usr/local/sbin/curl
		cat >/usr/local/sbin/zerotier-cli <<-'END'
			#!/bin/sh
			echo "$1" >>/run/calls
			echo '200 info 1234567890 1.16.2 ONLINE'
			echo '200 listpeers 0000000001 203.0.113.1/9993;10;10 2 1.16.2 PLANET'
			[ "$1" != leave ] || touch /run/left
			[ -e /run/left ] || echo '200 listnetworks 0000000001000001 home 00:00:00:00:00:00 OK PRIVATE zt0 -'
		END
		chmod +x /usr/local/sbin/curl /usr/local/sbin/zerotier-cli`
	root := vl1.Root{Identity: vl1.Identity{Address: 1}, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("203.0.113.1:9993")}}
	v := &install.Invitation{
		World: &vl1.World{Type: vl1.WorldPlanet, Roots: []vl1.Root{root}}, Network: 0x1000001, Controllers: []vl1.Address{1}, NoAddresses: true,
		Links: []install.Link{{URL: "https://localhost/i/code"}}, Job: &install.Job{Name: "localhost", Port: 443, Path: "/planet", Pin: "x"},
	}
	s := boot(t, t.TempDir())
	s.run(t, "sh", "-ec", fakeClient)
	printed, err := s.command("sh", "-c", "PATH=/usr/local/sbin:$PATH\n"+v.Shell()).CombinedOutput()
	if err != nil || !strings.Contains(string(printed), "A job of systemd") {
		t.Fatalf("%v\n%s", err, printed)
	}
	s.run(t, "rm", "/run/calls")
	eventually(t, "the job has run twice", func() bool {
		calls, _ := os.ReadFile(s.path("/run/calls"))
		return strings.HasPrefix(string(calls), "listpeers\nlistpeers\n")
	})
	undo := regexp.MustCompile(`undoes it all:\s+(.*)`).FindSubmatch(printed)[1]
	s.run(t, "sh", "-c", "PATH=/usr/local/sbin:$PATH; "+strings.ReplaceAll(string(undo), "sudo ", ""))
	s.run(t, "sh", "-ec", "! systemctl list-timers --all | grep zerotier && ! ls /etc/systemd/system/*/* /etc/systemd/system /etc | grep zerotier-planet")
}
