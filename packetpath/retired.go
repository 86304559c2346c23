package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A client keeps its path to an endpoint that has left the planet, and is cut off when that endpoint goes. So the member moves it first.
//
// A redirect makes the client forget its path at once, and the new endpoint may be closed, or missing in its planet. So a RENDEZVOUS first
// asks the client to try that endpoint, and the redirect follows when it has answered there.
const (
	inviteEvery   = 2_000  // ms between the first RENDEZVOUS to a client
	inviteQuickly = 10     // how many of these there are; it may wait for the new planet
	inviteRarely  = 60_000 // ms between later ones
	movesPerStep  = 2_000
	movedAgain    = 36_000 // ms until a client that is still there is moved again; it ignores more than eight pushes in a row

	sameFamilyPushes  = 2 // one may get lost
	otherFamilyPushes = 4 // each raises the priority of the path, until the client drops the old one
)

// Retirement moves the clients of this member away from endpoints that it no longer publishes. One goroutine owns it.
type Retirement struct {
	w       *worker
	shard   int
	leaving map[peerFamily]*retiree
}

// retiree is a client at a retired endpoint.
type retiree struct {
	from    netip.AddrPort
	seen    int64  // ms, when a scan last found it there
	due     int64  // ms, of the next step
	planet  uint64 // timestamp of its planet at the last step
	invites int
	pushes  int
}

// NewRetirement returns a retirement that has seen no clients yet.
func (r *Root) NewRetirement() *Retirement {
	return &Retirement{w: r.newWorker(0), leaving: map[peerFamily]*retiree{}}
}

// Step moves clients from the retired endpoints to the present ones. Call it about once a second. It returns the number of clients at each
// retired endpoint.
func (c *Retirement) Step(present, retired []netip.AddrPort) map[netip.AddrPort]int {
	w := c.w
	w.begin()
	defer w.end()
	all := slices.Concat(present, retired)
	seen, moved := 0, 0
	for range sessionShards {
		c.shard = (c.shard + 1) % sessionShards
		w.root.sessions.each(c.shard, func(s *session) {
			seen++
			moved += c.visit(s, all, len(present))
		})
		if seen >= rollScan || moved >= movesPerStep {
			break
		}
	}
	staying := map[netip.AddrPort]int{}
	for key, r := range c.leaving {
		switch {
		case w.now-r.seen > 2*inviteRarely: // its session has ended
			delete(c.leaving, key)
		case r.from.IsValid():
			staying[r.from]++
		}
	}
	return staying
}

// visit takes the next step for each family of a client, and returns the number of steps. all has the present endpoints first.
func (c *Retirement) visit(s *session, all []netip.AddrPort, present int) (steps int) {
	w := c.w
	for _, v6 := range [2]bool{false, true} {
		key := peerFamily{s.id.Address, v6}
		old, from := c.retiredPath(s, v6, all, present)
		r := c.leaving[key]
		if old == nil || !w.attachedHere(s, v6) {
			if r != nil {
				r.from = netip.AddrPort{} // the entry stays for a while, because it counts the pushes
			}
			continue
		}
		if r == nil {
			r = &retiree{}
			c.leaving[key] = r
		}
		r.from, r.seen = from, w.now
		c.followPlanet(s, r)
		if w.now >= r.due {
			c.move(s, r, old, all, present)
			steps++
		}
	}
	return steps
}

// followPlanet invites a client again as soon as it has a new planet. A session that has begun without a HELLO takes its planet from the
// log, or the client would get the new one only minutes later.
func (c *Retirement) followPlanet(s *session, r *retiree) {
	var words table.Words
	if s.planet.Load() == 0 && c.w.root.view.State().PeerSteered(s.id.Address, &words) {
		s.planet.CompareAndSwap(0, words.Planet())
	}
	planet := s.planet.Load()
	if planet != r.planet && r.invites > 0 {
		r.invites, r.due = 0, 0
	}
	r.planet = planet
}

// pathsOf returns the confirmed UDP paths on which a client was heard lately, the main path of each family first.
func (c *Retirement) pathsOf(s *session) []*path {
	paths := []*path{s.main[0].Load(), s.main[1].Load(), s.v4.Load(), s.v6.Load()}
	s.mu.Lock()
	paths = append(paths, s.paths...)
	s.mu.Unlock()
	return slices.DeleteFunc(paths, func(p *path) bool {
		return p == nil || p.tcp || !p.confirmed.Load() || c.w.now-p.heard.Load() > freshEnough
	})
}

