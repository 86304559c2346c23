package client

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// adoptRoots makes the roots of the planet the client's upstreams.
func (c *Client) adoptRoots() error {
	for _, r := range c.peers {
		r.root = false
	}
	for i := range c.planet.Roots {
		id := c.planet.Roots[i].Identity
		r := c.addPeer(id)
		if r == nil {
			return fmt.Errorf("client %v: no key with root %v", c.addr, id.Address)
		}
		r.root = true
	}
	place := func(r peerEntry) uint64 {
		if r.root {
			return uint64(r.addr)
		}
		return math.MaxUint64
	}
	slices.SortStableFunc(c.peers, func(a, b peerEntry) int { return cmp.Compare(place(a), place(b)) })
	return nil
}

// rootEntry returns a root's entry of the planet.
func (c *Client) rootEntry(a vl1.Address) *vl1.Root {
	i := slices.IndexFunc(c.planet.Roots, func(r vl1.Root) bool { return r.Identity.Address == a })
	if i < 0 {
		return nil
	}
	return &c.planet.Roots[i]
}

// stableEndpoint picks an endpoint of a root: the first one of the address family, starting at a random index of its list.
func (c *Client) stableEndpoint(root vl1.Address, fam int) (netip.AddrPort, bool) {
	w := c.rootEntry(root)
	if w == nil || len(w.Endpoints) == 0 || c.sockets[fam] == 0 {
		return netip.AddrPort{}, false
	}
	n := len(w.Endpoints)
	at := int(c.rng.Uint64() % uint64(n))
	for k := range n {
		if ap := w.Endpoints[(at+k)%n]; familyOf(ap) == fam {
			return ap, true
		}
	}
	return netip.AddrPort{}, false
}

// allowed reports whether the client may use an endpoint for a peer.
func (c *Client) allowed(r *peer, ap netip.AddrPort) bool {
	if !ap.IsValid() || ap.Port() == 0 || !usable(ap, c.loopback) {
		return false
	}
	if !r.root || !c.fam.ChecksWorld {
		return true
	}
	w := c.rootEntry(r.id.Address)
	if w == nil {
		return false
	}
	return len(w.Endpoints) == 0 || slices.ContainsFunc(w.Endpoints, func(e netip.AddrPort) bool { return sameIP(e, ap) })
}

// takeWorlds reads the worlds of an OK(HELLO). A malformed one makes the client drop the whole packet.
func (c *Client) takeWorlds(from *peer, b []byte) error {
	if !from.root {
		return nil
	}
	for len(b) > 0 {
		w, n, err := vl1.DecodeWorld(b)
		if err != nil {
			return err
		}
		b = b[n:]
		if w.Type != c.planet.Type || c.planet.ReplacedBy(w) != nil {
			c.stats.PlanetsRefused++
			continue
		}
		c.planet = w
		c.stats.PlanetsTaken++
		if err := c.adoptRoots(); err != nil {
			return err
		}
	}
	return nil
}

// upstream returns the best root. It gets WHOIS, GATHER and the packets that need a relay.
func (c *Client) upstream(now int64) *peer {
	best, _ := c.upstreamPath(now)
	return best
}

// upstreamPath returns the best root and the path that packets to it take, nil if there is none.
func (c *Client) upstreamPath(now int64) (best *peer, via *path) {
	lowest := ^uint32(0)
	for _, r := range c.peers {
		if !r.root {
			continue
		}
		p := r.best(now, false)
		if q := r.relayQuality(now, p); q <= lowest {
			lowest, best, via = q, r.peer, p
		}
	}
	return best, via
}

// Bits for the address families in which a visit sent something.
const (
	sentV4 = 1 << iota
	sentV6
)

// pingAncient is ping for ancient clients, which maintain only the best path.
func (c *Client) pingAncient(e *Env, r *peer) (sent int) {
	r.dropFunc(func(s slot) bool { return e.Now-s.learned >= ancientHello+3*ancientTick })
	p := r.best(e.Now, false)
	switch {
	case p == nil:
		return 0
	case e.Now-p.lastIn >= ancientHello:
		c.hello(e, r, p.sock, p.addr)
		p.lastOut = e.Now
	case e.Now-p.lastOut >= ancientJunk:
		c.emit(e, p.sock, p.addr, 0, nil)
		p.lastOut = e.Now
	}
	return sentV4 | sentV6
}

// ping keeps the paths of a peer open, forgets those that expired or were overridden by a redirect, and returns the
// address families on which it sent something. Only paths of the highest priority in the table are pinged.
func (c *Client) ping(e *Env, r *peer) (sent int) {
	if c.fam.Ancient {
		return c.pingAncient(e, r)
	}
	full := e.Now-r.lastVisit >= fullPingPeriod
	if full || c.fam.HelloOnce {
		r.lastVisit = e.Now
	}
	highest := int32(0)
	for i := range r.slots {
		highest = max(highest, r.slots[i].priority)
	}
	good := func(s *slot) bool { return e.Now-s.learned < pathExpiry && s.priority == highest }
	touch := func(s *slot) {
		if !full && e.Now-s.p.lastOut < heartbeat {
			return
		}
		c.contact(e, r, s.p.sock, s.p.addr, full)
		s.p.lastOut = e.Now
		sent |= sentV4 << familyOf(s.p.addr)
	}

	switch c.fam.Prune {
	case PruneSkip:
		for i := range r.slots {
			if !good(&r.slots[i]) {
				r.drop(i)
				break // everything behind it moved forward one place and waits for the next visit
			}
			touch(&r.slots[i])
		}
	default:
		j := 0
		for i := range r.slots {
			s := r.slots[i]
			if !good(&s) {
				continue
			}
			touch(&s)
			if i != j {
				s.p.refs++
				r.slots[j].p.refs--
				r.slots[j] = s
			}
			j++
		}
		if c.fam.Prune == PruneDrop {
			for len(r.slots) > j {
				r.drop(len(r.slots) - 1)
			}
		}
	}
	return sent
}

// visit runs for each root in every background tick.
func (c *Client) visit(e *Env, r *peer, best *peer) {
	retry := c.fam.PathlessRetry && len(r.slots) == 0 && e.Now > r.lastVisit
	if c.fam.RootGate && !retry && e.Now-r.lastVisit <= rootGate {
		// Real clients send a WHOIS for a root that they skip, although they have its identity.
		c.skipped = append(c.skipped, r.id.Address)
		return
	}
	sent := c.ping(e, r)
	contacted := sent != 0
	for fam := range 2 {
		if sent&(sentV4<<fam) != 0 {
			continue
		}
		if ap, ok := c.stableEndpoint(r.id.Address, fam); ok {
			c.hello(e, r, anySocket, ap)
			contacted = true
		}
	}
	if !contacted && best != nil {
		if up := best.best(e.Now, true); up != nil {
			c.hello(e, r, up.sock, up.addr)
		}
	}
}

// tick visits every root, and keeps the paths to active peers open.
func (c *Client) tick(e *Env) {
	c.skipped = c.skipped[:0]
	best := c.upstream(e.Now)
	for _, r := range c.peers {
		switch {
		case r.root:
			c.visit(e, r.peer, best)
		case e.Now-r.lastNontrivial < peerTimeout:
			c.ping(e, r.peer)
		}
	}
	for _, a := range c.skipped {
		c.requestWhois(e, a)
	}
}
