package repair

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// heardHere is the time for which the NAT of a device stays open after a packet from it.
const heardHere = 20 * timing.Second

// stranded is the part of a [device] that its search needs.
type stranded struct {
	of        *failure      // nil: there is no search
	isCounted bool          // in the report of the failure
	isLate    bool          // another member reports it
	waitsIn   recovery.Lane // for its turn; Prompt: it does not wait
	wasCalled bool
	families  [2]bool       // that it had at the failed member
	near      *session.Path // as of this step: on which a packet of this member reaches it; nil: none

	outranksPins bool // its path to the failed member has so high a priority that the pins alone would not remove it

	pushedMs int64 // of the last redirect
	pushes   int   // in a row
}

// admitStranded begins the search for a device, unless one for the same failure runs, or has brought the device here.
func (l *Loop) admitStranded(d *device, t task) recovery.Event {
	if t.Kind == recovery.CallTurn {
		d.waitsIn = recovery.Prompt
		return t.Event
	}
	isCounted := t.isCounted
	if t.of.takePinned(d.address) && d.of != t.of {
		if isCounted {
			t.of.count(func(r *FailoverReport) { r.Peers-- })
		}
		return recovery.Event{}
	}
	if d.of == t.of {
		if isCounted && d.isCounted {
			t.of.count(func(r *FailoverReport) { r.Peers-- })
		} else if isCounted {
			l.beginCounting(d)
		}
		return recovery.Event{Kind: recovery.CallTurn}
	}
	if isCounted && !t.of.isRestart {
		l.Inc(stats.RescuesBegun)
	}
	if d.s != nil && t.of.member != 0 {
		d.s.EndSilenceFor(t.of.member) // it would also hold back the offer
	}
	l.leaveSearch(d)
	d.stranded = stranded{of: t.of, isCounted: isCounted, isLate: t.IsLate, families: t.families, pushedMs: d.pushedMs, pushes: d.pushes}
	return t.Event
}

// beginCounting adds what has happened to a device before the log had the failure to the report.
func (l *Loop) beginCounting(d *device) {
	d.isCounted = true
	l.Inc(stats.RescuesBegun)
	if d.wasCalled {
		d.of.count(func(r *FailoverReport) { r.Pushed++ })
	}
	if !d.IsStranded() {
		l.countEnd(d, recovery.Arrived)
	}
}

// leaveSearch ends a search without a result.
func (l *Loop) leaveSearch(d *device) {
	if d.of != nil && d.isCounted && d.IsStranded() {
		d.of.count(func(r *FailoverReport) { r.Peers-- })
	}
	d.of = nil
}

// locate returns the whereabouts of a stranded device.
func (l *Loop) locate(d *device) (w recovery.Whereabouts) {
	d.near = nil
	if d.of == nil {
		return w
	}
	var rec table.Record
	state := l.View.State()
	isRecorded := state.PeerKeyless(d.address, &rec)
	priority := max(rec.Handoff.Prio(false), rec.Handoff.Prio(true)) // the log forgets it when the device arrives
	d.outranksPins = d.outranksPins || priority > 2*fsm.RescuePins
	w = recovery.Whereabouts{
		Holder: l.holder(state, &rec), IsLogged: d.of.isLogged.Load(), IsOver: d.of.isOver.Load(),
		HasOtherRoot: len(d.of.via()) > 0, PushRoom: l.pushRoom(d, &rec),
	}
	switch {
	case d.of.isRestart && w.Holder != recovery.OtherMember:
		w.Holder = recovery.NoMember // the log does not tell whether the device has answered
	case !isRecorded, w.Holder == recovery.NoMember && !d.of.isFor(l.Member, &rec):
		w.Holder = recovery.OtherMember
	}
	if d.s == nil {
		return w
	}

	route := d.s.Route(l.Now)
	if route != nil {
		w.HeardMs = route.Heard.Load()
	}
	d.near = l.standbys.Path(d.address)
	isOnlyWay := d.near == nil && !w.HasOtherRoot // its NAT may still be open
	if route != nil && (l.Now-w.HeardMs < heardHere || isOnlyWay) {
		d.near = route
	}
	w.HasPath = d.near != nil
	return w
}

