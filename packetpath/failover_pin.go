package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// The last step of a [Failover]: the packets that make a peer that has arrived drop its paths to the failed member.

// resetArrived makes a peer drop its dead paths.
func (c *Failover) resetArrived(o strandedPeer) {
	s := c.w.Sessions.Get(o.peer)
	if s == nil {
		return
	}
	if o.of.Dead != restored {
		s.Reach.NoteFormer(o.of.Dead) // the client may refuse the pins
	}
	c.w.ReportSign(reset.FailoverArrived, s, nil)
}

// pin redirects a peer that has arrived to this member again, so that the client drops the path to the failed member.
func (c *Failover) pin(o strandedPeer) {
	w := c.w
	s := w.Sessions.Get(o.peer)
	state := w.View.State()
	if _, ok := state.Member(w.Member); s == nil || !ok {
		return
	}
	var rec table.Record
	if state.PeerKeyless(o.peer, &rec) {
		c.countRow(&o, &rec)
	}
	if at, ok := placement.AttachedAnywhere(state, &rec); ok && at != w.Member && w.Now-o.since > gateReopens {
		return // it has moved on while it accepted no pushes
	}
	if o.pinned == 0 && o.row+fsm.RescuePins > fsm.PushesTaken || o.row >= fsm.PushesTaken {
		o.due = w.Now + gateReopens + 1
		c.blocked.push(o)
		return
	}
	for _, v6 := range [2]bool{false, true} {
		at := s.HeardSince(v6, max(o.since, w.Now-session.PathExpiry))
		if at == nil || o.row >= fsm.PushesTaken {
			continue
		}
		to, ok := w.OwnEndpoint(at, v6)
		if !ok {
			continue
		}
		s.Main[session.Index(v6)].Store(at) // later redirects must use this socket: on another one the priority starts at the lowest again
		var gone []netip.AddrPort
		if o.pinned == 0 {
			gone = c.gone(&o) // the peer may have come by a direct packet, not by a redirect
		}
		var offered []netip.AddrPort
		if o.pinned == fsm.RescuePins-1 { // a further pin would remove the new path
			offered = c.lostFamilies(&o, s, at)
		}
		c.selfRedirect(s, at, to, gone, offered)
		o.last = w.Now
		o.row++
	}
	o.due = w.Now + pinAgain
	if o.pinned++; o.pinned < fsm.RescuePins {
		c.pinning.push(o)
	} else {
		o.since = w.Now
		c.settling.push(o)
	}
}

// pinSettled handles a peer that the log has here before its first push.
func (c *Failover) pinSettled(o strandedPeer) {
	w := c.w
	hasCome := (o.v4 && w.MemberOf(o.peer, false) == w.Member) || (o.v6 && w.MemberOf(o.peer, true) == w.Member)
	if !hasCome || o.seen != answersStandby {
		c.pinOtherFamily(o)
		return
	}
	c.spend()
	o.since = w.Now - heardHere // it has followed a knock
	c.pin(o)
}

// pinOtherFamily handles a peer whose other address family is attached here: it makes the client drop its path to the failed member.
// Otherwise the client prefers that path until it has been silent for 19 s.
func (c *Failover) pinOtherFamily(o strandedPeer) {
	w := c.w
	state, s := w.View.State(), w.Sessions.Get(o.peer)
	c.resetArrived(o)
	var rec table.Record
	if s == nil || !state.PeerKeyless(o.peer, &rec) || !c.mayPush(&o, &rec) {
		return
	}
	at := s.Freshest(!o.v6, w.Now)
	if at == nil {
		return
	}
	if to, ok := w.OwnEndpoint(at, !o.v6); ok {
		c.spend()
		c.selfRedirect(s, at, to, nil, c.lostFamilies(&o, s, at))
	}
}

// lostFamilies returns the endpoint of this member in each family that a peer had at the failed member, and has not used here since. The
// client would try such a family again only after minutes, and be cut off if the other one broke meanwhile.
func (c *Failover) lostFamilies(o *strandedPeer, s *session.Session, at *session.Path) (endpoints []netip.AddrPort) {
	for i, had := range [2]bool{o.v4, o.v6} {
		v6 := i == 1
		if !had || s.HeardSince(v6, o.since) != nil {
			continue
		}
		if own, ok := c.w.OwnEndpoint(at, v6); ok {
			endpoints = append(endpoints, own)
		}
	}
	return endpoints
}

// selfRedirect redirects a peer to the endpoint that it uses here. That raises the priority of the path by 2, and the client drops paths
// of lower priority. After a redirect to one of the endpoints in gone, the path starts again with priority 3. The client tries the offered
// endpoints from all its sockets, and adds them as further paths.
func (c *Failover) selfRedirect(s *session.Session, at *session.Path, to netip.AddrPort, gone, offered []netip.AddrPort) {
	var space [6]vl1.DirectPath
	paths := space[:0]
	for _, ep := range gone {
		paths = append(paths, core.RedirectPath(ep))
	}
	paths = append(paths, core.RedirectPath(to))
	if len(gone) > 0 {
		paths = append(paths, core.RedirectPath(to))
	}
	for _, endpoint := range offered {
		paths = append(paths, vl1.DirectPath{Endpoint: endpoint})
	}
	c.w.SendRedirect(at.Origin, s, paths...)
	c.w.Inc(RescuePins)
}

// settle waits until the log has the peer here. Then it reports the priority of the path and the number of pushes, which the next handoff
// needs.
func (c *Failover) settle(state *fsm.State, o strandedPeer) {
	var r table.Record
	if !state.Peer(o.peer, &r) {
		return
	}
	reported := false
	for _, v6 := range [2]bool{false, true} {
		if id, ok := state.Attached(&r, v6); ok && id == c.w.Member {
			c.steps = append(c.steps, fsm.Handoff{Address: o.peer, Step: fsm.HandoffRescued, V6: v6, From: id, Epoch: placement.EpochOf(&r, v6)})
			reported = true
		}
	}
	o.due = c.w.Now + failoverTick.Milliseconds()
	if !reported && c.w.Now-o.since < core.SettleFor {
		c.settling.push(o)
	}
}
