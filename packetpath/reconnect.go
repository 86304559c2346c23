package packetpath

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// A root that restarts has lost its sessions. Its clients do not notice that, and may send nothing for minutes. So the root sends them a
// HELLO at their last endpoints, and serves them again one round trip later.
//
// It does so for two kinds of peers: those that an earlier epoch of this member served, according to the log, and those of a zerotier-one
// whose place this root took ([KnownPeer]). Clients of all versions answer a HELLO, without a limit, with their version and their planet.
// The most recently active peers are first.
//
// Each of these peers gets a prepared session, in a table of its own. The first packet with a valid MAC turns it into a regular session. So
// the answer of a peer needs no second key agreement.
//
// Identities from a zerotier-one are used before they are validated, so that its clients need not wait. They enter the log only after
// validation, so a damaged file cannot take an address from its owner.
const (
	reconnectTick = 50 * time.Millisecond
	reconnectFor  = 240_000 // ms after which all clients have sent something by themselves
	attemptEvery  = 1_000   // ms between two HELLOs to a peer
	maxAttempts   = 3       // HELLOs to one peer
	maxKnownPaths = 8       // endpoints of a [KnownPeer] that get a HELLO
	validateTick  = 200 * time.Millisecond
)

// KnownPeer is a peer of the root that this one replaces.
type KnownPeer struct {
	Identity               vl1.Identity
	Protocol, Major, Minor uint8
	Revision               uint16
	Endpoints              []netip.AddrPort
}

// DecodeKnownPeer reads the record at the start of b, and returns its length. zerotier-one has a file with such a record for each peer, in its
// directory peers.d:
//
//	version 2, 1 byte | identity 71 | protocol 2 | major 2 | minor 2 | revision 2 | number of endpoints 2 | endpoints, 1 to 19 each
func DecodeKnownPeer(b []byte) (p KnownPeer, n int, err error) {
	const head = 1 + vl1.IdentityLen + 5*2
	if len(b) < head {
		return p, 0, vl1.ErrShort
	}
	if b[0] != 2 {
		return p, 0, fmt.Errorf("unknown version %d", b[0])
	}
	if p.Identity, _, err = vl1.DecodeIdentity(b[1:]); err != nil {
		return p, 0, err
	}
	numbers := b[1+vl1.IdentityLen : head]
	p.Protocol, p.Major, p.Minor = numbers[1], numbers[3], numbers[5]
	p.Revision = binary.BigEndian.Uint16(numbers[6:])
	n = head
	for range binary.BigEndian.Uint16(numbers[8:]) {
		ep, size, err := vl1.DecodeEndpoint(b[n:])
		if err != nil {
			return p, 0, err
		}
		if n += size; ep.IsValid() {
			p.Endpoints = append(p.Endpoints, ep)
		}
	}
	return p, n, nil
}

// DecodeKnownPeers reads consecutive records.
func DecodeKnownPeers(b []byte) (all []KnownPeer, err error) {
	for len(b) > 0 {
		p, n, err := DecodeKnownPeer(b)
		if err != nil {
			return nil, fmt.Errorf("peer %d: %w", len(all)+1, err)
		}
		all, b = append(all, p), b[n:]
	}
	return all, nil
}

// reconnector contacts peers. It belongs to the goroutine of [Root.Reconnect].
type reconnector struct {
	w        *worker
	prepared *session.Table
	attempts []attempt // sorted by due
	known    []KnownPeer
	answered int
	before   []formerPeer // the next one is the last
}

// attempt is a peer that was contacted and has not answered yet.
type attempt struct {
	s     *session.Session
	due   int64 // ms, of the next HELLO
	count int
	keep  bool // the session stays prepared after the last HELLO, because the log does not know the peer
}

// formerPeer is a peer of an earlier epoch of this member. There may be millions.
type formerPeer struct {
	address vl1.Address
	seen    uint32 // as in [table.Record]
}

