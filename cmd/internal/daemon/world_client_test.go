package daemon

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// natForgets is how long a client's NAT mapping stays open after the last outgoing packet.
const natForgets = 30 * time.Second

// simClient is a model of a real client in a city, optionally behind a NAT. It uses all roots of its planet.
type simClient struct {
	fleet  *twoRoots
	c      *client.Client
	env    client.Env
	place  place
	nat    bool // its NAT admits only endpoints that it has sent to
	conns  []udp.Conn
	events chan func()
	done   chan struct{}

	mu     sync.Mutex // guards what follows
	opened map[hole]time.Time
	pushes []push
}

// hole is a NAT mapping.
type hole struct {
	socket int
	from   netip.AddrPort
}

// push is a redirect that a client followed, or a push that it refused.
type push struct {
	at      time.Time
	root    vl1.Address
	to      netip.AddrPort
	refused bool
}

func (p push) String() string {
	return fmt.Sprintf("%s to %v (refused: %v)", p.at.Format("15:04:05.000"), p.to, p.refused)
}

// simClient starts a client of a version family in a city, with two IPv4 sockets.
func (f *twoRoots) simClient(family string, city int, nat bool) *simClient {
	f.Helper()
	n := len(f.clients)
	addr := netip.AddrFrom4([4]byte{10, 2, byte(n >> 8), byte(n)})
	return f.startClient(family, identities(f, identityOfClients+n, 1)[0], addr, f.place(city, false, addr), nat)
}

// startClient starts a client at an address that already has its place.
func (f *twoRoots) startClient(family string, id *vl1.SecretIdentity, addr netip.Addr, at place, nat bool) *simClient {
	f.Helper()
	fam, err := client.FamilyByName(family)
	if err != nil {
		f.Fatal(err)
	}
	n := len(f.clients)
	g := &simClient{
		fleet: f, place: at, nat: nat, events: make(chan func()), done: make(chan struct{}), opened: map[hole]time.Time{},
	}
	o := client.Options{Family: fam, Identity: id, Planet: f.planet, Seed: f.seed + uint64(n), Sockets: [2]int{2, 0}, Jitter: 60}
	if g.c, err = client.New(o); err != nil {
		f.Fatal(err)
	}
	var senders []udp.Sender
	for local, port := range []uint16{9993, 29993} {
		conn, err := f.udp.Listen(netip.AddrPortFrom(addr, port), udp.Options{})
		if err != nil {
			f.Fatal(err)
		}
		g.conns = append(g.conns, conn)
		senders = append(senders, conn.NewSender(1))
		f.ending.Go(func() { g.read(conn, local) })
	}
	g.env.Send = func(c *client.Client, from client.Socket, to netip.AddrPort, _ uint8, b []byte) {
		local := c.Local(from, to.Addr())
		g.mu.Lock()
		g.opened[hole{local, to}] = time.Now()
		g.mu.Unlock()
		_, _ = senders[local].Write([]udp.Message{{Buf: slices.Clone(b), N: len(b), Addr: to}})
	}
	g.env.Notice = g.note
	f.ending.Go(g.live)
	f.clients = append(f.clients, g)
	return g
}

func (g *simClient) note(_ *client.Client, n client.Notice) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch n.Kind {
	case client.Redirected, client.PushRefused, client.EndpointRefused:
		now := time.Now()
		if last := len(g.pushes) - 1; last < 0 || g.pushes[last].root != n.Peer || !g.pushes[last].at.Equal(now) { // count several endpoints in one packet as one push
			g.pushes = append(g.pushes, push{now, n.Peer, n.At, n.Kind != client.Redirected})
		}
	}
}

func (g *simClient) leave() {
	close(g.done)
	for _, c := range g.conns {
		_ = c.Close()
	}
}

