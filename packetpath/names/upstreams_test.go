package names

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// public returns a resolver that answers each question with a TXT record that has its name, unless the question begins with "no".
func public(t *testing.T, name string) string {
	t.Helper()
	return resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
		r, asked := new(dns.Msg).SetReply(q), q.Question[0].Name
		if strings.HasPrefix(asked, "no") {
			r.Rcode = dns.RcodeNameError
		} else {
			r.Answer = []dns.RR{&dns.TXT{Hdr: dns.RR_Header{Name: asked, Rrtype: dns.TypeTXT, Class: dns.ClassINET}, Txt: []string{name}}}
		}
		_ = w.WriteMsg(r)
	})
}

// splitCluster returns a cluster whose network has the domain example.com, and devices with the names.
func splitCluster(t *testing.T, n network.Network, devices ...string) (*cluster, *zone) {
	t.Helper()
	c := newCluster(t)
	c.names.timeout = time.Minute
	c.apply(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(network.SplitDNSLevel)})
	n.ID, n.Name, n.DNSDomain = home, "home", "example.com"
	c.lan(n, devices...)
	set := network.NetworkSuffixResolvers | network.NetworkSharedDomain | network.NetworkGatewayRoutes
	set |= network.NetworkSystemResolvers | network.NetworkPublic
	if n.Policy != "" {
		set, n.PolicyLevel = set|network.NetworkRules|network.NetworkPolicy|network.NetworkPolicyLevel, network.ClosedPolicyLevel
		n.Rules = vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})
	}
	c.apply(&fsm.Network{Op: network.NetworkSet, Set: set, To: n})
	return c, c.names.open(home)
}

type answerCase struct {
	name string
	kind uint16
	want string
}

func (c *cluster) expectAnswers(z *zone, cases []answerCase) {
	c.Helper()
	for _, q := range cases {
		if got := text(c.from(z, q.name, q.kind, false)); got != q.want {
			c.Errorf("%s %s: %s, want %s", q.name, dns.TypeToString[q.kind], got, q.want)
		}
	}
}

func TestSharedDomain(t *testing.T) {
	const theirs = `TXT "public"`
	c, z := splitCluster(t, network.Network{
		SharedDomain: true, Resolvers: []string{public(t, "public")},
		Records: []string{"@ A 10.1.0.1", "v4 A 10.1.0.9", "note TXT ours", "shop CNAME www", "_dmarc.mail TXT ours"},
	}, "laptop", "printer.office")
	c.expectAnswers(z, []answerCase{
		{"laptop.example.com.", dns.TypeA, "A 10.1.0.1"},
		{"laptop.example.com.", dns.TypeMX, "NODATA"},
		{"v4.example.com.", dns.TypeAAAA, "NODATA"},
		{"WWW.example.com.", dns.TypeA, theirs},
		{"nobody.example.com.", dns.TypeA, "NXDOMAIN"},
		{"shop.example.com.", dns.TypeA, "CNAME www.example.com., " + theirs},
		{"mail.example.com.", dns.TypeA, theirs},
		{"office.example.com.", dns.TypeA, theirs},
		{"note.example.com.", dns.TypeTXT, `TXT "ours"`},
		{"note.example.com.", dns.TypeA, "NODATA"}, // NXDOMAIN would hide our record
		{"_acme-challenge.laptop.example.com.", dns.TypeTXT, theirs},
		{"example.com.", dns.TypeA, "A 10.1.0.1"},
		{"example.com.", dns.TypeAAAA, "NODATA"},
		{"example.com.", dns.TypeMX, theirs},
		{"example.com.", dns.TypeSOA, theirs},
		{"9.9.1.10.in-addr.arpa.", dns.TypePTR, "NXDOMAIN"},
		{"laptop.other.zt.", dns.TypeA, "REFUSED"},
	})
}

// TestSharedDomainHidesNames: a name that the policy hides gets the same answer as one that does not exist.
func TestSharedDomainHidesNames(t *testing.T) {
	c, z := splitCluster(t, network.Network{
		SharedDomain: true, Resolvers: []string{public(t, "public")}, Policy: "nas reaches laptop", Records: []string{"files CNAME nas"},
	}, "laptop", "nas")
	for _, name := range []string{"nas.example.com.", "files.example.com."} {
		r := c.from(z, name, dns.TypeA, false)
		if text(r) != `TXT "public"` || r.Answer[0].Header().Name != name {
			t.Errorf("%s: %v", name, r.Answer)
		}
	}
}

func TestSuffixResolvers(t *testing.T) {
	corp, lab := public(t, "corp"), public(t, "lab")
	suffixes := []network.SuffixResolver{
		{Suffix: "corp.test", Address: corp},
		{Suffix: "lab.corp.test", Address: lab},
		{Suffix: "com", Address: corp},
		{Suffix: "ad.example.com", Address: lab},
		{Suffix: "7.168.192.in-addr.arpa", Address: lab},
		{Suffix: "other.zt", Address: lab},
	}
	c, z := splitCluster(t, network.Network{SuffixResolvers: suffixes}, "laptop", "pc.ad")
	c.expectAnswers(z, []answerCase{
		{"corp.test.", dns.TypeA, `TXT "corp"`},
		{"a.LAB.corp.test.", dns.TypeA, `TXT "lab"`},
		{"mycorp.test.", dns.TypeA, "REFUSED"},
		{"www.example.com.", dns.TypeA, "NXDOMAIN"}, // a suffix above the domain does not share it
		{"dc.ad.example.com.", dns.TypeA, `TXT "lab"`},
		{"pc.ad.example.com.", dns.TypeA, "A 10.1.0.2"},
		{"1.7.168.192.in-addr.arpa.", dns.TypePTR, `TXT "lab"`},
		{"1.8.168.192.in-addr.arpa.", dns.TypePTR, "NXDOMAIN"},
		{"pc.other.zt.", dns.TypeA, `TXT "lab"`},
	})
}

