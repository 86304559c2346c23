package e2e_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/vl1"
)

// gatewayMachine runs the line of a gateway under a real systemd, beside Docker's engine and ufw. See testdata/gateway_machine.sh.
type gatewayMachine struct {
	*testing.T
	server
	hidden string // the firewall programs that it lacks
	undo   string
}

const (
	gatewayNetwork = 0xa7971e720d000001
	gatewayProgram = "sh /etc/zerotier-gateway/a7971e720d000001"
	gatewayUnit    = "zerotier-gateway-a7971e720d000001"
)

// What scans find.
var (
	gatewayAsDevice = []string{"device reaches own-in-network as 10.20.0.2", "device reaches own-in-network6 as fd20::2"}
	// Without a gateway, Linux answers for all its addresses on each interface.
	gatewayAsHost = []string{
		"device reaches own-in-lan as 10.20.0.2", "device reaches own-in-lan6 as fd20::2", "device reaches own-at-cameras as 10.20.0.2",
	}
	throughGateway = []string{"device reaches lan as 192.168.7.11", "device reaches lan6 as 2001:db8:7::11"}
	throughExit    = []string{"device reaches beyond-internet as 192.168.7.11", "device reaches beyond-internet6 as 2001:db8:7::11"}
	throughDocker  = []string{
		"container reaches lan as 192.168.7.11", "container reaches camera as 192.168.50.1",
		"container reaches beyond-internet as 192.168.7.11", "container reaches beyond-private as 192.168.7.11",
		"container reaches beyond-link-local as 192.168.7.11", "device reaches published-in-network as 10.20.0.2",
	}
	throughDockerAlone = []string{"container reaches device as 10.20.0.1", "device reaches published-in-lan as 10.20.0.2"}
)

// bootGatewayMachine boots a machine. If it has run before, it keeps its configuration, and the caller starts its services.
func bootGatewayMachine(t *testing.T, hidden string, before *gatewayMachine) *gatewayMachine {
	t.Helper()
	if os.Geteuid() != 0 || testing.Short() {
		t.Skip("boots a machine, which needs root")
	}
	for _, program := range []string{"/lib/systemd/systemd", "dockerd", "containerd", "crun", "ufw", "busybox", "iptables", "nft", "curl"} {
		testenv.Program(t, program)
	}
	files := t.TempDir()
	run(t, "cp testdata/gateway_machine.sh "+files)
	for _, unit := range []string{"docker.service", "docker.socket", "containerd.service", "ufw.service"} {
		run(t, "cp "+filepath.Join("/lib/systemd/system", unit)+" "+files)
	}
	m := &gatewayMachine{T: t, server: boot(t, files), hidden: hidden}
	m.sh("sh /release/gateway_machine.sh prepare >/run/rootd.log 2>&1; for name in %s; do rm $(command -v $name); done", hidden)
	if before != nil {
		m.undo = before.undo
		for _, dir := range []string{"/etc/zerotier-gateway", "/etc/systemd/system", "/etc/ufw"} {
			run(t, "cp -a "+before.path(dir)+" "+m.path(filepath.Dir(dir)))
		}
		before.sh("systemctl stop docker.socket docker containerd " + gatewayUnit)
	}
	m.sh("systemctl daemon-reload")
	return m
}

func (m *gatewayMachine) sh(format string, args ...any) string {
	m.Helper()
	return m.run(m.T, "env", "-i", "PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/usr/local/bin", "sh", "-ec", fmt.Sprintf(format, args...))
}

func (m *gatewayMachine) startContainer() { m.sh("sh /release/gateway_machine.sh start_container") }

// line writes the script of an invitation to some ranges, and returns the command that runs it.
func (m *gatewayMachine) line(v install.Invitation, ranges ...string) string {
	m.Helper()
	v.Planet, v.Network, v.ForeignRoots = install.Planet{World: &vl1.World{}}, gatewayNetwork, []vl1.Address{0x778cde7190}
	v.Links = []install.Link{{URL: "https://stub/i/code"}}
	for _, text := range ranges {
		v.GatewayTo, v.Hops = append(v.GatewayTo, netip.MustParsePrefix(text)), append(v.Hops, hopOfRange(text))
	}
	if err := os.WriteFile(m.path("/run/line"), []byte(v.Shell()), 0o600); err != nil {
		m.Fatal(err)
	}
	return "sh /run/line"
}