// Reconnect contacts the peers that this member served before it started, and returns how many answered. It returns when those peers are
// served and in the log, or with an error when ctx ends. Call it once, when the log shows this member as up.
func (r *Root) Reconnect(ctx context.Context, known []KnownPeer) (answered int, err error) {
	c := &reconnector{w: r.newWorker(0), prepared: session.NewTable(math.MaxInt), known: known}
	r.prepared.Store(c.prepared)
	defer r.prepared.Store(nil)
	var validating sync.WaitGroup
	defer validating.Wait()
	if len(known) > 0 {
		w := r.newWorker(0)
		validating.Go(func() {
			lowerPriority(niceForStrangers)
			w.validateKnown(ctx, known)
		})
	}
	c.w.begin()
	c.before = c.w.formerPeers(ctx)
	tick := time.NewTicker(reconnectTick)
	defer tick.Stop()
	for len(c.known)+len(c.before)+len(c.attempts) > 0 {
		select {
		case <-ctx.Done():
			return c.answered, ctx.Err()
		case <-tick.C:
		}
		c.w.begin()
		if !r.shared.Fenced.Load() {
			c.contact()
		}
		c.w.end()
	}
	return c.answered, nil
}

// contact sends the HELLOs that are due, retries first.
func (c *reconnector) contact() {
	for len(c.attempts) > 0 && c.attempts[0].due <= c.w.Now {
		g := c.attempts[0]
		c.attempts = c.attempts[1:]
		switch {
		case c.prepared.Get(g.s.ID.Address) != g.s:
			c.answered++
		case g.count < maxAttempts:
			c.send(g)
		case !g.keep:
			c.prepared.Remove(g.s)
		}
	}
	for ; len(c.known) > 0 && c.hasBudget(); c.known = c.known[1:] {
		p := &c.known[0]
		var rec table.Record
		if c.w.View.Peer(p.Identity.Address, &rec) && (rec.V4.IsValid() || rec.V6.IsValid()) {
			continue // the record in the log is newer; a record without an endpoint does not count
		}
		if s := c.prepare(p.Identity, p.Endpoints[:min(len(p.Endpoints), maxKnownPaths)]...); s != nil {
			s.Marks.Set(session.MarkAssumed, true)
			if p.Protocol != 0 {
				s.Version.Store(session.PackVersion(p.Protocol, p.Major, p.Minor, p.Revision))
			}
			c.send(attempt{s: s, keep: true})
		}
	}
	for ; len(c.before) > 0 && c.hasBudget(); c.before = c.before[:len(c.before)-1] {
		var rec table.Record
		state := c.w.View.State()
		if !state.Peer(c.before[len(c.before)-1].address, &rec) || !servedBefore(state, &rec, c.w.Member) {
			continue
		}
		if s := c.prepare(vl1.Identity{Address: rec.Address, Key: rec.Key}, rec.V4, rec.V6); s != nil {
			s.Planet.Store(rec.Planet)
			s.TakeVersion(&rec)
			c.send(attempt{s: s})
		}
	}
}

func (c *reconnector) hasBudget() bool { return c.w.Pacer.Allows(pace.Reconnect, c.w.Now) }

// prepare adds the prepared session of a peer. It returns nil if the peer has a session already, or no endpoint that this member can reach.
func (c *reconnector) prepare(id vl1.Identity, endpoints ...netip.AddrPort) *session.Session {
	if c.w.Sessions.Get(id.Address) != nil {
		return nil
	}
	s := &session.Session{ID: id}
	s.Marks.Set(session.MarkLostPartners, true)
	for _, to := range endpoints {
		for port := range c.w.PortsFor(to) {
			s.AddPath(session.Origin{Addr: to, Port: port})
		}
	}
	if !s.HasPaths() {
		return nil
	}
	c.w.Pacer.Spend(pace.Reconnect)
	var err error
	if s.Key, err = c.w.Self.Agree(&id.Key); err != nil || c.prepared.Insert(s) != s {
		return nil
	}
	return s
}

