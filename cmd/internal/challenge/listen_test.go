package challenge

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestDefaultAddresses(t *testing.T) {
	parse := func(list string) (all []netip.Addr) {
		for text := range strings.FieldsSeq(list) {
			all = append(all, netip.MustParseAddr(text))
		}
		return all
	}
	const lasting = "127.0.0.1 192.168.1.5 203.0.113.1 2001:db8::1 fe80::1"
	machine := datadir.Interfaces{All: parse(lasting + " 172.17.0.1"), Lasting: parse(lasting)}
	for endpoints, want := range map[string]string{
		"203.0.113.1 203.0.113.1": "[203.0.113.1:53]",
		"2001:db8::1 203.0.113.1": "[203.0.113.1:53 [2001:db8::1]:53]",
		"198.51.100.7":            "[192.168.1.5:53 203.0.113.1:53]",
		"2001:db8::7":             "[[2001:db8::1]:53]",
		"":                        "[]",
	} {
		var all []netip.AddrPort
		for i, ip := range parse(endpoints) {
			all = append(all, netip.AddrPortFrom(ip, uint16(9993+i)))
		}
		if got := fmt.Sprint(DefaultAddresses(all, machine)); got != want {
			t.Errorf("%s: got %s, want %s", endpoints, got, want)
		}
	}
}

// sockets returns a UDP and a TCP socket with the same port.
func sockets(t testing.TB) (net.PacketConn, net.Listener, netip.AddrPort) {
	t.Helper()
	for {
		tcp, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err == nil {
			t.Cleanup(func() { _, _ = udp.Close(), tcp.Close() })
			return udp, tcp, tcp.Addr().(*net.TCPAddr).AddrPort()
		}
		tcp.Close() // another program has the port for UDP
	}
}

// listen opens the public DNS server of a member, and returns its address.
func (m *member) listen() netip.AddrPort {
	var running sync.WaitGroup
	m.Cleanup(running.Wait)
	for {
		udp, tcp, at := sockets(m)
		_, _ = udp.Close(), tcp.Close()
		if (&listeners{service: m.Service, running: &running}).listen(m.Context(), at) == nil {
			return at
		}
	}
}

func exchange(t testing.TB, network string, at netip.AddrPort, name string, kind uint16) (*dns.Msg, error) {
	client := &dns.Client{Net: network, Timeout: 30 * time.Second}
	r, _, err := client.ExchangeContext(t.Context(), new(dns.Msg).SetQuestion(name+".", kind), at.String())
	return r, err
}

func TestPortFollowsTheLog(t *testing.T) {
	t.Parallel()
	m := newMember(t)
	udp, tcp, at := sockets(t)
	m.o.Addresses = func() ([]netip.AddrPort, error) { return []netip.AddrPort{at}, nil }
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = m.Run(t.Context()) })
	patience := testenv.Waiter{Limit: time.Minute, Pause: 10 * time.Millisecond}
	awaitProblem := func(want bool) {
		t.Helper()
		patience.NoError(t, func() error {
			if all := m.ListProblems(); (len(all) > 0 && all[0].Is(problem.ChallengePortClosed)) != want {
				return fmt.Errorf("the problems are %v", all)
			}
			return nil
		})
	}
	awaitProblem(true)
	_, _ = udp.Close(), tcp.Close()
	awaitProblem(false)

	for value := range maxValues {
		m.send(nas, "/update", "nas", value, http.StatusOK)
	}
	if r, err := exchange(t, "udp", at, challengeLabel+"nas."+domain, dns.TypeTXT); err != nil || !r.Truncated {
		t.Errorf("over UDP: %v, %v", r, err)
	}
	if r, err := exchange(t, "tcp", at, challengeLabel+"nas."+domain, dns.TypeTXT); err != nil || len(r.Answer) != maxValues {
		t.Errorf("over TCP: %v, %v", r, err)
	}

	_, err := m.SetCertificates(t.Context(), &admin.CertificatesChange{Network: home})
	m.must(err)
	patience.NoError(t, func() error {
		if r, err := exchange(t, "tcp", at, domain, dns.TypeSOA); !errors.Is(err, syscall.ECONNREFUSED) {
			return errors.Join(err, fmt.Errorf("the port is still open: %v", r))
		}
		return nil
	})
}

func TestFloodOfDatagrams(t *testing.T) {
	m := newMember(t)
	const burst, excess = 10, 20
	m.datagrams = packetpath.NewPrefixLimiter(16, 0.001, burst)
	at := m.listen()
	c, err := dns.Dial("udp", at.String())
	m.must(err)
	defer c.Close()
	m.must(c.SetDeadline(time.Now().Add(time.Minute)))
	for range burst + excess {
		m.must(c.WriteMsg(new(dns.Msg).SetQuestion(domain+".", dns.TypeSOA)))
	}
	for i := range burst + excess/2 {
		if r, err := c.ReadMsg(); err != nil || r.Truncated != (i >= burst) || (len(r.Answer) > 0) == r.Truncated {
			t.Fatalf("answer %d: %v, %v", i, r, err)
		}
	}
	if answered := m.Queries.Done.Load(); answered != burst {
		t.Errorf("%d queries were answered", answered)
	}
	if r, err := exchange(t, "tcp", at, domain, dns.TypeSOA); err != nil || len(r.Answer) != 1 {
		t.Errorf("a real resolver at that address gets %v, %v", r, err)
	}
}

func TestFloodOfConnections(t *testing.T) {
	m := newMember(t)
	at := m.listen()
	var last net.Conn
	for range maxSlotConnections + 1 {
		c, err := net.Dial("tcp", at.String())
		m.must(err)
		defer c.Close()
		last = c
	}
	if _, err := last.Read(make([]byte, 1)); !errors.Is(err, io.EOF) || m.Queries.Limited.Load() != 1 {
		t.Errorf("the last connection has %v, and %d were refused", err, m.Queries.Limited.Load())
	}
}
