package challenge

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// fakeResolver has the zone example.com at its name server, and the addresses of some hosts. Its zero value has nothing.
type fakeResolver struct{ hosts map[string][]netip.Addr }

func (r *fakeResolver) LookupNS(_ context.Context, name string) ([]*net.NS, error) {
	if name != "example.com." || r.hosts == nil {
		return nil, &net.DNSError{IsNotFound: true}
	}
	return []*net.NS{{Host: "ns.example.com."}}, nil
}

func (r *fakeResolver) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	return append([]netip.Addr{}, r.hosts[host]...), nil
}

// serveParent serves a zone that delegates the domain to a host, or to none. It refuses all else.
func serveParent(t *testing.T, at netip.AddrPort, host string) {
	t.Helper()
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
	if err != nil {
		t.Skipf("this system has no second loopback address: %v", err)
	}
	started := make(chan struct{})
	server := &dns.Server{PacketConn: c, NotifyStartedFunc: func() { close(started) }}
	server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		r := new(dns.Msg).SetRcode(q, dns.RcodeNameError)
		if host != "" {
			r.Rcode, r.Ns = dns.RcodeSuccess, []dns.RR{&dns.NS{Hdr: dns.RR_Header{Name: domain + ".", Rrtype: dns.TypeNS, Class: 1}, Ns: host}}
		}
		_ = w.WriteMsg(r)
	})
	go func() { _ = server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { _ = server.Shutdown() })
}

func TestDelegation(t *testing.T) {
	own, parent, silent := netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.3")
	const ours = "rootd-ns.example.com."
	for _, c := range []struct {
		name, host string
		addresses  []netip.Addr
		behindNAT  bool
		results    string
		problem    string
	}{
		{"right", ours, []netip.Addr{own}, false, "answers", ""},
		{"missing", "", nil, false, "", "not delegated: create the record home.example.com. NS rootd-ns.example.com."},
		{"no address", ours, nil, false, "", "rootd-ns.example.com has no address"},
		{"one is down", ours, []netip.Addr{own, silent}, false, "answers silent", "at 127.0.0.3 does not answer"},
		{"another server", ours, []netip.Addr{parent}, false, "failing", "another DNS server"},
		{"the router answers", ours, []netip.Addr{parent}, true, "untested", ""},
		{"another name", "zt.example.com.", []netip.Addr{own}, false, "answers", "--name-server zt.example.com"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := newMember(t)
			port := m.listen().Port()
			serveParent(t, netip.AddrPortFrom(parent, port), c.host)
			m.checker = checker{
				resolver: &fakeResolver{map[string][]netip.Addr{"ns.example.com.": {silent, parent}, c.host: c.addresses}},
				port:     port, within: 2 * time.Second, behindNAT: func(netip.Addr) bool { return c.behindNAT },
			}
			got, err := m.Certificates(t.Context(), &admin.CertificatesQuery{Network: home, Check: true})
			m.must(err)
			var results []string
			for _, at := range got.NameServers {
				results = append(results, at.Result)
			}
			all := strings.Join(got.Problems, "\n")
			if strings.Join(results, " ") != c.results || !strings.Contains(all, c.problem) || (all == "") != (c.problem == "") {
				t.Errorf("got %v and %q", results, all)
			}
			if listed := m.ListProblems(); len(listed) != len(got.Problems) || (all != "" && !listed[0].Is(problem.CertificatesUnavailable)) {
				t.Errorf("the member lists %v", listed)
			}
		})
	}
}
