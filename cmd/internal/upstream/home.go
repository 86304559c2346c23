package upstream

import (
	"cmp"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// A member becomes the home of a device that has none when it hears it, when the log declares the old home down, or when the old home
// hands it over. The new home then gets a direct path, and pins the device to it.

const (
	announceEvery = 60_000
	announcedFor  = 3*announceEvery + 20_000
	strayEvery    = 2_000
	visitEvery    = 60_000

	justHeard     = 10_000
	unusedFor     = 600_000 // without a request or a frame, after which a device has left all networks
	withoutHomeTo = 300_000 // how long an identity is kept that has no home

	// A device that uses a service is rescued first: it cannot resolve names, while the others only cannot be reconfigured.
	rescueOthersAfter = 200
	speakerRescues    = 3_000 // the successor may never have heard of the device
)

// housekeeping is what the visits of a device remember.
type housekeeping struct {
	online    bool  // its home has heard it, or has taken it from a member that had
	homeless  bool  // its home is down or silent
	lostAt    int64 // since when it is down
	since     int64 // when the home became this member, or when another home was last heard of
	announced placement

	announceAt int64
	strayed    vl1.Address // the identity to which it sent something that did not come directly to its home; 0: none
	strayedAt  int64
	remind     bool // its home has restarted, and knows nothing of it
	measured   bool // it has answered an ECHO, and this member is not its home

	invitations int // left to send
	invited     int // sent so far
	inTurn      int // the first ones, which go through one root after the other
	inviteAt    int64
	hasTurn     bool // inviteAt is a turn of [loop.inviteAt]

	lostPath packetpath.Origin // its main path before this member's address changed; zero once it has a new one

	repinAt int64 // when all identities are pinned again; 0: no need

	surveyedAt  int64
	surveyAt    int64
	decideAt    int64 // when the answers to the last survey are in; 0: there is none
	surveys     int
	surveysHere int                      // by this member on the direct path, since a member last became available
	offers      map[table.MemberID]int64 // round trips to other members
}

// visit does what is due for a device, and returns when the next visit is. It is called with the lock held.
func (l *loop) visit(d *device) (due int64, keep bool) {
	if l.root.Fenced() {
		return l.now + watchEvery, true
	}
	if d.left {
		l.tellAll(&message{Left: d.id.Address})
		return 0, false
	}
	d.paths = slices.DeleteFunc(d.paths, func(p *path) bool { return (p != d.main || d.Home != l.self) && l.now-p.heard > spareFor })
	if !slices.Contains(d.paths, d.main) {
		d.main = nil
	}
	d.contacts = slices.DeleteFunc(d.contacts, func(c *contact) bool { return l.c.identity(c.own) == nil }) // a controller was removed
	due = l.now + visitEvery
	if d.foreign.Load() && d.Home != l.self {
		due = min(due, l.considerTaking(d))
	}
	switch d.Home {
	case 0:
		return due, l.now-max(d.heard, d.added) < withoutHomeTo
	case l.self:
		return l.visitAtHome(d)
	}
	l.reportToHome(d)
	if len(d.paths) > 0 {
		due = min(due, l.now+spareFor)
	}
	return due, l.now-d.since < announcedFor || d.homeless && l.now-d.since < unusedFor
}

// considerTaking makes this member the home of a device that needs one. It returns when to look again.
func (l *loop) considerTaking(d *device) int64 {
	down := d.Home != 0 && !slices.Contains(l.members.up, d.Home)
	d.homeless = !slices.Contains(l.members.heard, d.Home)
	if !down {
		d.lostAt = 0
	} else if d.lostAt == 0 {
		d.lostAt = l.now
	}
	switch {
	case l.now < l.briefedAt && len(l.members.up) > 1:
		return l.briefedAt
	case d.homeless && l.now-d.needed < justHeard && l.mayTake(d):
		l.take(d)
		// Its root introduces it to the speaker, which makes an invitation needless.
		l.invite(d, 1, l.now+inviteAgain)
	case down && (l.members.successor(d.id.Address, d.Standby) == l.self || l.speaking != nil && l.now-d.lostAt >= speakerRescues):
		atomic.AddUint64(&l.counters.Rescues, 1)
		l.take(d)
		if c := d.contact(l.c.identities[0].Address); c != nil && c.used {
			l.invite(d, len(invitePauses), l.now)
		} else {
			l.invite(d, len(invitePauses), l.now+rescueOthersAfter)
		}
	case down && l.now-d.lostAt < speakerRescues:
		return d.lostAt + speakerRescues
	}
	return never
}

// mayTake reports whether this member may keep a device to itself. Without a leader it cannot let a new one in, and others may be able to.
func (l *loop) mayTake(d *device) bool {
	return l.state.Networks.Authorizes(d.id.Address) || l.cluster.Replica.Stats().LeaderID != ""
}

// take makes this member the home.
func (l *loop) take(d *device) {
	d.Term = l.nextTerm(d)
	l.setHome(d, l.self)
	d.online = true
}

func (l *loop) nextTerm(d *device) int64 { return max(d.Term+1, l.date().UnixMilli()) }

// setHome changes the home, and forgets what belonged to the old one.
func (l *loop) setHome(d *device, home table.MemberID) {
	switch l.self {
	case d.Home:
		l.homed.Add(-1)
	case home:
		d.needed = l.now
	}
	if home == l.self {
		l.homed.Add(1)
	}
	d.Home, d.unconfirmed = home, nil
	d.housekeeping = housekeeping{since: l.now, surveyAt: l.now, surveys: d.surveys, surveysHere: d.surveysHere}
	d.unpin()
}

// reportToHome tells the home what this member has seen of its device.
func (l *loop) reportToHome(d *device) {
	measured := d.measured && d.main != nil
	if measured || d.strayed != 0 || d.remind {
		news := newsOf(d)
		if news.Strayed = d.strayed; measured {
			news.RTT = d.main.rtt
		}
		l.tell(d.Home, &message{Device: news})
	}
	if d.remind {
		l.tellPairs(d, true, func(m *message) { l.tell(d.Home, m) })
	}
	d.measured, d.strayed, d.remind = false, 0, false
}

func (l *loop) visitAtHome(d *device) (due int64, keep bool) {
	if !d.online && d.heard >= d.since {
		d.online = true
		l.invite(d, 1, l.now)
	}
	offline := l.now-max(d.heard, d.since) > reachedFor || !d.online && d.invitations == 0 && l.now > d.inviteAt
	if offline || l.now-d.needed > unusedFor {
		if d.online {
			l.tellAll(&message{Left: d.id.Address, Term: d.Term})
		}
		return 0, false
	}
	l.followStray(d)
	if to := l.betterHome(d); to != 0 {
		l.handOver(d, to)
		return l.now, true
	}
	due = min(l.keepMainPath(d), l.pin(d), l.sendInvitation(d), l.survey(d), l.keepOrbit(d), l.joinComputers(d), l.now+visitEvery)
	if d.Endpoint = (netip.AddrPort{}); d.main != nil {
		d.Endpoint = d.main.Endpoint()
	}
	isUnknownToSome, isDue := d.announceAt == 0, l.now >= d.announceAt
	if d.online && (isDue || d.placement != d.announced) {
		l.tellAll(&message{Device: newsOf(d)})
		d.announced, d.announceAt = d.placement, l.now+announceEvery
	}
	if d.online {
		due = min(due, d.announceAt)
		l.tellPairs(d, isUnknownToSome, l.tellAll)
		l.tellSummary(d, isDue)
	}
	return due, true
}

// betterHome returns the member that should have a device, or 0. It ends a survey whose answers are in.
func (l *loop) betterHome(d *device) table.MemberID {
	draining := !slices.Contains(l.members.available, l.self)
	if draining && d.main == nil && d.online {
		return l.members.successor(d.id.Address, d.Standby)
	}
	onlyRelayed := d.main == nil && d.online && d.invitations == 0 && d.decideAt == 0
	if speaker := l.members.speaker; onlyRelayed && speaker != l.self { // that member gets its packets
		return speaker
	}
	if d.decideAt == 0 || l.now < d.decideAt {
		return 0
	}
	for _, c := range d.contacts {
		if d.main != nil && c.redirected && !c.pinned { // on its way, the redirect could be overtaken by that of the next home
			d.decideAt = l.now + watchEvery
			return 0
		}
	}
	offers := d.offers
	d.decideAt, d.offers = 0, nil
	var best table.MemberID
	for _, id := range l.members.available {
		if rtt, ok := offers[id]; ok && (best == 0 || rtt < offers[best]) {
			best = id
		}
	}
	if d.Standby = cmp.Or(best, d.Standby); d.Standby == 0 && d.surveys < 3 { // the others may not have known the device yet
		d.surveyAt = l.now
	}
	switch {
	case draining:
		return l.members.successor(d.id.Address, best)
	case best != 0 && (d.main == nil || isWorthAMove(&l.state.Settings.Steering, d.main.shorterRTT(), offers[best])):
		return best
	}
	return 0
}

// isWorthAMove applies the margins of steering to two round trips.
func isWorthAMove(s *fsm.Steering, here, there int64) bool {
	return s.Mode == fsm.SteeringOn && here-there > max(s.Margin.Milliseconds(), here*int64(s.MarginPercent)/100)
}

// handOver makes another member the home. If that one misses the news, it gets them again with the next packet of the device.
func (l *loop) handOver(d *device, to table.MemberID) {
	atomic.AddUint64(&l.counters.Moves, 1)
	l.resend(d)
	d.Term, d.Standby = l.nextTerm(d), l.self
	l.setHome(d, to)
	l.tellAll(&message{Device: newsOf(d)})
}