// send sends a HELLO on all paths of a peer.
func (c *reconnector) send(g attempt) {
	for _, at := range g.s.AllPaths(nil) {
		c.w.ChallengeWithHello(g.s, at)
	}
	g.count++
	g.due = c.w.Now + attemptEvery
	c.attempts = append(c.attempts, g)
}

// preparedFor returns the prepared session of a peer, or nil.
func (r *Root) preparedFor(a vl1.Address) *session.Session {
	if t := r.prepared.Load(); t != nil {
		return t.Get(a)
	}
	return nil
}

// activate turns a prepared session into a regular one, after a packet with a valid MAC. It returns nil if that fails.
func (w *worker) activate(s *session.Session, from session.Origin) *session.Session {
	r := w.root
	if t := r.prepared.Load(); t == nil || !t.Remove(s) {
		return w.Sessions.Get(s.ID.Address) // another worker was faster
	}
	s.KeepOnly(from)
	if s = w.addSession(s, from, false); s == nil {
		w.Inc(SessionsFull)
	}
	return s
}

// formerPeers returns the peers that this member served before it started. It stops at the number that can be contacted before they all
// return by themselves.
func (w *worker) formerPeers(ctx context.Context) (all []formerPeer) {
	state := w.View.State()
	each := func(f func(formerPeer)) {
		placement.ScanPeers(ctx, state, func(r *table.Record) {
			if servedBefore(state, r, w.Member) {
				f(formerPeer{r.Address, r.LastSeen})
			}
		})
	}
	most := pace.Reconnect.Highest() * (reconnectFor / 1000)
	since, n := recentlySeen(state.Seconds(), state.Settings.KeepAlive, most, func(f func(uint32)) {
		each(func(p formerPeer) { f(p.seen) })
	})
	all = make([]formerPeer, 0, n)
	each(func(p formerPeer) {
		if p.seen >= since {
			all = append(all, p)
		}
	})
	slices.SortFunc(all, func(a, b formerPeer) int {
		return cmp.Or(cmp.Compare(a.seen, b.seen), cmp.Compare(a.address, b.address))
	})
	return all
}

// servedBefore reports whether this member was the last one to serve a peer. Failover contacts the peers of a restored cluster.
func servedBefore(state *fsm.State, r *table.Record, self table.MemberID) (yes bool) {
	for _, v6 := range [2]bool{false, true} {
		at, ok := state.Attached(r, v6)
		if ok && at != self {
			return false // another member serves it
		}
		yes = yes || at == self && placement.EndpointOf(r, v6).IsValid()
	}
	return yes && r.LastSeen > state.RestoredSeconds()
}

// validateKnown validates the identities of the known peers that have returned, and adds them to the log. It ends when all peers that are
// online must have returned.
func (w *worker) validateKnown(ctx context.Context, known []KnownPeer) {
	w.hasher = vl1.NewHasher()
	missing := make([]vl1.Address, len(known))
	for i := range known {
		missing[i] = known[i].Identity.Address
	}
	w.begin()
	for until := w.Now + reconnectFor; len(missing) > 0 && w.Now < until && wait.For(ctx, validateTick); w.begin() {
		missing = slices.DeleteFunc(missing, func(a vl1.Address) bool {
			s := w.Sessions.Get(a)
			if s == nil || ctx.Err() != nil {
				return false
			}
			if s.Marks.Has(session.MarkAssumed) {
				w.validateAssumed(s)
			}
			return true
		})
	}
}

// validateAssumed validates the identity of one session, and reports the peer to the log.
func (w *worker) validateAssumed(s *session.Session) {
	if !w.validate(&s.ID) {
		w.Sessions.Remove(s) // the owner of the address will send a HELLO
		return
	}
	s.Marks.Set(session.MarkAssumed, false)
	w.Inc(NewcomersAccepted)
	w.handoffs.PlaceAll(s)
	w.end()
}
