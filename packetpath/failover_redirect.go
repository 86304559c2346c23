package packetpath

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// The second step of a [Failover]: the packets that bring a stranded peer to this member.

func (q *fifo) push(o strandedPeer) { q.all = append(q.all, o) }

// keyFor returns the key for packets to a peer. A standby has it already, and an agreement costs more than all the packets of a push.
func (c *Failover) keyFor(rec *table.Record) (vl1.Key, error) {
	if s := c.w.Sessions.Get(rec.Address); s != nil && s.ID.Key == rec.Key {
		return s.Key, nil
	}
	return c.w.Self.Agree(&rec.Key)
}

// sendDirect sends a direct packet to the endpoint in the log.
func (c *Failover) sendDirect(o *strandedPeer, rec *table.Record, key *vl1.Key) {
	w := c.w
	for i, to := range [2]netip.AddrPort{rec.V4, rec.V6} {
		if ![2]bool{o.v4, o.v6}[i] {
			continue
		}
		for port := range w.PortsFor(to) {
			p := w.Packet(o.peer, vl1.VerbNop)
			if o.of.Dead == restored { // the client may have this path already, and would not answer a NOP
				p = vl1.AppendWhois(w.Packet(o.peer, vl1.VerbWhois), w.Self.Address)
			}
			w.SealWith(session.Origin{Addr: to, Port: port}, key, vl1.SuiteSalsa, p)
		}
	}
}

// mayPush reports whether the client accepts a push now, and the self-redirects after it. The client counts all pushes in a row, including
// those that it refuses. rec has the count of earlier pushes.
func (c *Failover) mayPush(o *strandedPeer, rec *table.Record) bool {
	c.countRow(o, rec)
	return o.row+1+fsm.RescuePins <= fsm.PushesTaken
}

// countRow updates the number of pushes that the client has had in a row.
func (c *Failover) countRow(o *strandedPeer, rec *table.Record) {
	if c.w.Now-o.last > gateReopens {
		o.row = int8(fsm.PushesTaken - fsm.PushRoom(rec, c.w.View.State().Seconds()))
	}
}

// near returns a path on which a packet of this member reaches the peer now, or nil.
func (c *Failover) near(o *strandedPeer, try int) *session.Path {
	if s := c.w.Sessions.Get(o.peer); s != nil && try == 0 {
		if at := s.Route(c.w.Now); at != nil && c.w.Now-at.Heard.Load() < heardHere {
			return at
		}
	}
	return c.w.standbys.Path(o.peer)
}

// gone returns the endpoints of the failed member that the peer may have used, for a redirect that gives them a low priority.
//
// The first one stands twice. A client gives it the priority of the path that carries the redirect, plus 2, and that may be high from an
// earlier visit. The first entry removes that path, so the second one replaces the priority with 3.
func (c *Failover) gone(o *strandedPeer) (all []netip.AddrPort) {
	state := c.w.View.State()
	m, ok := state.Member(o.of.Dead)
	for i, had := range [2]bool{o.v4, o.v6} {
		if ok && had {
			if ep, ok := state.PublishedEndpoint(m, i == 1); ok {
				all = append(all, ep)
			}
		}
	}
	if len(all) == 0 {
		return nil
	}
	return slices.Insert(all, 0, all[0])
}

// sendPush sends a redirect on the path near, or through another root if near is nil.
func (c *Failover) sendPush(o *strandedPeer, try int, near *session.Path, via []netip.AddrPort, key *vl1.Key) bool {
	w := c.w
	if near != nil {
		v6 := !near.Addr.Addr().Is4()
		onlyThisFamily := [2]bool{!v6, v6} // on this path, a second endpoint would make the peer drop the first one
		p := w.failoverRedirect(o.peer, onlyThisFamily, near, c.gone(o))
		if p != nil {
			p.SetHops(1) // with hops 0, the peer would send HELLO to this member again
			w.SealWith(near.Origin, key, vl1.SuiteSalsa, p)
		}
		return p != nil
	}
	if len(via) == 0 {
		return false
	}
	to := via[try%len(via)]
	port, ok := w.PortFor(to)
	p := w.failoverRedirect(o.peer, [2]bool{o.v4, o.v6}, nil, c.gone(o))
	if !ok || p == nil {
		return false
	}
	w.SealWith(session.Origin{Addr: to, Port: port}, key, vl1.SuiteSalsa, p)
	return true
}

// failoverRedirect returns a packet that makes a peer use this member. at is the path of the peer here, or nil if there is none and its
// port is unknown. The packet lists the endpoints in gone first. That gives the paths to them a low priority, so that [Failover.pin]
// removes them.
func (w *worker) failoverRedirect(peer vl1.Address, families [2]bool, at *session.Path, gone []netip.AddrPort) vl1.Packet {
	state := w.View.State()
	self, ok := state.Member(w.Member)
	if !ok {
		return nil
	}
	var space [3 + 2*placement.MaxPorts]vl1.DirectPath
	paths := space[:0]
	for _, ep := range gone {
		paths = append(paths, core.RedirectPath(ep))
	}
	for i, had := range families {
		switch v6 := i == 1; {
		case !had:
		case at != nil && at.Addr.Addr().Is4() != v6:
			if to, ok := placement.EndpointFor(state, self.ID, v6, w.ArrivedBy(at)); ok {
				paths = append(paths, core.RedirectPath(to))
			}
		default:
			for to := range placement.AllPorts(state, self, v6) {
				paths = append(paths, core.RedirectPath(to))
			}
		}
	}
	if len(paths) == len(gone) {
		return nil
	}
	return vl1.AppendPushDirectPaths(w.Packet(peer, vl1.VerbPushDirectPaths), paths...)
}

// callIfDue repeats the knock or the invitation. First pushes have priority.
func (c *Failover) callIfDue(o *strandedPeer) {
	pause := max(callAgain, (c.w.Now-o.since)/4)
	if c.w.Now-o.called < pause || len(c.waiting) > 0 || !c.hasBudget() {
		return
	}
	var rec table.Record
	if !c.w.View.Peer(o.peer, &rec) {
		return
	}
	if key, err := c.keyFor(&rec); err == nil {
		c.spend()
		c.call(o, c.near(o, 0), &key)
	}
}

// call makes a peer contact this member without a redirect: by a knock on the path near, or by an invitation if near is nil.
func (c *Failover) call(o *strandedPeer, near *session.Path, key *vl1.Key) {
	w := c.w
	again := o.called != 0
	o.called = w.Now
	s := w.Sessions.Get(o.peer)
	if near != nil && s != nil {
		w.ReportSign(reset.Failover, s, near)
		if !again {
			return
		}
	}
	if self, ok := w.View.State().Member(w.Member); !ok || !w.Around.HasOtherRoot() || self.Draining() {
		return
	}
	if s != nil {
		w.standbys.Resign(s) // neither a standby nor a member that probes answers the ECHO
		handoff.CancelProbes(s)
	}
	for i, had := range [2]bool{o.v4, o.v6} {
		v6 := i == 1
		if had && s != nil && s.HeardSince(v6, w.Now-heardHere) == nil {
			s.Forget(v6) // on a confirmed path its ECHO would get an answer, and it would learn the path without its latency
		}
		if had {
			w.invite(o.peer, key, v6, 0)
		}
	}
}