func (m *gatewayMachine) invite(v install.Invitation, ranges ...string) {
	m.Helper()
	m.undo = regexp.MustCompile(`(?m)^  .* leave .*`).FindString(m.sh("%s", m.line(v, ranges...)))
	m.sh("systemctl is-active " + gatewayUnit)
}

// finds scans until exactly these connections succeed. On a busy machine a scan can miss one, but it never finds one too many.
func (m *gatewayMachine) finds(when string, lists ...[]string) {
	m.Helper()
	want := slices.Sorted(slices.Values(slices.Concat(lists...)))
	var found []string
	testenv.Waiter{Limit: time.Minute}.Poll(func() bool {
		found = strings.FieldsFunc(m.sh("sh /release/gateway_machine.sh scan"), func(r rune) bool { return r == '\n' })
		slices.Sort(found)
		isTooOpen := slices.ContainsFunc(found, func(line string) bool { return !slices.Contains(want, line) })
		return isTooOpen || slices.Equal(found, want)
	})
	if !slices.Equal(found, want) {
		m.Fatalf("%s (-want +found):\n%s\n%s", when, cmp.Diff(want, found), m.sh("nft list ruleset || iptables-save"))
	}
}

func (m *gatewayMachine) isClean() {
	m.Helper()
	const rules = "{ nft list ruleset; iptables-save; ip6tables-save; ip addr show lo; ip -6 neigh show proxy; } 2>/dev/null"
	const files = "ls -d /etc/zerotier-gateway /run/zerotier-gateway* /etc/systemd/system/zerotier-gateway* 2>/dev/null"
	if left := m.sh("set +e; %s | grep -E 'zt_|inet 24|proxy'; %s; true", rules, files); left != "" {
		m.Errorf("the undo has left:\n%s", left)
	}
}

var gatewayLANs = []string{officeLAN, "2001:db8:7::/64"}

// TestGatewayBesideDockerAndUFW scans from a device, two LANs and a container: after the line, after reboots, and after the undo.
func TestGatewayBesideDockerAndUFW(t *testing.T) {
	for name, hidden := range map[string]string{"nftables": "", "iptables": "nft"} {
		t.Run(name, func(t *testing.T) {
			m := bootGatewayMachine(t, hidden, nil)
			m.sh("ufw allow 80/tcp; ufw --force enable; systemctl enable --now ufw docker")
			m.startContainer()
			m.finds("before the line", gatewayAsDevice, gatewayAsHost, throughDocker, throughDockerAlone)
			m.invite(install.Invitation{}, gatewayLANs...)
			m.finds("after the line", gatewayAsDevice, throughGateway, throughDocker)
			m.sh("ufw route deny to 2001:db8:7::50; ufw reload; systemctl restart docker; docker rm --force web")
			m.startContainer()
			m.finds("with a rule of ufw", gatewayAsDevice, throughGateway[:1], throughDocker)
			m.sh("ufw route delete deny to 2001:db8:7::50")

			m = bootGatewayMachine(t, hidden, m)
			m.sh("systemctl start multi-user.target; systemctl start " + gatewayUnit + "; iptables -S FORWARD | grep 'FORWARD DROP'")
			m.startContainer()
			m.finds("after a reboot", gatewayAsDevice, throughGateway, throughDocker)
			m.sh("%s", m.undo)
			m.finds("after the undo", gatewayAsDevice, gatewayAsHost, throughDocker, throughDockerAlone)
			m.isClean()

			m.sh("ufw disable")
			m.invite(install.Invitation{}, slices.Concat(gatewayLANs, []string{"172.16.0.0/12", "0.0.0.0/0", "::/0"})...)
			m = bootGatewayMachine(t, hidden, m)
			m.sh("systemctl start " + gatewayUnit + "; systemctl start docker; iptables -S FORWARD | grep 'FORWARD ACCEPT'")
			m.startContainer()
			m.sh("systemctl reload " + gatewayUnit) // with Docker's routes, as it would be after some seconds
			m.finds("when Docker starts last, without ufw", gatewayAsDevice, throughGateway, throughExit, throughDocker)
			if said := m.sh("%s", m.undo); !strings.Contains(said, "IPv4 forwarding stays on") {
				t.Errorf("the undo says:\n%s", said)
			}
			m.finds("after the undo, when Docker has started last", gatewayAsDevice, gatewayAsHost, throughDocker, throughDockerAlone)
		})
	}
}

