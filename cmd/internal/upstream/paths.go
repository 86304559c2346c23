package upstream

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// A client that gets a PUSH_DIRECT_PATHS without flags sends an ECHO to each endpoint in it, and changes nothing else. That opens its NAT.
// The members that get the ECHO measure the round trip, and tell the home. Through a foreign root such a push is an invitation, and on the
// direct path a survey. So a device is redirected only to a member that it is known to reach.

const (
	inviteGap   = 10 // between the invitations of one member
	inviteAgain = 1_000
	inviteLater = 300_000 // a device that only its root reaches

	surveyFor     = 1_000 // until the answers are in
	surveyEvery   = 30 * 60_000
	surveyMore    = 60_000 // after each of the first surveys, and for the members that did not fit into the last push
	firstSurveys  = 3      // at a new home: each has only one sample per member, which may be late or lost
	maxSurveyed   = 8      // a client takes so many endpoints of a kind from one push
	pushesForPins = 2      // are kept free in a row of pushes
)

// The NAT of a device may be open only to the root that it uses most, which can change. So invitations go through each root in turn, and
// then again after these pauses.
var invitePauses = [...]int64{4_000, 35_000, 80_000}

// invite plans invitations: one through each foreign root, and so many later ones.
func (l *loop) invite(d *device, later int, at int64) {
	d.inTurn = max(1, len(l.answering(nil, nil)))
	d.invitations, d.invited, d.inviteAt, d.hasTurn = d.inTurn+later, 0, at, false
}

// sendInvitation asks a device without a direct path to contact the members. It returns when to look again, as the other steps of a visit do.
func (l *loop) sendInvitation(d *device) int64 {
	c := d.quietest()
	switch {
	case d.main != nil || c == nil:
		d.invitations, d.lostPath = 0, packetpath.Origin{}
		return never
	case d.invitations == 0 && !d.online:
		return d.inviteAt + 1
	case d.invitations == 0 && l.now-d.inviteAt < inviteLater:
		return never
	case d.invitations == 0:
		d.invitations, d.invited, d.inTurn = 1, 0, 1
	}
	if !d.hasTurn && l.now >= d.inviteAt {
		l.inviteAt = max(l.inviteAt+inviteGap, l.now)
		d.inviteAt, d.hasTurn = l.inviteAt, true
	}
	if l.now < d.inviteAt {
		return d.inviteAt
	}
	if next, ok := l.dialRoot(l.w, d.Via, 1); ok && d.invited > 0 && l.now-d.relayed > justHeard {
		d.Via = next.Endpoint()
	}
	if endpoints := l.endpointsFor(d, true); d.online && len(endpoints) > 0 && c.mayPush(l.now, pushesForPins) {
		l.reopenNAT(d, c)
		l.sendRelayed(l.w, d, c, vl1.AppendPushDirectPaths(l.w.Packet(c.own, d.id.Address, vl1.VerbPushDirectPaths), endpoints...))
		l.awaitOffers(d)
	}
	if !d.online || d.invited >= d.inTurn && d.heard < d.since { // the answer shows whether it is online, also if it reaches no member
		l.sendRelayed(l.w, d, c, l.w.Packet(c.own, d.id.Address, vl1.VerbEcho))
	}
	d.invitations--
	d.invited++
	d.inviteAt, d.hasTurn = l.now+inviteAgain, false
	if later := d.invited - d.inTurn; later >= 0 {
		d.inviteAt = l.now + invitePauses[min(later, len(invitePauses)-1)]
	}
	return d.inviteAt
}

// survey has a device contact the other members, to find the nearest one.
func (l *loop) survey(d *device) int64 {
	if d.decideAt != 0 {
		return d.decideAt
	}
	draining := !slices.Contains(l.members.available, l.self)
	others := slices.ContainsFunc(l.members.available, func(id table.MemberID) bool { return id != l.self })
	c := d.quietest()
	switch {
	case d.main == nil || c == nil || !others:
		return never
	case !draining && l.now < d.surveyAt:
		return d.surveyAt
	case !draining && d.announceAt == 0: // the members need its identity first
		return l.now + watchEvery
	case !draining && d.surveys > 0 && l.now-c.pushed <= rowPause: // a rescue must find the row short, and counts only its own pushes
		return c.pushed + rowPause + 1
	}
	if endpoints := l.endpointsFor(d, false); len(endpoints) > 0 && c.mayPush(l.now, pushesForPins) {
		p := vl1.AppendPushDirectPaths(l.w.Packet(c.own, d.id.Address, vl1.VerbPushDirectPaths), endpoints...)
		l.sendDirect(l.w, d, c, d.main, p)
	}
	if len(d.main.echoIDs) == 0 && l.now-d.main.answered > checkedFor {
		l.challenge(l.w, d, c, d.main)
	}
	d.surveysHere++
	l.awaitOffers(d)
	return d.decideAt
}

