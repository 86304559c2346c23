package packetpath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	rollSize  = 16     // clients per endpoint that a roll call asks
	rollScan  = 20_000 // most sessions among which they are chosen
	rollFresh = 45_000 // ms since the last packet of such a client: one keep-alive, with room for the visit that sends it
	rollLate  = 1_000  // ms after which the answer to a keep-alive is overdue
)

// RollCall finds out whether the clients of this member still reach its endpoints. It follows a few clients of each endpoint. One
// goroutine owns it.
type RollCall struct {
	w      *worker
	rolls  []roll
	shard  int   // where the next choice begins
	called int64 // ms, of the last call
}

// roll holds the chosen clients of one endpoint.
type roll struct {
	used    bool // it has clients, even if none was heard lately
	clients []rollEntry
}

type rollEntry struct {
	s  *session
	at *path
}

// Attendance is the result of a roll call at one endpoint.
type Attendance struct {
	Answered        int
	Silent          []vl1.Address
	SilentAddresses int // the different IP addresses of these clients
}

// NewRollCall returns a roll call without clients.
func (r *Root) NewRollCall() *RollCall { return &RollCall{w: r.newWorker(0)} }

// Choose chooses clients for each endpoint, and returns the endpoints that have any. The other methods refer to this choice.
func (c *RollCall) Choose(endpoints []netip.AddrPort) (used []netip.AddrPort) {
	c.w.begin()
	defer c.w.end()
	c.rolls = make([]roll, len(endpoints))
	seen := 0
	for range sessionShards {
		c.shard = (c.shard + 1) % sessionShards
		c.w.root.sessions.each(c.shard, func(s *session) {
			seen++
			c.enrol(s, endpoints)
		})
		if seen >= rollScan {
			break
		}
	}
	for i := range c.rolls {
		if c.rolls[i].used {
			used = append(used, endpoints[i])
		}
	}
	return used
}

// enrol adds a client to the rolls of the endpoints that it uses.
func (c *RollCall) enrol(s *session, endpoints []netip.AddrPort) {
	w := c.w
	for _, v6 := range [2]bool{false, true} {
		at := live(s.family(v6), w.now)
		if at == nil || at.tcp || s.away(at.addr.Addr(), w.now) {
			continue
		}
		i := w.root.endpointOfPath(at, endpoints)
		if i < 0 || len(c.rolls[i].clients) == rollSize || !w.attachedHere(s, v6) {
			continue
		}
		r := &c.rolls[i]
		r.used = true
		if w.now-at.heard.Load() < rollFresh {
			r.clients = append(r.clients, rollEntry{s, at})
		}
	}
}

// endpointOfPath returns the index of the endpoint to which a client sends on a path, or -1. Behind a NAT, only family and port tell.
func (r *Root) endpointOfPath(at *path, endpoints []netip.AddrPort) int {
	port := r.arrivedBy(at)
	local := r.localAddr(at)
	behindNAT := local.IsPrivate() && !at.addr.Addr().IsPrivate()
	if i := slices.Index(endpoints, netip.AddrPortFrom(local, port)); i >= 0 && !behindNAT {
		return i
	}
	fits := func(e netip.AddrPort) bool { return e.Port() == port && e.Addr().Is4() == at.addr.Addr().Is4() }
	if i := slices.IndexFunc(endpoints, func(e netip.AddrPort) bool { return fits(e) && !e.Addr().IsPrivate() }); i >= 0 && behindNAT {
		return i
	}
	return slices.IndexFunc(endpoints, fits)
}

// localAddr returns the address of this machine at which the packets of a UDP path arrive.
func (r *Root) localAddr(at *path) netip.Addr {
	if at.local.IsValid() {
		return at.local
	}
	return r.sockets.listeners[at.port].addr.Addr()
}

// Overdue reports whether a client has left a keep-alive unanswered since the last call, and no client of its endpoint has answered one
// since. It sends nothing.
func (c *RollCall) Overdue() bool {
	now := c.w.root.clock()
	for i := range c.rolls {
		var unanswered, answered int64
		for _, e := range c.rolls[i].clients {
			answered = max(answered, e.at.proved.Load())
			sent := e.at.echoed.Load()
			if e.at.missed.Load() > 0 && now-sent >= rollLate {
				unanswered = max(unanswered, sent)
			}
		}
		if unanswered > max(answered, c.called+rollLate) {
			return true
		}
	}
	return false
}

// Call sends an ECHO to all chosen clients. It brings no client back that has left the endpoint.
func (c *RollCall) Call() {
	c.called = c.w.root.clock()
	c.Repeat()
}

// Repeat sends another ECHO to those that have not answered the call.
func (c *RollCall) Repeat() {
	c.w.begin()
	defer c.w.end()
	for i := range c.rolls {
		for _, e := range c.rolls[i].clients {
			if e.at.proved.Load() < c.called {
				c.w.echoAsRelayed(e.s, e.at)
			}
		}
	}
}

// Attendance returns who has answered the last call so far, by endpoint. A client that has moved to another member does not count.
func (c *RollCall) Attendance() []Attendance {
	all := make([]Attendance, len(c.rolls))
	now := c.w.root.clock()
	for i := range c.rolls {
		addresses := map[netip.Addr]bool{}
		for _, e := range c.rolls[i].clients {
			from := e.at.addr.Addr()
			switch {
			case e.at.proved.Load() >= c.called:
				all[i].Answered++
			case !e.s.away(from, now) && c.w.attachedHere(e.s, !from.Is4()):
				all[i].Silent = append(all[i].Silent, e.s.id.Address)
				addresses[from] = true
			}
		}
		all[i].SilentAddresses = len(addresses)
	}
	return all
}

// HeardSince reports whether a chosen client of an endpoint, given by its index, has answered since then.
func (c *RollCall) HeardSince(endpoint int, since time.Time) bool {
	then := c.w.root.clock() - time.Since(since).Milliseconds()
	return slices.ContainsFunc(c.rolls[endpoint].clients, func(e rollEntry) bool { return e.at.proved.Load() > then })
}