// routed reaches one resolver in place of each address.
type routed struct {
	directResolvers
	to string
}

func (r routed) DialResolver(ctx context.Context, _ vl2.NetworkID, protocol string, _ netip.AddrPort) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, protocol, r.to)
}

// TestLoopsEndAtOnce: the resolver sends the domain back. A loop that is not recognized would wait for a minute, and fail.
func TestLoopsEndAtOnce(t *testing.T) {
	for _, tc := range []struct {
		name, resolver, returnsFrom string
		keepsMark                   bool
	}{
		{"device", "10.1.0.2:53", "10.1.0.2", false},
		{"device, from its other address", "10.1.0.2:53", "fd00:1::2", false},
		{"behind a gateway that masquerades", "192.168.7.53:53", "10.1.0.2", false},
		{"by way of a second resolver", "192.168.7.53:53", "10.1.0.3", true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, z := splitCluster(t, network.Network{
				SharedDomain: true, Resolvers: []string{tc.resolver},
				GatewayRoutes: []network.GatewayRoute{{Target: netip.MustParsePrefix("192.168.7.0/24"), Through: []vl1.Address{2}}},
			}, "laptop", "pi", "other")
			var asked atomic.Int32
			isSet := make(chan struct{}) // the resolver calls back, and the race detector sees no order in a socket
			c.names.SetResolvers(routed{to: resolver(t, func(w dns.ResponseWriter, q *dns.Msg) {
				<-isSet
				if q.Question[0].Name == "www.example.com." {
					outside(w, q)
					return
				}
				asked.Add(1)
				back := q.Copy()
				back.Id++
				if !tc.keepsMark {
					back.Extra = nil
				}
				r := c.answer(z, back, tc.returnsFrom, false)
				r.Id = q.Id
				_ = w.WriteMsg(r)
			})})
			close(isSet)
			c.expectAnswers(z, []answerCase{{"unknown.example.com.", dns.TypeA, "NXDOMAIN"}, {"example.org.", dns.TypeA, "REFUSED"}})
			if n := asked.Load(); n > 2*minAttempts {
				t.Errorf("the resolver got %d queries", n)
			}
			if got := text(c.answer(z, new(dns.Msg).SetQuestion("www.example.com.", dns.TypeA), tc.returnsFrom, false)); got != "A 192.0.2.1" {
				t.Errorf("a program on that machine asks: %s", got)
			}
		})
	}
}

func TestPortalIsFound(t *testing.T) {
	const system = "A 192.0.2.7"
	for _, tc := range []struct {
		name, portal string
		n            network.Network
		want         string
	}{
		{"a device has its name", "zt.example.com", network.Network{}, system},
		{"it is the domain", "example.com", network.Network{}, system},
		{"outside, without a resolver", "zt.example.org", network.Network{}, system},
		{"wildcard", "portal.example.com", network.Network{Records: []string{"* A 10.1.0.9"}}, system},
		{"record", "zt.example.com", network.Network{Records: []string{"zt A 10.1.0.9"}}, "A 10.1.0.9"},
		{"resolver", "zt.example.com", network.Network{Resolvers: []string{resolver(t, outside)}}, "A 192.0.2.1"},
		{"the resolver lacks it", "nobody.example.com", network.Network{Resolvers: []string{resolver(t, outside)}}, system},
	} {
		c, z := splitCluster(t, tc.n, "laptop", "zt")
		c.names.SetPortal(func() string { return tc.portal })
		c.names.portal.lookUp = func(context.Context, string, string) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr("127.0.1.1"), netip.MustParseAddr("::ffff:192.0.2.7")}, nil
		}
		if got := text(c.from(z, tc.portal+".", dns.TypeA, false)); got != tc.want {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
		if got := text(c.from(z, tc.portal+".", dns.TypeHTTPS, false)); got == "NXDOMAIN" {
			t.Errorf("%s: the name does not exist for another type", tc.name)
		}
	}
}

// TestPortalWithoutPublicDNS: the members serve the portal, so their endpoints are the last resort.
func TestPortalWithoutPublicDNS(t *testing.T) {
	c, z := splitCluster(t, network.Network{}, "laptop", "zt")
	endpoints := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.9:9993"), netip.MustParseAddrPort("192.0.2.9:443")}
	c.apply(&fsm.MemberUp{ID: 1, Name: "a", Endpoints: endpoints})
	c.names.SetPortal(func() string { return "zt.example.com" })
	c.names.portal.lookUp = func(context.Context, string, string) ([]netip.Addr, error) { return nil, errors.New("no answer") }
	c.expectAnswers(z, []answerCase{
		{"zt.example.com.", dns.TypeA, "A 192.0.2.9"},
		{"zt.example.com.", dns.TypeAAAA, "NODATA"},
		{"2.0.1.10.in-addr.arpa.", dns.TypePTR, "PTR 0000000002.example.com."},
	})
	if c.names.Owns(home, 2, "zt.example.com") || !c.names.Owns(home, 1, "laptop.example.com") {
		t.Error("a device owns the name of the portal, or not its own")
	}
}
