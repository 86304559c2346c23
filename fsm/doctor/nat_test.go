package doctor

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

func withPort(addr string) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr(addr), 9993) }

// machineAt returns a machine with one address in a /24.
func machineAt(addr string) (s surroundings) {
	a := netip.MustParseAddr(addr)
	s.machine.All, s.machine.Lasting, s.subnets = []netip.Addr{a}, []netip.Addr{a}, []netip.Prefix{netip.PrefixFrom(a, 24)}
	return s
}

// TestOwnEndpointIsSilent: the doctor runs on a member that does not have the address of its endpoint.
func TestOwnEndpointIsSilent(t *testing.T) {
	own := withPort("203.0.113.1")
	for _, c := range []struct {
		name, machine string
		refused       bool // the router answers with an ICMP error
		peers         admin.PeersStatus
		reach         admin.Reach
		seenAs        string // by another root
		want          string // severity, kind, and a part of the text or the fix
	}{
		{name: "clients are served", peers: admin.PeersStatus{Known: 2, Confirmed: 2}, want: "warning hairpin served now: 2"},
		{name: "the router refuses", refused: true, peers: admin.PeersStatus{Known: 2, Confirmed: 2}, want: "warning hairpin served now"},
		{name: "a new root", want: "warning hairpin No device has arrived"},
		{name: "the clients are gone", peers: admin.PeersStatus{Known: 2}, want: "problem endpoint forward UDP port 9993"},
		{name: "other members reach it", reach: admin.Reach{Asked: true, OK: true}},
		{name: "other members do not", reach: admin.Reach{Asked: true}, want: "problem endpoint nor from other servers"},
		{name: "the router has moved", seenAs: "203.0.113.77", want: `problem endpoint "203.0.113.77:9993"`},
		{name: "the machine has moved", machine: "203.0.113.78", want: `problem endpoint "203.0.113.78:9993"`},
	} {
		if c.machine == "" {
			c.machine = "192.168.1.5"
		}
		c.reach.Endpoint = own
		p := &paths{planet: &vl1.World{}, here: machineAt(c.machine), all: []*path{{at: own, err: errors.New("no answer")}}}
		p.here.rootd = &admin.Status{Endpoints: []netip.AddrPort{own}, Peers: c.peers}
		p.members = &admin.Members{Members: []admin.Member{{Endpoints: []netip.AddrPort{own}, Reach: []admin.Reach{c.reach}}}}
		if c.refused {
			p.all[0].err = syscall.ECONNREFUSED
		}
		if c.seenAs != "" {
			answer := probe.Answer{Local: withPort(c.machine), SeenAt: withPort(c.seenAs)}
			p.all = append(p.all, &path{at: withPort("198.51.100.1"), answer: answer})
		}
		found, want := p.judge(), strings.SplitN(c.want, " ", 3)
		if c.want == "" && len(found) == 0 {
			continue
		}
		sameKind := len(found) == 1 && string(found[0].Severity) == want[0] && found[0].Kind == want[1]
		if !sameKind || !strings.Contains(found[0].Text+found[0].Fix, want[2]) {
			t.Errorf("%s: found %+v, want %q", c.name, found, c.want)
		}
	}
}

func TestProxyInFrontOfRoot(t *testing.T) {
	for _, c := range []struct {
		name, local, root, seen string
		want                    bool
	}{
		{"no NAT", "198.51.100.2", "203.0.113.1", "198.51.100.2", false},
		{"a NAT here", "192.168.1.9", "203.0.113.1", "198.51.100.2", false},
		{"hairpin with the inner address", "192.168.1.9", "203.0.113.1", "192.168.1.1", false},
		{"hairpin with the outer address", "192.168.1.9", "203.0.113.1", "203.0.113.1", false},
		{"a NAT inside a company", "192.168.1.9", "10.0.0.1", "10.2.0.1", false},
		{"Docker", "198.51.100.2", "203.0.113.1", "172.17.0.1", true},
		{"Docker, and a NAT here", "192.168.1.9", "203.0.113.1", "172.17.0.1", true},
		{"Docker in the LAN", "192.168.1.9", "192.168.1.5", "172.17.0.1", true},
		{"a proxy on the root's machine", "192.168.1.9", "203.0.113.1", "127.0.0.1", true},
		{"a proxy on another machine", "198.51.100.2", "203.0.113.1", "203.0.113.1", true},
	} {
		p := &paths{here: machineAt(c.local)}
		p.here.subnets = append(p.here.subnets, netip.MustParsePrefix("172.17.0.1/16")) // Docker runs here, too
		found := p.judgeProxies([]*path{{at: withPort(c.root), answer: probe.Answer{Local: withPort(c.local), SeenAt: withPort(c.seen)}}})
		if (len(found) > 0) != c.want {
			t.Errorf("%s: found %+v, want a finding: %v", c.name, found, c.want)
		}
	}
}

// clientsAt is a member with a client at each address.
type clientsAt struct {
	Member
	addrs []string
}

func (c clientsAt) Peers(_ context.Context, _ admin.PeerFilter, yield func(*admin.Peer) error) error {
	for _, a := range c.addrs {
		if err := yield(&admin.Peer{Paths: []admin.Path{{Endpoint: withPort(a), Live: true, Confirmed: true, Attached: true}}}); err != nil {
			return err
		}
	}
	return nil
}

func TestSourcesOfClients(t *testing.T) {
	for _, c := range []struct {
		endpoint, clients string
		want              bool
	}{
		{"203.0.113.1", "172.17.0.1 172.17.0.1 2001:db8::9", true},
		{"203.0.113.1", "172.17.0.1 2001:db8::9", false},
		{"203.0.113.1", "192.168.1.1 192.168.1.1 198.51.100.2", false},
		{"203.0.113.1", "198.51.100.2 198.51.100.2", false},
		{"10.0.0.1", "10.2.0.1 10.2.0.1", false},
	} {
		m := clientsAt{addrs: strings.Fields(c.clients)}
		status := &admin.Status{Endpoints: []netip.AddrPort{withPort(c.endpoint)}, Peers: admin.PeersStatus{Confirmed: len(m.addrs)}}
		if found := examineSources(t.Context(), m, status); (len(found) > 0) != c.want {
			t.Errorf("clients of %s at %s: found %+v, want a finding: %v", c.endpoint, c.clients, found, c.want)
		}
	}
}