// TestGatewayDirections has a machine without another firewall, with each kind of invitation.
func TestGatewayDirections(t *testing.T) {
	for name, hidden := range map[string]string{"nftables": "iptables ip6tables", "iptables": "nft"} {
		t.Run(name, func(t *testing.T) {
			m := bootGatewayMachine(t, hidden, nil)
			m.sh("touch /run/refuse; %s && exit 1; rm /run/refuse", m.line(install.Invitation{}, gatewayLANs...))
			m.isClean()
			m.invite(install.Invitation{}, "0.0.0.0/0", "::/0")
			m.finds("an exit node", gatewayAsDevice, throughExit)
			m.sh(`grep 'subnets=[^ ]*192.168.7.11/24' /run/posted`)
			m.answersForHops("0.0.0.0/0", "::/0")

			m.invite(install.Invitation{SiteToSite: true}, gatewayLANs...)
			masqueraded := []string{"lan reaches device as 10.20.0.1", "lan reaches device6 as fd20::1"}
			m.finds("site-to-site", gatewayAsDevice, throughExit, throughGateway, masqueraded)
			m.invite(install.Invitation{SiteToSite: true, NoMasquerade: true}, gatewayLANs...)
			routed := []string{
				"device reaches lan as 10.20.0.2", "device reaches lan6 as fd20::2",
				"lan reaches device as 192.168.7.50", "lan reaches device6 as 2001:db8:7::50",
			}
			m.finds("site-to-site without masquerading", gatewayAsDevice, throughExit, routed)
			m.sh("touch /run/refuse; %s && exit 1; rm /run/refuse", m.line(install.Invitation{}, officeLAN, "192.168.50.0/24"))
			m.finds("after a refused line", gatewayAsDevice, throughExit, routed)

			m.invite(install.Invitation{}, slices.Concat(gatewayLANs, []string{"192.168.7.11/32"})...)
			m.sh("nft flush ruleset || iptables -t mangle -F; until %s check; do sleep 1; done", gatewayProgram)
			m.sh("systemctl reload " + gatewayUnit) // it waits until the watcher has restored all rules
			m.finds("one direction again, with its own address", gatewayAsDevice, throughExit, throughGateway, gatewayAsHost[:1])

			m.sh("%s", m.undo)
			m.isClean()
			m.sh("cd /proc/sys/net; ! grep -v 0 ipv4/ip_forward ipv6/conf/all/forwarding ipv6/conf/all/proxy_ndp")
			m.sh("grep 1 /proc/sys/net/ipv6/conf/lan0/accept_ra")
		})
	}
}

// hopOfRange returns a next hop as the cluster would give it.
func hopOfRange(text string) netip.Addr {
	target := netip.MustParsePrefix(text)
	if target.Addr().Is6() {
		return nexthop.Of(gatewayNetwork, target)
	}
	return netip.AddrFrom4([4]byte{10, 20, 0, byte(200 + target.Bits())})
}

// answersForHops checks that the gateway answers the unicast probes with which a device confirms its next hops.
func (m *gatewayMachine) answersForHops(ranges ...string) {
	m.Helper()
	for _, text := range ranges {
		m.sh(`until ip -n device neigh show %s | grep REACHABLE; do
				ip -n device neigh replace %[1]s dev eth0 lladdr $(cat /sys/class/net/zt0/address) nud probe; sleep 0.5
			done`, hopOfRange(text))
	}
}
