package tcprelay

import (
	"io"
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
)

var handshake = []byte{tlsHandshake, 3, 1, 0, 0}

// startWithWeb starts a relay whose pages echo what they get.
func startWithWeb(t *testing.T, limits Limits) (*Relay, string) {
	t.Helper()
	ls, failed := Listen(t.Context(), []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")})
	if len(failed) > 0 {
		t.Fatal(failed)
	}
	planet := planetOf(rootEndpoint)
	r := New(Options{
		Listeners: ls, Root: 1, Planet: func() *vl1.World { return planet }, Limits: limits, Most: 100, Logger: slog.New(slog.DiscardHandler),
		Web: func(c net.Conn) bool { _, _ = io.Copy(c, c); return true },
	})
	t.Cleanup(func() { _ = r.Close() })
	return r, ls[0].Addr().String()
}

func TestClientsAndBrowsersHaveTheirOwnRoom(t *testing.T) {
	type user struct {
		limit packetpath.Limit
		first []byte
		use   func(*Relay, *stream)
	}
	device := user{packetpath.LimitTCPClients, greeting, func(r *Relay, s *stream) {
		s.greet().send(rootEndpoint, make([]byte, minPacket))
		read(s.T, r)
	}}
	page := user{packetpath.LimitTCPBrowsers, handshake, func(_ *Relay, s *stream) {
		s.put(handshake)
		if _, err := io.ReadFull(s.in, make([]byte, len(handshake))); err != nil {
			s.Fatal(err)
		}
	}}
	for name, c := range map[string]struct{ many, other user }{"devices": {device, page}, "browsers": {page, device}} {
		t.Run(name, func(t *testing.T) {
			limits := usual
			limits.Connections, limits.Browsers = 2, 2
			r, addr := startWithWeb(t, limits)
			first := dial(t, addr)
			c.many.use(r, first)
			c.many.use(r, dial(t, addr))
			refused := dial(t, addr)
			refused.put(c.many.first)
			refused.ended()
			c.other.use(r, dial(t, addr))

			hits := r.LimitHits()
			if len(hits) != 1 || hits[0].Limit != c.many.limit || hits[0].Sources[0].String() != "127.0.0.1" {
				t.Errorf("limits that were reached: %+v", hits)
			}
			_ = first.Close()
			testenv.Eventually(t, "the connection stays", func() bool { return r.Counters().Connections == 2 })
			c.many.use(r, dial(t, addr))
		})
	}
}

func TestAccepts(t *testing.T) {
	for name, c := range map[string]struct {
		all, own int
		want     []packetpath.Limit
	}{
		"an office":                         {all: 1000, own: 1000},
		"both rooms of an address are full": {all: 1500, own: 1500, want: []packetpath.Limit{packetpath.LimitTCPClients}},
		"an office in the last quarter":     {all: 3000, own: busyHost, want: []packetpath.Limit{packetpath.LimitTCPTotal}},
		"a home in the last quarter":        {all: 3999, own: busyHost - 1},
		"the member is full":                {all: 4000, want: []packetpath.Limit{packetpath.LimitTCPTotal}},
	} {
		r := New(Options{Limits: Limits{Connections: 1000, Browsers: 500}, Most: 4000, Web: func(net.Conn) bool { return true }})
		for port := range c.all {
			r.conns[netip.AddrPortFrom(rootEndpoint.Addr(), uint16(port))] = nil
		}
		accepted := r.accepts(&host{addr: rootEndpoint.Addr(), conns: c.own})
		var got []packetpath.Limit
		for _, hit := range r.LimitHits() {
			got = append(got, hit.Limit)
		}
		if accepted != (c.want == nil) || !cmp.Equal(got, c.want) {
			t.Errorf("%s: accepted %v, limits %v, want %v", name, accepted, got, c.want)
		}
	}
}

func TestSlowClientLeavesRoomForItsNeighbours(t *testing.T) {
	r, office := New(Options{Limits: usual}), &host{}
	slow, neighbour := &conn{relay: r, host: office}, &conn{relay: r, host: office}
	fill := func(c *conn) (queued int) {
		for c.reserve(1 << 10) {
			queued += 1 << 10
		}
		return queued
	}
	if got := fill(slow); got != usual.Queue {
		t.Errorf("%d bytes wait for the slow client, want %d", got, usual.Queue)
	}
	if got := fill(neighbour); got != ownQueue {
		t.Errorf("%d bytes wait for its neighbour, want %d", got, ownQueue)
	}
}