func (g *simClient) live() {
	for {
		g.env.Now = time.Now().UnixMilli()
		g.c.Tick(&g.env)
		wait := time.NewTimer(time.Duration(max(1, g.c.Next()-time.Now().UnixMilli())) * time.Millisecond)
		select {
		case <-g.done:
			return
		case f := <-g.events:
			g.env.Now = time.Now().UnixMilli()
			f()
		case <-wait.C:
		}
		wait.Stop()
	}
}

func (g *simClient) read(conn udp.Conn, local int) {
	batch := []udp.Message{{Buf: make([]byte, 2*vl1.MaxPacket)}}
	for {
		n, err := conn.Read(batch)
		if err != nil {
			return
		}
		if n == 0 || !g.lets(local, batch[0].Addr) {
			continue
		}
		b, from := slices.Clone(batch[0].Buf[:batch[0].N]), batch[0].Addr
		select {
		case g.events <- func() { g.c.Receive(&g.env, g.c.SocketOf(local), from, b) }:
		case <-g.done:
			return
		}
	}
}

// lets reports whether its NAT lets a packet in.
func (g *simClient) lets(local int, from netip.AddrPort) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.nat || time.Since(g.opened[hole{local, from}]) < natForgets
}

// closeNAT makes its NAT forget the members of a root.
func (g *simClient) closeNAT(root *world) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.opened, func(h hole, _ time.Time) bool { return root.owner(h.from) != nil })
}

// ask runs f on the client's goroutine, between two events.
func (g *simClient) ask(f func()) {
	done := make(chan struct{})
	select {
	case g.events <- func() { f(); close(done) }:
		<-done
	case <-g.done:
	}
}

// uses returns the member of w to which the client sends its packets, or nil. It also returns when the client last heard from that
// member.
func (g *simClient) uses(w *world) (h *host, heard time.Time) {
	var at netip.AddrPort
	var ms int64
	g.ask(func() { at, ms = g.c.Route(w.root().Address, g.env.Now) })
	return w.owner(at), time.UnixMilli(ms)
}

// served reports whether the client uses a running member, and has heard from it after since.
func (g *simClient) served(w *world, since time.Time) bool {
	h, heard := g.uses(w)
	return h != nil && h.running() != nil && !w.isCut(h, g) && heard.After(since)
}

// pushed returns the pushes from the root of w since the given time.
func (g *simClient) pushed(w *world, since time.Time) (all []push) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.pushes {
		if p.root == w.root().Address && !p.at.Before(since) {
			all = append(all, p)
		}
	}
	return all
}

// owner returns the member that has the endpoint, or nil.
func (w *world) owner(at netip.AddrPort) *host {
	for _, h := range w.hosts {
		if slices.Contains(h.endpoints(), at) {
			return h
		}
	}
	return nil
}

// isCut reports whether packets from a member to a client are blocked.
func (e *earth) isCut(h *host, g *simClient) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.cuts[[2]int{h.number, g.place.number}]
}

// record returns the client's record from the leader's state.
func (g *simClient) record(w *world) (rec table.Record) {
	if l := w.leads(); l != nil {
		l.cluster.View().Peer(g.c.Address(), &rec)
	}
	return rec
}

// attached returns the live member that the log attaches the client to, or 0.
func (g *simClient) attached(w *world) table.MemberID {
	rec := g.record(w)
	l := w.leads()
	if l == nil {
		return 0
	}
	id, _ := l.cluster.View().State().Attached(&rec, false)
	return id
}

// preloadClients adds the clients' identities to a cluster's log, because validating them takes real CPU time, which virtual time does
// not model.
func (f *twoRoots) preloadClients(w *world) {
	f.Helper()
	w.preload(identities(f, identityOfClients, f.expected))
}

// preload adds identities to the log without validating them.
func (w *world) preload(ids []*vl1.SecretIdentity) {
	w.Helper()
	for batch := range slices.Chunk(ids, 500) {
		var all fsm.Changes
		for _, id := range batch {
			all = append(all, fsm.Change{Address: id.Address, Key: id.Key, HasKey: true})
		}
		if _, err := w.leader().cluster.Propose(w.Context(), all); err != nil {
			w.Fatal(err)
		}
	}
}
