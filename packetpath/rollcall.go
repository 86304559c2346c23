package packetpath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/packetpath/internal/session"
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
	s      *session.Session
	at     *session.Path
	called int64 // ms, when it was last called
}

// hasAnswered reports whether the client has answered anything since the call. A late answer counts, although the path has forgotten the
// ECHO: it shows that packets pass in both directions.
func (e rollEntry) hasAnswered() bool {
	v6 := e.at.IsIPv6()
	isStillInUse := e.s.Family(v6).Load() == e.at // otherwise the answer may have come at another endpoint
	return e.at.Proved.Load() >= e.called || (isStillInUse && !e.s.Marks.Has(session.MarkCalled(v6)))
}

// noteAnswerToRollCall takes any OK on the path that relays use.
func noteAnswerToRollCall(s *session.Session, from session.Origin) {
	if at := s.Family(from.IsIPv6()).Load(); at != nil && at.Origin == from {
		s.Marks.Set(session.MarkCalled(from.IsIPv6()), false)
	}
}

// Attendance is the result of a roll call at one endpoint.
type Attendance struct {
	Answered        int
	Silent          []vl1.Address // without those that have moved to another member since the call
	SilentAddresses int           // the different IP addresses of all clients that have not answered
}

// NewRollCall returns a roll call without clients.
func (r *Root) NewRollCall() *RollCall { return &RollCall{w: r.newWorker(0)} }

// Choose chooses clients for each endpoint, and returns the endpoints that have any. The other methods refer to this choice.
func (c *RollCall) Choose(endpoints []netip.AddrPort) (used []netip.AddrPort) {
	c.w.begin()
	defer c.w.end()
	c.rolls = make([]roll, len(endpoints))
	seen := 0
	for range session.Shards {
		c.shard = (c.shard + 1) % session.Shards
		c.w.Sessions.Each(c.shard, func(s *session.Session) {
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
func (c *RollCall) enrol(s *session.Session, endpoints []netip.AddrPort) {
	w := c.w
	for _, v6 := range [2]bool{false, true} {
		at := session.Live(s.Family(v6), w.Now)
		if at == nil || at.TCP || s.Away(at.Addr.Addr(), w.Now) {
			continue
		}
		i := w.root.endpointOfPath(at, endpoints)
		if i < 0 || len(c.rolls[i].clients) == rollSize || !w.AttachedHere(s, v6) {
			continue
		}
		r := &c.rolls[i]
		r.used = true
		if w.Now-at.Heard.Load() < rollFresh {
			r.clients = append(r.clients, rollEntry{s: s, at: at})
		}
	}
}

// endpointOfPath returns the index of the endpoint to which a client sends on a path, or -1. Behind a NAT, only family and port tell.
func (r *Root) endpointOfPath(at *session.Path, endpoints []netip.AddrPort) int {
	port := r.shared.ArrivedBy(at)
	local := r.localAddr(at)
	behindNAT := local.IsPrivate() && !at.Addr.Addr().IsPrivate()
	if i := slices.Index(endpoints, netip.AddrPortFrom(local, port)); i >= 0 && !behindNAT {
		return i
	}
	fits := func(e netip.AddrPort) bool { return e.Port() == port && e.Addr().Is4() == at.Addr.Addr().Is4() }
	if i := slices.IndexFunc(endpoints, func(e netip.AddrPort) bool { return fits(e) && !e.Addr().IsPrivate() }); i >= 0 && behindNAT {
		return i
	}
	return slices.IndexFunc(endpoints, fits)
}

// localAddr returns the address of this machine at which the packets of a UDP path arrive.
func (r *Root) localAddr(at *session.Path) netip.Addr {
	if at.Local.IsValid() {
		return at.Local
	}
	return r.shared.Listeners[at.Port].Addr.Addr()
}

// Overdue reports whether a client has left a keep-alive unanswered since the last call, and no client of its endpoint has answered one
// since. It sends nothing.
func (c *RollCall) Overdue() bool {
	now := c.w.Clock()
	for i := range c.rolls {
		var unanswered, answered int64
		for _, e := range c.rolls[i].clients {
			answered = max(answered, e.at.Proved.Load())
			sent := e.at.Echoed.Load()
			if e.at.Missed.Load() > 0 && now-sent >= rollLate {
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
	c.called = c.w.Clock()
	for i := range c.rolls {
		for j := range c.rolls[i].clients {
			e := &c.rolls[i].clients[j]
			e.called = c.called
			e.s.Marks.Set(session.MarkCalled(e.at.IsIPv6()), true)
		}
	}
	c.Repeat()
}

// Repeat sends another ECHO to those that have not answered the call.
func (c *RollCall) Repeat() {
	c.w.begin()
	defer c.w.end()
	for i := range c.rolls {
		for _, e := range c.rolls[i].clients {
			if !e.hasAnswered() {
				c.w.EchoAsRelayed(e.s, e.at)
			}
		}
	}
}

// Attendance returns who has answered the last call so far, by endpoint.
func (c *RollCall) Attendance() []Attendance {
	all := make([]Attendance, len(c.rolls))
	for i := range c.rolls {
		addresses := map[netip.Addr]bool{}
		for _, e := range c.rolls[i].clients {
			if e.hasAnswered() {
				all[i].Answered++
				continue
			}
			addresses[e.at.Addr.Addr()] = true
			if c.isExpected(e) {
				all[i].Silent = append(all[i].Silent, e.s.ID.Address)
			}
		}
		all[i].SilentAddresses = len(addresses)
	}
	return all
}

// isExpected reports whether a client still belongs to this member.
func (c *RollCall) isExpected(e rollEntry) bool {
	return !e.s.Away(e.at.Addr.Addr(), c.w.Clock()) && c.w.AttachedHere(e.s, e.at.IsIPv6())
}

// Released are the chosen clients of an endpoint, after other members were asked to take them.
type Released struct{ clients []rollEntry }

// Release asks other members to offer themselves to the chosen clients of an endpoint, which is given by its index.
func (c *RollCall) Release(endpoint int) *Released {
	clients := slices.Clone(c.rolls[endpoint].clients)
	for _, e := range clients {
		if c.isExpected(e) {
			c.w.repairs.AskOthersToTake(e.s, e.at)
		}
	}
	return &Released{clients}
}

// Peers returns their addresses.
func (r *Released) Peers() (all []vl1.Address) {
	for _, e := range r.clients {
		all = append(all, e.s.ID.Address)
	}
	return all
}

// HasAnyAnswered reports whether one of them has answered here since the last call.
func (r *Released) HasAnyAnswered() bool {
	return slices.ContainsFunc(r.clients, rollEntry.hasAnswered)
}

// HeardSince reports whether a chosen client of an endpoint, given by its index, has answered since then.
func (c *RollCall) HeardSince(endpoint int, since time.Time) bool {
	then := c.w.Clock() - time.Since(since).Milliseconds()
	return slices.ContainsFunc(c.rolls[endpoint].clients, func(e rollEntry) bool { return e.at.Proved.Load() > then })
}