func (l *Loop) holder(state *fsm.State, rec *table.Record) (h recovery.Holder) {
	for _, v6 := range [2]bool{false, true} {
		switch member, isAttached := state.Attached(rec, v6); {
		case !isAttached: // the other family decides
		case member == l.Member:
			return recovery.ThisMember
		case l.Around.Hears(member):
			h = recovery.OtherMember
		default:
			h = max(h, recovery.SilentMember)
		}
	}
	return h
}

// pushRoom returns how many redirects a client follows now. It counts all in a row, also those that it refuses.
func (l *Loop) pushRoom(d *device, rec *table.Record) int {
	if l.Now-d.pushedMs > timing.GateReopens {
		d.pushes = fsm.PushesTaken - fsm.PushRoom(rec, l.View.State().Seconds())
	}
	return max(0, fsm.PushesTaken-d.pushes)
}

func (l *Loop) carryOutSearch(d *device, o *recovery.Orders) {
	if d.of == nil {
		return
	}
	orders := o.Search
	if d.IsStranded() {
		l.call(d, orders)
	}
	if orders&recovery.FirstPin != 0 && !d.isCounted {
		d.of.notePinned(d.address)
	}
	l.countEnd(d, orders)
	if orders&recovery.Arrived != 0 && d.s != nil && d.of.member != 0 {
		d.s.Recovery.NoteFormer(d.of.member) // the client may refuse the pins
	}
	if orders&recovery.OweReset != 0 && d.s != nil {
		d.offered = nil
		l.owe(recovery.Failover, d.s)
	}
	if orders&recovery.Pin != 0 && d.s != nil {
		l.pin(d, orders)
	}
	if orders&recovery.RecordPins != 0 {
		l.recordPins(d)
	}

	switch {
	case !d.IsSearched():
		d.of, d.waitsIn = nil, recovery.Prompt
	case o.NeedsTurn && d.waitsIn != d.lane():
		d.waitsIn = d.lane()
		l.add(d.waitsIn, task{Kind: recovery.CallTurn, device: d.address})
	}
}

// lane returns the lane for the next turn of a search. A failover finishes the devices that have arrived before it calls more.
func (d *device) lane() recovery.Lane {
	if d.IsStranded() {
		return d.of.lane()
	}
	return recovery.Pins
}

// countEnd counts a search that has ended. The log may have a device here before it has the failure, and then no scan finds it.
func (l *Loop) countEnd(d *device, orders recovery.SearchOrders) {
	if orders&recovery.FirstPin != 0 && !d.isCounted && !d.isLate {
		d.of.count(func(r *FailoverReport) { r.Peers++ })
		l.beginCounting(d)
	}
	if !d.isCounted || orders&(recovery.Arrived|recovery.Elsewhere|recovery.GivenUp) == 0 {
		return
	}
	d.of.count(func(r *FailoverReport) {
		field, counter := &r.GivenUp, stats.RescuesGivenUp
		switch {
		case orders&recovery.Arrived != 0:
			field, counter = &r.Arrived, stats.Rescued
		case orders&recovery.Elsewhere != 0:
			field, counter = &r.Elsewhere, stats.RescuedElsewhere
		}
		*field++
		if !d.of.isRestart {
			l.Inc(counter)
		}
	})
}

// call sends the packets that make a stranded device come here.
func (l *Loop) call(d *device, orders recovery.SearchOrders) {
	for _, at := range d.newPaths() { // its first challenge may be lost
		l.RepeatChallenge(d.s, at)
	}
	if orders == 0 {
		return
	}
	if !d.wasCalled && d.isCounted {
		d.of.count(func(r *FailoverReport) { r.Pushed++ })
	}
	d.wasCalled = true

	s, endpoints := l.prepare(d)
	if s == nil {
		return
	}
	s.Recovery.NoteCalled(l.Now)
	if orders&recovery.Redirect != 0 {
		l.redirect(d, s)
	}
	if orders&recovery.Greet != 0 {
		l.greet(s, endpoints, s != d.s)
	}
	if orders&recovery.Invite != 0 && !placement.Drains(l.View.State(), l.Member) {
		l.inviteStranded(d, s)
	}
}