// retiredPath returns a path of a family to a retired endpoint, or nil.
func (c *Retirement) retiredPath(s *session, v6 bool, all []netip.AddrPort, present int) (*path, netip.AddrPort) {
	if s.family(v6).Load() == nil {
		return nil, netip.AddrPort{}
	}
	for _, p := range c.pathsOf(s) {
		i := c.w.root.endpointOfPath(p, all)
		if i >= present && p.addr.Addr().Is6() == v6 {
			return p, all[i]
		}
	}
	return nil, netip.AddrPort{}
}

// presentPath returns a path to a present endpoint, preferably of a family, or nil.
func (c *Retirement) presentPath(s *session, v6 bool, all []netip.AddrPort, present int) (found *path, to netip.AddrPort) {
	for _, p := range c.pathsOf(s) {
		switch i := c.w.root.endpointOfPath(p, all); {
		case i < 0 || i >= present:
		case p.addr.Addr().Is6() == v6:
			return p, all[i]
		case found == nil:
			found, to = p, all[i]
		}
	}
	return found, to
}

// move takes the next step for a client at a retired endpoint.
func (c *Retirement) move(s *session, r *retiree, old *path, all []netip.AddrPort, present int) {
	v6 := old.addr.Addr().Is6()
	targets := slices.DeleteFunc(slices.Clone(all[:present]), func(e netip.AddrPort) bool { return e.Addr().Is6() != v6 })
	fresh, to := c.presentPath(s, v6, all, present)
	switch {
	case fresh != nil && to.Addr().Is6() == v6:
		c.push(s, r, old, old, to, sameFamilyPushes)
	case len(targets) > 0 && (fresh == nil || r.invites < inviteQuickly):
		c.invite(s, r, old, targets)
	case fresh != nil:
		c.push(s, r, old, fresh, to, otherFamilyPushes)
	default:
		c.sendAway(s, r, old)
	}
}

// invite asks a client to try endpoints. First it names only those with its present port, because its network may block others.
func (c *Retirement) invite(s *session, r *retiree, old *path, targets []netip.AddrPort) {
	w := c.w
	samePort := slices.DeleteFunc(slices.Clone(targets), func(e netip.AddrPort) bool { return e.Port() != r.from.Port() })
	if len(samePort) > 0 && r.invites < inviteQuickly/2 {
		targets = samePort
	}
	for _, to := range targets[:min(len(targets), maxPorts)] {
		p := vl1.AppendRendezvous(w.packet(s.id.Address, vl1.VerbRendezvous), vl1.Rendezvous{Peer: w.root.self.Address, Endpoint: to})
		w.seal(old.origin, s, p)
	}
	r.invites++
	r.due = w.now + inviteEvery
	if r.invites > inviteQuickly {
		r.due = w.now + inviteRarely
	}
}

// push sends one of several redirects on a path. After the last one, this member forgets the paths to the retired endpoint.
func (c *Retirement) push(s *session, r *retiree, old, on *path, to netip.AddrPort, pushes int) {
	w := c.w
	w.sendRedirect(on.origin, s, redirectPath(to))
	r.pushes++
	if r.pushes < pushes {
		return
	}
	r.invites, r.pushes, r.due = 0, 0, w.now+movedAgain
	route := s.best.Load()
	s.forgetPathsTo(old.origin)
	w.rerouted(s, route)
}

// sendAway redirects a client to another member, because this one has no endpoint left in its family.
func (c *Retirement) sendAway(s *session, r *retiree, old *path) {
	w := c.w
	r.due = w.now + inviteEvery
	state, v6 := w.root.view.State(), old.addr.Addr().Is6()
	var rec table.Record
	if !state.PeerKeyless(s.id.Address, &rec) {
		return
	}
	to, ok := endpointFor(state, fallbackTarget(state, &rec, v6, w.root.member), v6, r.from.Port())
	if ok {
		c.push(s, r, old, old, to, sameFamilyPushes)
	}
}

// forgetPathsTo removes the paths that end at the same address and port of this member as one of them.
func (s *session) forgetPathsTo(end origin) {
	ends := func(p *path) bool { return p != nil && p.local == end.local && p.port == end.port }
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paths = slices.DeleteFunc(s.paths, ends)
	for i := range s.main {
		if ends(s.main[i].Load()) {
			s.main[i].Store(nil)
		}
	}
	s.choose()
}
