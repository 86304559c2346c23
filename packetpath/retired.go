package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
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
	// movedAgain is the time until a client that is still there is moved again. It ignores more than eight pushes in a row.
	movedAgain = timing.GateReopens

	sameFamilyPushes  = 2 // one may get lost
	otherFamilyPushes = 4 // each raises the priority of the path, until the client drops the old one
)

// Retirement moves the clients of this member away from endpoints that it no longer publishes. One goroutine owns it.
type Retirement struct {
	w       *worker
	shard   int
	leaving map[session.PeerFamily]*retiree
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
	return &Retirement{w: r.newWorker(0), leaving: map[session.PeerFamily]*retiree{}}
}

// Step moves clients from the retired endpoints to the present ones. Call it about once a second. It returns the number of clients at each
// retired endpoint.
func (c *Retirement) Step(present, retired []netip.AddrPort) map[netip.AddrPort]int {
	w := c.w
	w.begin()
	defer w.end()
	all := slices.Concat(present, retired)
	seen, moved := 0, 0
	for range session.Shards {
		c.shard = (c.shard + 1) % session.Shards
		w.Sessions.Each(c.shard, func(s *session.Session) {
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
		case w.Now-r.seen > 2*inviteRarely: // its session has ended
			delete(c.leaving, key)
		case r.from.IsValid():
			staying[r.from]++
		}
	}
	return staying
}

// ResetUsersOf tells other members which of their clients were lately heard at endpoints that this member has just closed. A [Retirement]
// moves only the clients of this member, but the others may relay here, too.
func (r *Root) ResetUsersOf(closed, present []netip.AddrPort) {
	c := r.NewRetirement()
	w, all := c.w, slices.Concat(present, closed)
	w.begin()
	defer w.end()
	for shard := range session.Shards {
		w.Sessions.Each(shard, func(s *session.Session) {
			for _, v6 := range [2]bool{false, true} {
				old, _ := c.retiredPath(s, v6, all, len(present))
				if member := w.MemberOf(s.ID.Address, v6); old != nil && member != 0 && member != w.Member {
					w.repairs.PassOn(member, recovery.EndpointClosed, s.ID.Address)
				}
			}
		})
	}
}

// visit takes the next step for each family of a client, and returns the number of steps. all has the present endpoints first.
func (c *Retirement) visit(s *session.Session, all []netip.AddrPort, present int) (steps int) {
	w := c.w
	for _, v6 := range [2]bool{false, true} {
		key := session.PeerFamily{Peer: s.ID.Address, V6: v6}
		old, from := c.retiredPath(s, v6, all, present)
		r := c.leaving[key]
		if old == nil || !w.AttachedHere(s, v6) || s.Leaves(old, w.Now) {
			if r != nil {
				r.from = netip.AddrPort{} // the entry stays for a while, because it counts the pushes
			}
			continue
		}
		if r == nil {
			r = &retiree{}
			c.leaving[key] = r
		}
		r.from, r.seen = from, w.Now
		c.followPlanet(s, r)
		if w.Now >= r.due {
			c.move(s, r, old, all, present)
			steps++
		}
	}
	return steps
}

// followPlanet invites a client again as soon as it has a new planet. A session that has begun without a HELLO takes its planet from the
// log, or the client would get the new one only minutes later.
func (c *Retirement) followPlanet(s *session.Session, r *retiree) {
	var words table.Words
	if s.Planet.Load() == 0 && c.w.View.State().PeerSteered(s.ID.Address, &words) {
		s.Planet.CompareAndSwap(0, words.Planet())
	}
	planet := s.Planet.Load()
	if planet != r.planet && r.invites > 0 {
		r.invites, r.due = 0, 0
	}
	r.planet = planet
}

// pathsOf returns the confirmed UDP paths on which a client was heard lately, the main path of each family first.
func (c *Retirement) pathsOf(s *session.Session) []*session.Path {
	paths := s.AllPaths([]*session.Path{s.Main[0].Load(), s.Main[1].Load(), s.V4.Load(), s.V6.Load()})
	return slices.DeleteFunc(paths, func(p *session.Path) bool {
		return p == nil || p.TCP || !p.Confirmed.Load() || c.w.Now-p.Heard.Load() > session.FreshEnough
	})
}

// retiredPath returns a path of a family to a retired endpoint, or nil.
func (c *Retirement) retiredPath(s *session.Session, v6 bool, all []netip.AddrPort, present int) (*session.Path, netip.AddrPort) {
	if s.Family(v6).Load() == nil {
		return nil, netip.AddrPort{}
	}
	for _, p := range c.pathsOf(s) {
		i := c.w.root.endpointOfPath(p, all)
		if i >= present && p.Addr.Addr().Is6() == v6 {
			return p, all[i]
		}
	}
	return nil, netip.AddrPort{}
}

// presentPath returns a path to a present endpoint, preferably of a family, or nil.
func (c *Retirement) presentPath(s *session.Session, v6 bool, all []netip.AddrPort, present int) (found *session.Path, to netip.AddrPort) {
	for _, p := range c.pathsOf(s) {
		switch i := c.w.root.endpointOfPath(p, all); {
		case i < 0 || i >= present:
		case p.Addr.Addr().Is6() == v6:
			return p, all[i]
		case found == nil:
			found, to = p, all[i]
		}
	}
	return found, to
}

// move takes the next step for a client at a retired endpoint.
func (c *Retirement) move(s *session.Session, r *retiree, old *session.Path, all []netip.AddrPort, present int) {
	v6 := old.Addr.Addr().Is6()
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
func (c *Retirement) invite(s *session.Session, r *retiree, old *session.Path, targets []netip.AddrPort) {
	w := c.w
	samePort := slices.DeleteFunc(slices.Clone(targets), func(e netip.AddrPort) bool { return e.Port() != r.from.Port() })
	if len(samePort) > 0 && r.invites < inviteQuickly/2 {
		targets = samePort
	}
	for _, to := range targets[:min(len(targets), placement.MaxPorts)] {
		p := vl1.AppendRendezvous(w.Packet(s.ID.Address, vl1.VerbRendezvous), vl1.Rendezvous{Peer: w.Self.Address, Endpoint: to})
		w.Seal(old.Origin, s, p)
	}
	r.invites++
	r.due = w.Now + inviteEvery
	if r.invites > inviteQuickly {
		r.due = w.Now + inviteRarely
	}
}

// push sends one of several redirects on a path. After the last one, this member forgets the paths to the retired endpoint.
func (c *Retirement) push(s *session.Session, r *retiree, old, on *session.Path, to netip.AddrPort, pushes int) {
	w := c.w
	w.SendRedirect(on.Origin, s, core.RedirectTo(to))
	r.pushes++
	if r.pushes < pushes {
		return
	}
	r.invites, r.pushes, r.due = 0, 0, w.Now+movedAgain
	route := s.Best.Load()
	s.ForgetPathsTo(old.Origin)
	w.Rerouted(s, route)
}

// sendAway redirects a client to another member, because this one has no endpoint left in its family.
func (c *Retirement) sendAway(s *session.Session, r *retiree, old *session.Path) {
	w := c.w
	r.due = w.Now + inviteEvery
	state, v6 := w.View.State(), old.Addr.Addr().Is6()
	var rec table.Record
	if !state.PeerKeyless(s.ID.Address, &rec) {
		return
	}
	to, ok := placement.EndpointFor(state, placement.FallbackTarget(state, &rec, v6, w.Member), v6, r.from.Port())
	if ok {
		c.push(s, r, old, old, to, sameFamilyPushes)
	}
}
