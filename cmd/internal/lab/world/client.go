package world

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// natForgets is how long a client's NAT mapping stays open after the last outgoing packet.
const natForgets = 30 * time.Second

// simClient is a model of a real client in a city, optionally behind a NAT. It uses all roots of its planet.
type simClient struct {
	*homes.Home
	family *client.Family
	place  place
	nat    bool // its NAT admits only endpoints that it has sent to

	mu     sync.Mutex // guards pushes
	pushes []push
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
func (f *twoRoots) simClient(family string, city int, nat bool) {
	f.Helper()
	n := len(f.clients)
	addr := netip.AddrFrom4([4]byte{10, 2, byte(n >> 8), byte(n)})
	f.startClient(family, identities(f, identityOfClients+n, 1)[0], addr, f.place(city, false, addr), nat)
}

// startClient starts a client at an address that already has its place.
//
//nolint:unparam // tests use the result
func (f *twoRoots) startClient(family string, id *vl1.SecretIdentity, addr netip.Addr, at place, nat bool) *simClient {
	f.Helper()
	fam, err := client.FamilyByName(family)
	if err != nil {
		f.Fatal(err)
	}
	g := &simClient{family: fam, place: at, nat: nat}
	router := sim.NAT{Kind: sim.PortRestricted, KeepsPorts: true, Timeout: natForgets.Milliseconds(), External: [2]netip.Addr{addr}}
	if !nat {
		router.Kind, router.Timeout = sim.FullCone, math.MaxInt32
	}
	g.Home = f.homes.Add(homes.HomeOptions{
		Client: client.Options{Family: fam, Identity: id, Planet: f.planet, Sockets: [2]int{2, 0}, Jitter: 60},
		Router: homes.Router{router}, Notice: g.note,
	})
	if err := g.Start(0); err != nil {
		f.Fatal(err)
	}
	f.clients = append(f.clients, g)
	return g
}

func (g *simClient) note(n client.Notice) {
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

// closeNAT makes its NAT forget the members of a root.
func (g *simClient) closeNAT(root *world) { root.closeNATOf(g.Home) }

func (w *world) closeNATOf(h *homes.Home) {
	h.ChangeRouter(func(r *homes.Router) {
		for family := range r {
			r[family].ForgetIf(func(remote netip.AddrPort) bool { return w.owner(remote) != nil })
		}
	})
}

// routeOf returns the endpoint to which a client sends its packets for the root, and when it last heard from there.
func (w *world) routeOf(h *homes.Home) (at netip.AddrPort, heard time.Time) {
	h.Inspect(func(c *client.Client, now int64) {
		var ms int64
		at, ms = c.Route(w.root().Address, now)
		heard = time.UnixMilli(ms)
	})
	return at, heard
}

// uses returns the member of w to which the client sends its packets, or nil. It also returns when the client last heard from that
// member.
func (g *simClient) uses(w *world) (h *host, heard time.Time) {
	at, heard := w.routeOf(g.Home)
	return w.owner(at), heard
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
		l.Cluster.View().Peer(g.Address(), &rec)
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
	id, _ := l.Cluster.View().State().Attached(&rec, false)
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
		if _, err := w.leader().Cluster.Propose(w.Context(), all); err != nil {
			w.Fatal(err)
		}
	}
}
