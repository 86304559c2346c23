package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// Without a quorum the log declares nobody down, so no failover begins. Then a standby that has not heard the member of a peer for some
// seconds offers itself, by a knock. That takes no peer from a member that lives: the peer keeps the path there if it answers, and a standby
// that is cut off claims a long round trip (takeover.go). The redirects that make the move last follow when the log has declared the member
// down.
//
// A knock costs a third of the packets of a whole failover. So the standbys of a crowd go on knocking after that, and all other steps wait
// until they have finished.

// knockFirstFrom is the number of peers that is a crowd. Fewer get their redirects within half a second.
const knockFirstFrom = 1_000

// offer holds the peers of a silent member for which this member is the standby.
type offer struct {
	sinceMs    int64
	shardsLeft int // of the sessions, still to be searched
	peers      []lost
	late       []lost // the log names another successor, which may be a standby, too; it goes first
}

// offerToLost knocks at the peers of members that have been silent for long.
func (c *Failover) offerToLost() {
	w := c.w
	for member := range c.offers {
		if w.Around.Hears(member) && c.incarnations[member].up {
			delete(c.offers, member)
		}
	}
	if w.Fenced.Load() || w.View.State().Settings.RescueRate == 0 {
		return
	}
	for _, member := range w.Around.Lost {
		if c.offers[member] == nil && c.incarnations[member].up {
			c.offers[member] = &offer{sinceMs: w.Now, shardsLeft: session.Shards}
		}
	}
	for member, o := range c.offers {
		for o.shardsLeft > 0 && c.mayKnock() {
			o.shardsLeft--
			w.standbys.UnparkPeersOf(member, o.shardsLeft)
			w.Sessions.Each(o.shardsLeft, func(s *session.Session) { c.offerTo(s, member, o) })
		}
		for len(o.late) > 0 && w.Now-o.sinceMs >= pushTimes[1] && c.mayKnock() {
			peer := o.late[len(o.late)-1]
			o.late = o.late[:len(o.late)-1]
			if w.MemberOf(peer.peer, !peer.v4) == member {
				c.knockAsStandby(peer, o)
			}
		}
	}
}

// mayKnock reports whether the queue of resets is short. A peer may be served in another way before a long one gets to it.
func (c *Failover) mayKnock() bool { return c.w.Resets.Len() < c.w.Pacer.Rate(pace.Resets)/4 }

// knockAtCrowd knocks at the next peers of a crowd, and reports whether the other steps of the failover must wait.
func (c *Failover) knockAtCrowd() (isKnocking bool) {
	w := c.w
	if len(c.crowd) > 0 {
		c.knockedMs = w.Now
	}
	for len(c.crowd) > 0 && c.mayKnock() {
		peer := c.crowd[len(c.crowd)-1]
		c.crowd = c.crowd[:len(c.crowd)-1]
		if len(c.crowd) == 0 {
			c.crowd = nil // free the memory
		}
		at, s := w.standbys.Path(peer), w.Sessions.Get(peer)
		if at != nil && s != nil && s.Reach.SinceCalled(w.Now) >= core.FailureInLog { // or it has had the offer
			w.ReportSign(reset.MemberLost, s, at)
		}
	}
	return w.Now-c.knockedMs < pushTimes[1] // then the log has those that have answered
}

// offerTo knocks at a peer of the silent member, now or later. A former standby stays one for a while. If two knocked at once, both would
// redirect the peer to themselves, and it might stay with the one that the log does not name.
func (c *Failover) offerTo(s *session.Session, member table.MemberID, o *offer) {
	w, state := c.w, c.w.View.State()
	c.reportFailure(s, member)
	var rec table.Record
	if w.standbys.Path(s.ID.Address) == nil || !state.PeerKeyless(s.ID.Address, &rec) {
		return
	}
	peer := lost{peer: s.ID.Address, v4: w.MemberOf(s.ID.Address, false) == member, v6: w.MemberOf(s.ID.Address, true) == member}
	switch {
	case !peer.v4 && !peer.v6:
	case w.Rules.Of(state).Successor(&rec, peer.v4, peer.v6, member) == w.Member:
		c.knockAsStandby(peer, o)
	default:
		o.late = append(o.late, peer)
	}
}

func (c *Failover) knockAsStandby(peer lost, o *offer) {
	s, at := c.w.Sessions.Get(peer.peer), c.w.standbys.Path(peer.peer)
	if s != nil && at != nil {
		o.peers = append(o.peers, peer)
		c.w.ReportSign(reset.MemberLost, s, at)
	}
}

// reportFailure reports a client of this member that may also have a path to a failed one. One that this member has just taken may have a
// path to any member: the one that gets its keepalives would take it back, unless that has failed since.
func (c *Failover) reportFailure(s *session.Session, failed table.MemberID) {
	w := c.w
	isSilent := !c.incarnations[failed].up || !w.Around.Hears(failed) // a member that has only begun another epoch still relays
	wasJustTaken := s.Claimed.Since(w.Now) < reset.KeepaliveOverdue+core.FailureInLog
	switch {
	case s.Reach.HasFormer(failed):
		w.ReportSign(reset.FormerMemberFailed, s, nil)
	case isSilent && wasJustTaken:
		w.ReportSign(reset.MemberFailedAtArrival, s, nil)
	}
}

// collectOffered adds the peers that have taken the offer, because they still need their pins. The log may have them here already, so
// no scan finds them.
func (c *Failover) collectOffered(failure *FailoverReport) {
	o := c.offers[failure.Dead]
	delete(c.offers, failure.Dead)
	if o == nil {
		return
	}
	for _, peer := range o.peers {
		peer.of, peer.seen = failure, answersStandby
		if at, _ := c.settledAt(&strandedPeer{lost: peer}); at == c.w.Member {
			failure.Peers++
			c.w.Inc(RescuesBegun)
			c.waiting = append(c.waiting, peer)
		}
	}
}