// newPaths returns the paths on which a stranded device has come, and has yet to answer its challenge.
func (d *device) newPaths() []*session.Path {
	if d.s == nil {
		return nil
	}
	isOld := func(at *session.Path) bool { return at.Confirmed.Load() || at.Heard.Load() <= d.StrandedMs() }
	return slices.DeleteFunc(d.s.AllPaths(nil), isOld)
}

// hasNewPath reports whether one of [device.newPaths] is in an address family.
func (d *device) hasNewPath(v6 bool) bool {
	return slices.ContainsFunc(d.newPaths(), func(at *session.Path) bool { return at.IsIPv6() == v6 })
}

// prepare returns a session with the key of a stranded device, and its last endpoints. It returns nil if there is no key.
func (l *Loop) prepare(d *device) (*session.Session, []netip.AddrPort) {
	var rec table.Record
	peer, isAssumed := d.of.known[d.address]
	if !isAssumed {
		if !l.View.Peer(d.address, &rec) {
			return nil, nil
		}
		peer = &KnownPeer{Identity: vl1.Identity{Address: d.address, Key: rec.Key}}
		for i, had := range d.families {
			if had {
				peer.Endpoints = append(peer.Endpoints, placement.EndpointOf(&rec, i == 1))
			}
		}
	}
	endpoints := peer.Endpoints[:min(len(peer.Endpoints), maxKnownPaths)]
	if s := cmp.Or(d.s, l.Prepared.Get(d.address)); s != nil {
		return s, endpoints
	}

	key, err := l.Self.Agree(&peer.Identity.Key)
	if err != nil {
		return nil, nil
	}
	s := l.NewSession(peer.Identity, key)
	s.Planet.Store(rec.Planet)
	s.Marks.Set(session.MarkAssumed, isAssumed)
	if peer.Protocol != 0 {
		s.Version.Store(session.PackVersion(peer.Protocol, peer.Major, peer.Minor, peer.Revision))
	}
	s.Recovery.SetAwaited(true)
	s.Recovery.NoteCalled(l.Now)
	for to := range l.OriginsFor(endpoints) {
		s.AddPath(to)
	}
	return l.Prepared.Insert(s), endpoints
}

// ExpirePrepared removes the prepared sessions of a shard that have got no answer. One that the log does not know stays until its client
// must have sent something by itself.
func (w *Worker) ExpirePrepared(shard int) {
	if w.Prepared.Len() == 0 {
		return
	}
	w.Prepared.Each(shard, func(s *session.Session) {
		since := s.Recovery.SinceCalled(w.Now)
		if since > KnownPeersReturnIn || (since > timing.Tick && !s.Marks.Has(session.MarkAssumed)) {
			w.Prepared.Remove(s)
		}
	})
}

// greet sends a HELLO to the last endpoints of a device. Clients of all versions answer it, without a limit. It arrives if the NAT is open.
func (l *Loop) greet(s *session.Session, endpoints []netip.AddrPort, isPrepared bool) {
	if isPrepared {
		s.WithEachPath(func(at *session.Path) { l.ChallengeWithHello(s, at) })
		return
	}
	for to := range l.OriginsFor(endpoints) {
		l.SendHello(to, s)
	}
}

// redirect sends a device to this member: on its path, or else through another root.
func (l *Loop) redirect(d *device, s *session.Session) {
	redirect := core.Redirect{Gone: l.goneEndpoints(d)}
	if at := d.near; at != nil {
		redirect.To = l.ownEndpoints(at, at.IsIPv6()) // a second endpoint would make the client drop the first
		if redirect.To == nil {
			return
		}
		l.SendRedirect(at.Origin, s, redirect)
	} else {
		state, via := l.View.State(), d.of.via()
		self, isMember := state.Member(l.Member)
		for i, had := range d.families {
			if had && isMember {
				redirect.To = slices.AppendSeq(redirect.To, placement.AllPorts(state, self, i == 1))
			}
		}
		if len(via) == 0 || redirect.To == nil {
			return
		}
		root := via[d.pushes%len(via)]
		port, ok := l.PortFor(root)
		if !ok {
			return
		}
		l.SealWith(session.Origin{Addr: root, Port: port}, &s.Key, vl1.SuiteSalsa, redirect.AppendTo(l.Packet(d.address, vl1.VerbPushDirectPaths)))
	}
	l.Inc(stats.RescuePushes)
	d.pushedMs, d.pushes = l.Now, d.pushes+1
}