func (l *loop) awaitOffers(d *device) {
	d.surveys++
	d.surveyedAt = l.now
	d.decideAt, d.surveyAt = l.now+surveyFor, l.nextSurvey(d)
}

// nextSurvey returns when a device is measured again. A member makes its first surveys only once, even if the device returns to it.
// Otherwise a line with jitter could move the device every minute.
func (l *loop) nextSurvey(d *device) int64 {
	if d.surveysHere < firstSurveys || d.surveys*(maxSurveyed-1) < len(l.members.available)-1 {
		return l.now + surveyMore
	}
	return l.now + surveyEvery + d.jitter(surveyEvery/4)
}

// endpointsFor returns the endpoints of members for a push. In a large cluster they take turns.
func (l *loop) endpointsFor(d *device, withOwn bool) (all []vl1.DirectPath) {
	add := func(e netip.AddrPort) {
		if record := (vl1.DirectPath{Endpoint: e}); !slices.Contains(all, record) {
			all = append(all, record)
		}
	}
	addMember := func(id table.MemberID) {
		for _, v6 := range [...]bool{false, true} {
			if m, ok := l.state.Member(id); ok {
				if e, ok := firstEndpoint(m, v6); ok {
					add(e)
				}
			}
		}
	}
	if withOwn {
		if addMember(l.self); l.speaking != nil && l.speaking.behindNAT {
			add(l.speaking.seenAt)
		}
	}
	others := slices.DeleteFunc(slices.Clone(l.members.available), func(id table.MemberID) bool { return id == l.self })
	for i := range min(len(others), maxSurveyed-1) {
		addMember(others[(d.surveys*(maxSurveyed-1)+i)%len(others)])
	}
	return all
}

func firstEndpoint(m *fsm.Member, v6 bool) (netip.AddrPort, bool) {
	i := slices.IndexFunc(m.Endpoints, func(e netip.AddrPort) bool { return e.Addr().Is6() == v6 })
	if i < 0 {
		return netip.AddrPort{}, false
	}
	return m.Endpoints[i], true
}

// openNAT sends an ECHO to the endpoint of a device that a root introduces. The device does the same, so both NATs open.
func (l *loop) openNAT(m vl1.Rendezvous) {
	to, ok := l.w.Dial(m.Endpoint)
	if scope := vl1.ScopeOf(m.Endpoint.Addr()); !ok || scope < vl1.ScopePseudoPrivate || scope == vl1.ScopeLinkLocal {
		return
	}
	d := l.device(m.Peer)
	if d == nil { // it comes with the first packet of a device, and the next one takes 30 s
		if len(l.introductions) < maxPending {
			l.introductions[m.Peer] = introduction{m, l.now}
		}
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if c := d.quietest(); c != nil && d.main == nil && d.path(to) == nil && d.rate.Take(l.now, 1, deviceRate, deviceBurst) {
		l.challenge(l.w, d, c, d.addPath(to, l.now))
	}
}

// keepMainPath keeps the NAT of a device open, and drops a path that does not answer.
func (l *loop) keepMainPath(d *device) int64 {
	at, c := d.main, d.quietest()
	if at == nil || c == nil {
		return never
	}
	if len(at.echoIDs) == 0 {
		due := min(at.heard+keepWarmAfter, max(c.heard+refreshAfter, at.echoed+keepWarmAfter))
		if len(d.unconfirmed) > 0 {
			due = d.pushedAt + checkAfter
		}
		if l.now < due {
			return due
		}
	} else {
		if overdue := at.echoed + at.rtt + echoWithin; l.now < overdue {
			return overdue
		}
		l.resend(d)
		if len(at.echoIDs) == maxUnanswered {
			d.dropMain()
			l.invite(d, 0, l.now)
			return l.now
		}
	}
	l.challenge(l.w, d, c, at)
	return l.now + at.rtt + echoWithin
}

// resend repeats the pushes that may have been lost, through a foreign root.
func (l *loop) resend(d *device) {
	for _, p := range d.unconfirmed {
		if c := d.contact(p.Source()); c != nil {
			l.sendRelayed(l.w, d, c, append(l.w.Packet(p.Source(), p.Dest(), p.Verb()), p.Payload()...))
		}
	}
	d.unconfirmed = nil
}
