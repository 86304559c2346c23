package e2e_test

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// startAt starts a member with the default addresses, which procs.Member would override.
func startAt(t *testing.T, m *procs.Member, args ...string) *admin.Client {
	t.Helper()
	args = append([]string{"-data-dir", m.DataDir, "-http-listen", "off", "-tcp-listen", "off", "-peers-drain-at-stop", "0s"}, args...)
	procs.StartTest(t, procs.Command{Path: m.Binary, Args: args})
	c := admin.NewClient(m.Socket())
	t.Cleanup(func() { c.Close() })
	eventually(t, "a member that is ready", func() bool {
		s, err := c.Status(t.Context())
		return err == nil && s.Ready
	})
	return c
}

// TestEndpointsFollowTheMachine: a home server gets another address while rootd runs, and then loses it.
func TestEndpointsFollowTheMachine(t *testing.T) {
	t.Parallel()
	b, inside := isolated(t, nil, nil)
	if !inside {
		return
	}
	for _, command := range []string{
		"link add eth0 type veth peer name docker0", "link set eth0 up", "link set docker0 up",
		"addr add 198.51.100.5/24 dev eth0", "addr add 2001:db8:1::1/64 dev docker0 nodad",
		"addr add 2001:db8::9/64 dev eth0 nodad preferred_lft 0",
	} {
		run(t, "ip "+command)
	}
	m := procs.MemberTest(t, b.rootd())
	b.ctl(t, m, "init", "--name", "home")
	c := startAt(t, m)
	planetHas := func(want string) {
		t.Helper()
		eventually(t, "a planet with "+want, func() bool {
			var got []string
			for _, e := range readPlanet(t, m).Roots[0].Endpoints {
				got = append(got, e.String())
			}
			slices.Sort(got)
			return strings.Join(got, " ") == want
		})
	}
	planetHas("198.51.100.5:9993")
	b.ctl(t, m, "planet", "make", "--from", "current", "--add", "203.0.113.1:9993", "--out", b.dir+"/next")
	b.ctl(t, m, "planet", "publish", b.dir+"/next")

	run(t, "ip addr del 198.51.100.5/24 dev eth0")
	run(t, "ip addr add 198.51.100.77/24 dev eth0")
	planetHas("198.51.100.77:9993 203.0.113.1:9993")

	run(t, "ip addr del 198.51.100.77/24 dev eth0")
	run(t, "ip addr add 192.168.1.5/24 dev eth0")
	eventually(t, "a problem that names the lost address", func() bool {
		s, err := c.Status(t.Context())
		return err == nil && len(s.Problems) == 1 && strings.Contains(s.Problems[0], "198.51.100.77: this machine no longer has")
	})
}

// TestFloatingAddress: after a restart, a root contacts its clients from its endpoint, not from the first address of the interface.
func TestFloatingAddress(t *testing.T) {
	t.Parallel()
	b, inside := isolated(t, nil, nil)
	if !inside {
		return
	}
	for _, command := range []string{
		"addr add 198.51.100.2/32 dev lo", "route add local 203.0.113.1 dev lo src 198.51.100.2",
		"addr add 203.0.113.1/32 dev lo", "route del local 203.0.113.1 dev lo src 203.0.113.1", // the client sends from the other address
	} {
		run(t, "ip "+command)
	}
	floating := netip.MustParseAddrPort("203.0.113.1:9993")
	m := procs.MemberTest(t, b.rootd(), "-listen", "0.0.0.0:9993", "-endpoints", floating.String())
	startAndWait(t, m)
	d := devices(t, 1, readPlanet(t, m), floating)[0]
	d.hello(t)
	c := admin.NewClient(m.Socket())
	defer c.Close()
	eventually(t, "the client in the log, with its address", func() bool {
		p, err := c.Peer(t.Context(), d.id.Address)
		return err == nil && len(p.Paths) > 0 && p.Paths[0].Attached
	})
	if err := errors.Join(m.Stop(grace), d.conn.Close()); err != nil {
		t.Fatal(err)
	}
	client, err := net.ListenUDP("udp4", d.conn.LocalAddr().(*net.UDPAddr)) // not connected, so it receives from any address
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	startAndWait(t, m)
	if err := client.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, from, err := client.ReadFromUDPAddrPort(make([]byte, vl1.MTU)); err != nil || from != floating {
		t.Errorf("the client at %v is contacted from %v, %v; want %v", client.LocalAddr(), from, err, floating)
	}
}

// TestJoinThroughNAT: the first member has only a private address, as at most cloud providers. A machine outside joins with the commands
// of the manual, and both reach each other.
func TestJoinThroughNAT(t *testing.T) {
	t.Parallel()
	b, inside := isolated(t, []string{"nft"}, nil)
	if !inside {
		return
	}
	addHub(t, "10.92.0.254")
	run(t, "ip addr add 203.0.113.2/32 dev lo")
	run(t, "ip route add 203.0.113.1 dev br0 src 203.0.113.2")
	cloud, other := procs.MemberTest(t, b.rootd()), procs.MemberTest(t, b.rootd())
	ipOn(t, separate(t, cloud, 1), "route add default via 10.92.0.254")
	for _, command := range []string{
		"add table ip cloud",
		"add chain ip cloud private { type filter hook output priority raw ; }",
		"add rule ip cloud private ip daddr 10.92.0.1 ip saddr != 203.0.113.2 drop",
		"add chain ip cloud public { type nat hook output priority 0 ; }",
		"add rule ip cloud public ip daddr 203.0.113.1 dnat to 10.92.0.1",
	} {
		run(t, "nft "+command)
	}
	first := startAt(t, cloud, "-name", "cloud", "-endpoints", "203.0.113.1:9993")
	token, err := first.CreateToken(t.Context(), admin.TokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	b.ctl(t, other, "join", token.Text, "--name", "other", "--endpoint", "203.0.113.2:9993", "--yes", "--wait", "0")
	c := startAt(t, other)
	eventually(t, "the public address in the log, and no problems", func() bool {
		all, errMembers := c.Members(t.Context())
		s, errStatus := c.Status(t.Context())
		return errMembers == nil && errStatus == nil && all.Members[0].Address == "203.0.113.1:9995" && len(s.Problems) == 0
	})
}

// TestMemberMovesWhileItRuns: a member with guessed addresses gets another one. Its connections to the leader are from the old one.
func TestMemberMovesWhileItRuns(t *testing.T) {
	t.Parallel()
	b, inside := isolated(t, nil, nil)
	if !inside {
		return
	}
	addHub(t, "10.92.0.254")
	fixed, home := procs.MemberTest(t, b.rootd()), procs.MemberTest(t, b.rootd())
	separate(t, fixed, 1)
	c := startAt(t, fixed, "-name", "fixed")
	token, err := c.CreateToken(t.Context(), admin.TokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	b.ctl(t, home, "join", token.Text, "--name", "home", "--yes", "--wait", "0")
	startAt(t, home)

	run(t, "ip addr del 10.92.0.254/24 dev br0")
	run(t, "ip addr add 10.92.0.77/24 dev br0")
	moved := netip.MustParseAddrPort("10.92.0.77:9993")
	eventually(t, "the new addresses in the log and in the planet", func() bool {
		all, err := c.Members(t.Context())
		return err == nil && all.Members[1].Address == "10.92.0.77:9995" && slices.Equal(all.Members[1].Published, []netip.AddrPort{moved})
	})
}