// goneEndpoints returns the endpoints of the failed member that a device may have used. A client sends a HELLO to each. If that member
// is back, it would take the device in the log, while the pins keep the client here. So there are none then, if the pins are enough.
func (l *Loop) goneEndpoints(d *device) (all []netip.AddrPort) {
	state := l.View.State()
	m, isMember := state.Member(d.of.member)
	if !isMember {
		return nil
	}
	isBack := m.Status == fsm.StatusUp && m.Epoch != d.of.epoch && l.Around.Hears(m.ID) && state.Unreached(m) == 0
	if isBack && !d.outranksPins {
		return nil
	}
	for i, had := range d.families {
		if endpoint, ok := state.PublishedEndpoint(m, i == 1); ok && had {
			all = append(all, endpoint)
		}
	}
	return all
}

func (l *Loop) inviteStranded(d *device, s *session.Session) {
	if !l.Around.HasOtherRoot() {
		return
	}
	if s == d.s {
		l.standbys.Resign(s) // neither a standby nor a member that probes answers the ECHO
		handoff.CancelProbes(s)
	}
	for i, had := range d.families {
		v6 := i == 1
		isChallenged := d.hasNewPath(v6) // the answer must find its path
		if had && s == d.s && s.HeardSince(v6, l.Now-heardHere) == nil && d.near == nil && !isChallenged {
			s.Forget(v6) // on a confirmed path its ECHO would get an answer, and it would learn the path without its latency
		}
		if had {
			l.invite(s, v6, 0)
		}
	}
}

// pin redirects a device to the endpoint that it uses here, in each family. That raises the priority of the path, and the client drops
// those of a lower one.
func (l *Loop) pin(d *device, orders recovery.SearchOrders) {
	s := d.s
	var paths [2]*session.Path
	for i := range paths {
		v6 := i == 1
		paths[i] = s.HeardSince(v6, d.StrandedMs())
		if paths[i] == nil && l.AttachedHere(s, v6) {
			paths[i] = s.Freshest(v6, l.Now)
		}
	}
	for i, at := range paths {
		if at == nil || s.Leaves(at, l.Now) || d.pushes >= fsm.PushesTaken {
			continue
		}
		redirect := core.Redirect{To: l.ownEndpoints(at, at.IsIPv6())}
		switch {
		case redirect.To == nil:
			continue
		case orders&recovery.FirstPin != 0: // the device may have come without a redirect
			redirect.Gone = l.goneEndpoints(d)
			if redirect.Gone != nil {
				redirect.To = append(redirect.To, redirect.To...) // after those, its path starts again with a low priority
			}
		case orders&recovery.LastPin != 0 && d.families[1-i] && paths[1-i] == nil:
			// The client would try its other family only after minutes. A further pin would remove that path again.
			redirect.Offered = l.ownEndpoints(at, !at.IsIPv6())
		}
		// Later redirects must use this socket, because the priority starts at the lowest on another one. So its NAT must stay open, too.
		if s.SetMain(at) {
			l.Revoke(d.address)
		}
		l.SendRedirect(at.Origin, s, redirect)
		l.Inc(stats.RescuePins)
		d.pushedMs, d.pushes = l.Now, d.pushes+1
	}
}

func (l *Loop) recordPins(d *device) {
	var rec table.Record
	state := l.View.State()
	if !state.PeerKeyless(d.address, &rec) {
		return
	}
	for _, v6 := range [2]bool{false, true} {
		if id, ok := state.Attached(&rec, v6); ok && id == l.Member {
			l.steps = append(l.steps, fsm.Handoff{Address: d.address, Step: fsm.HandoffRescued, V6: v6, From: id, Epoch: placement.EpochOf(&rec, v6)})
		}
	}
}
