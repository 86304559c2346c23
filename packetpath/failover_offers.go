package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/reset"
)

// Without a quorum the log declares nobody down, so no failover begins. Then a standby that has not heard the member of a peer for some
// seconds offers itself, by a knock. That takes no peer from a member that lives: the peer keeps the path there if it answers, and a standby
// that is cut off claims a long round trip (takeover.go). The redirects that make the move last follow when the log has declared the member
// down.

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
		if w.around.hears(member) && c.incarnations[member].up {
			delete(c.offers, member)
		}
	}
	if w.root.fenced.Load() || w.root.view.State().Settings.RescueRate == 0 {
		return
	}
	for _, member := range w.around.lost {
		if c.offers[member] == nil && c.incarnations[member].up {
			c.offers[member] = &offer{sinceMs: w.now, shardsLeft: sessionShards}
		}
	}
	offersAhead := w.root.pacer.Rate(pace.Resets) / 4 // in the queue of resets. The member may be back before later ones are due
	for member, o := range c.offers {
		for o.shardsLeft > 0 && w.root.resets.Len() < offersAhead {
			o.shardsLeft--
			w.root.parked.each(o.shardsLeft, func(p *parkedStandby) {
				if w.memberOfParked(p) == member {
					w.root.unpark(p)
				}
			})
			w.root.sessions.each(o.shardsLeft, func(s *session) { c.offerTo(s, member, o) })
		}
		for len(o.late) > 0 && w.now-o.sinceMs >= pushTimes[1] && w.root.resets.Len() < offersAhead {
			peer := o.late[len(o.late)-1]
			o.late = o.late[:len(o.late)-1]
			if w.memberOf(peer.peer, !peer.v4) == member {
				c.knockAsStandby(peer, o)
			}
		}
	}
}

// offerTo knocks at a peer of the silent member, now or later. A former standby stays one for a while. If two knocked at once, both would
// redirect the peer to themselves, and it might stay with the one that the log does not name.
func (c *Failover) offerTo(s *session, member table.MemberID, o *offer) {
	w, state := c.w, c.w.root.view.State()
	c.reportFailure(s, member)
	var rec table.Record
	if w.root.standbyPath(s.id.Address) == nil || !state.PeerKeyless(s.id.Address, &rec) {
		return
	}
	peer := lost{peer: s.id.Address, v4: w.memberOf(s.id.Address, false) == member, v6: w.memberOf(s.id.Address, true) == member}
	switch {
	case !peer.v4 && !peer.v6:
	case w.root.successorFor(state, &rec, peer.v4, peer.v6, member) == w.root.member:
		c.knockAsStandby(peer, o)
	default:
		o.late = append(o.late, peer)
	}
}

func (c *Failover) knockAsStandby(peer lost, o *offer) {
	s, at := c.w.root.sessions.get(peer.peer), c.w.root.standbyPath(peer.peer)
	if s != nil && at != nil {
		o.peers = append(o.peers, peer)
		c.w.root.reportSign(reset.MemberLost, s, at)
	}
}

// reportFailure reports a client of this member that may also have a path to a failed one. One that this member has just taken may have a
// path to any member: the one that gets its keepalives would take it back, unless that has failed since.
func (c *Failover) reportFailure(s *session, failed table.MemberID) {
	w := c.w
	isSilent := !c.incarnations[failed].up || !w.around.hears(failed) // a member that has only begun another epoch still relays
	wasJustTaken := s.claimed.since(w.now) < reset.KeepaliveOverdue+failureInLog
	switch {
	case s.reach.HasFormer(failed):
		w.root.reportSign(reset.FormerMemberFailed, s, nil)
	case isSilent && wasJustTaken:
		w.root.reportSign(reset.MemberFailedAtArrival, s, nil)
	}
}

// pinOffered completes the failover of the peers that have taken the offer. The log may have them here already, so no scan finds them.
func (c *Failover) pinOffered(failure *FailoverReport) {
	o := c.offers[failure.Dead]
	delete(c.offers, failure.Dead)
	if o == nil {
		return
	}
	for _, peer := range o.peers {
		peer.of = failure
		stranded := strandedPeer{lost: peer, since: o.sinceMs, due: c.w.now}
		if at, _ := c.settledAt(&stranded); at == c.w.root.member {
			failure.Peers++
			c.w.inc(RescuesBegun)
			c.found(&stranded, at)
			c.pinning.push(stranded)
		}
	}
}
