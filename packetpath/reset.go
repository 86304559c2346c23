package packetpath

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// This file sends the resets that package reset decides on.
//
// A client compares only reports of its address that came on the same socket from the same endpoint. So the true address alone resets
// neither a client that has new sockets, nor the peer of one that roams. A reset is therefore several HELLOs in a row: the first ones report
// other addresses, the last one the true one.
const (
	// resetsAtOnce may run at any rate. At a high one, there may be those of resetsLastFor seconds. Precautions get only half of them.
	resetsAtOnce  = 16_384
	resetsLastFor = 3
	// decisionsPerTick keeps a tick short, although a sweep may find millions of devices that need no reset.
	decisionsPerTick = 20_000
)

// resetTarget is a device in the queue of resets.
type resetTarget struct {
	s  *session
	at *path // the path that the sign names; nil: the one that relays use
}

// reportSign reports a sign that a device may need a reset. at may be nil. Any worker may call it.
func (r *Root) reportSign(why reset.Reason, s *session, at *path) {
	r.resets.Add(&s.reach, resetTarget{s, at}, why)
}

// resetter takes signs from the queue, and sends their resets. The maintenance loop owns it.
type resetter struct {
	w             *worker
	checks        *checks
	attempts      map[*session]*deviceReset
	mostAttempts  int
	decisionsLeft int // in this tick
	sweep         sweep
}

// deviceReset is the reset of a device, with its path.
type deviceReset struct {
	reset.Attempt
	s       *session
	offered *path // nil: the reset follows the path that relays use
	v6      bool  // the family of that path
}

func newResetter(w *worker, c *checks) *resetter {
	return &resetter{w: w, checks: c, attempts: map[*session]*deviceReset{}, mostAttempts: resetsAtOnce, decisionsLeft: decisionsPerTick}
}

func (r *resetter) isIdle() bool {
	root := r.w.root
	return len(r.attempts) == 0 && root.resets.Len() == 0 && !r.sweep.isRunning() && !root.resets.HasSweep() && root.signsOut.IsIdle()
}

// tick goes on with the resets that are running, and begins new ones.
func (r *resetter) tick() {
	r.mostAttempts, r.decisionsLeft = max(resetsAtOnce, resetsLastFor*r.w.root.pacer.Rate(pace.Resets)), decisionsPerTick
	for s, a := range r.attempts {
		r.advance(a)
		if a.IsOver(r.w.now) {
			delete(r.attempts, s)
		}
	}
	r.drain()
	r.advanceSweep()
	r.sendMessages()
}

// drain decides about the signs in the queue, as far as there is room. The rest waits for the next tick.
func (r *resetter) drain() {
	for r.w.root.resets.Len() > 0 && len(r.attempts) < r.mostAttempts && r.hasBudget() {
		least := reset.DirectPath
		if r.hasRoomForPrecautions() {
			least = reset.Precaution
		}
		e, ok := r.w.root.resets.Take(least)
		if !ok {
			return
		}
		r.decisionsLeft--
		r.decide(e.Reason, e.Target.s, e.Target.at)
	}
}

func (r *resetter) hasBudget() bool {
	return r.decisionsLeft > 0 && r.w.root.pacer.Allows(pace.Resets, r.w.now)
}

func (r *resetter) hasRoomForPrecautions() bool { return len(r.attempts) < r.mostAttempts/2 }

func (r *resetter) decide(why reset.Reason, s *session, at *path) {
	w, families := r.w, reset.Both
	if at == nil {
		at = s.workingPath(w.now)
	} else if why == reset.PeerRoamed { // the other signs do not tell which family has the dead path
		families = familiesOf(at)
	}
	device, member := r.device(s, at)
	decision := reset.Decide(why, device, r.member(s))
	s.reach.Note(why, decision)
	if why.Rule().NeedsKeepalive && device.Client == reset.Current {
		r.checks.add(reset.KeepaliveOverdue, check{s: s, hasArrived: true})
	}
	if why == reset.RootFailed && decision == reset.Begin && device.Client == reset.Current {
		r.checks.add(reset.KeepaliveOverdue, check{s: s, lostRoot: true})
	}
	switch decision {
	case reset.Begin:
		r.begin(why, s, at, families)
	case reset.PassOn:
		w.sendSign(member, reset.Sign{Device: s.id.Address, Reason: reset.PassedOn})
	case reset.AwaitNext:
		r.checks.add(reset.SecondOverdue-s.reach.SinceKeepalive(w.now), check{s: s, stopped: at})
	case reset.Drop, reset.Owe, reset.Spare: // the record has noted it
	}
}

// device returns what is known of a device, and the member that has it if that is another one. at may be nil.
func (r *resetter) device(s *session, at *path) (d reset.Device, other table.MemberID) {
	w := r.w
	d = s.reach.Device(w.around.withdrawnMs, w.now)
	switch {
	case !w.isClient(s):
		d.Client = reset.NoClient
	case !s.settled():
		d.Client = reset.Old
	}
	switch {
	case at == nil:
		d.Line = reset.NoPath
	case at.tcp:
		d.Line = reset.OnTCP
	case s.echoesNeeded() > doubtAfter:
		d.Line = reset.Lossy
	}
	if target := s.handedTo(); target != 0 {
		d.Place = reset.HandedOff
		return d, target
	}
	other, isElsewhere := w.elsewhere(s.id.Address, s)
	switch {
	case isElsewhere:
		d.Place = reset.Elsewhere
	case at != nil && s.leaves(at, w.now):
		d.Place = reset.Leaving
	}
	return d, other
}

// member returns the state of this member, for a decision about a device.
func (r *resetter) member(s *session) reset.Member {
	w := r.w
	m := reset.Member{OtherHasFailed: w.around.hasFailedMember(w.root.view.State(), w.root.member, s.reach.KeepaliveIsIPv6())}
	switch {
	case w.root.fenced.Load():
		m.Role = reset.Fenced
	case w.isOutnumbered():
		m.Role = reset.Outnumbered
	case w.around.isWithdrawn:
		m.Role = reset.Withdrawn
	}
	return m
}

func familiesOf(at *path) reset.Families {
	if at.addr.Addr().Is4() {
		return reset.IPv4
	}
	return reset.IPv6
}

func (r *resetter) begin(why reset.Reason, s *session, at *path, families reset.Families) {
	w, a := r.w, r.attempts[s]
	if a == nil {
		a = &deviceReset{s: s}
		r.attempts[s] = a
	}
	w.root.pacer.Spend(pace.Resets)
	rule := why.Rule()
	if rule.Limit != reset.NoLimit {
		a.Postpone(why, families)
		r.beginWaiting(a)
		return
	}
	a.offered, a.v6 = nil, !at.addr.Addr().Is4()
	if rule.Method == reset.Offer {
		at = s.adopt(at, w.now)
		a.offered = at
	}
	r.do(a, a.Begin(&s.reach, why, r.describe(s, at), w.now), at)
	if why.IsSweep() {
		s.considerNotBefore(w.now + sweepFirst)
		w.reclaim(s, at)
	}
}

// beginWaiting begins a reset for the signs that have a limit, if one of them is allowed.
func (r *resetter) beginWaiting(a *deviceReset) {
	w, s := r.w, a.s
	reasons, families := a.Waiting(w.now)
	for why := range reasons.Each {
		at := s.workingPath(w.now)
		if families != reset.Both {
			at = live(s.family(families == reset.IPv6), w.now)
		}
		if r.mustEnd(why, s, at) {
			r.abandon(a)
			return
		}
		limit := why.Rule().Limit
		rate, burst := limit.Rate()
		if s.partnersOrNew().limits[limit].Take(w.now, 1, rate, burst) {
			a.offered, a.v6 = nil, !at.addr.Addr().Is4()
			r.do(a, a.Begin(&s.reach, why, r.describe(s, at), w.now), at)
			return
		}
	}
}

func (r *resetter) advance(a *deviceReset) {
	w, s := r.w, a.s
	if !a.IsRunning() {
		r.beginWaiting(a)
		return
	}
	at := a.offered
	if other := r.otherFamily(a); other != nil && a.IsAnsweredBy(other.proved.Load()) {
		a.v6 = !a.v6
	}
	if at == nil {
		at = live(s.family(a.v6), w.now)
	}
	if r.mustEnd(a.Reason(), s, at) {
		r.abandon(a)
		return
	}
	r.do(a, a.Advance(&s.reach, r.describe(s, at), w.now), at)
}

// otherFamily returns the path on which a device is asked if the first one gives no answer, or nil. That one may be the very path that
// has broken.
func (r *resetter) otherFamily(a *deviceReset) *path {
	at := live(a.s.family(!a.v6), r.w.now)
	if at == nil || a.offered != nil || a.Families() != reset.Both || a.s.leaves(at, r.w.now) || r.w.root.isClosedFor(at) {
		return nil
	}
	return at
}

// passToOtherFamily has a device that does not answer here reset by the member that has its other family.
func (r *resetter) passToOtherFamily(a *deviceReset) {
	w, device := r.w, a.s.id.Address
	if member := w.memberOf(device, !a.v6); member != 0 && member != w.root.member && a.Reason().MayBePassedOn() {
		w.sendSign(member, reset.Sign{Device: device, Reason: reset.PassedOn})
	}
}

// mustEnd reports whether nothing more may be sent on a path, because things have changed since the decision. at may be nil.
func (r *resetter) mustEnd(why reset.Reason, s *session, at *path) bool {
	w := r.w
	if at == nil || w.root.fenced.Load() || s.leaves(at, w.now) {
		return true
	}
	if !w.around.isWithdrawn {
		return false
	}
	device, _ := r.device(s, at)
	return reset.MayBringBack(why, device, r.member(s))
}

func (r *resetter) abandon(a *deviceReset) {
	a.Abandon(&a.s.reach)
	if a.s.handedTo() != 0 {
		r.w.root.reportOwed(a.s, r.w.now)
	}
}

func (r *resetter) describe(s *session, at *path) reset.Path {
	w := r.w
	return reset.Path{
		ProvedMs:    at.proved.Load(),
		HasAnswered: at.echoID.Load() == 0 && at.earlierID.Load() == 0, // both of the last two HELLOs
		HasPeers:    s.hasPartners(),
		MayBeClosed: w.now-at.heard.Load() > reset.RetryAfter && w.root.isClosedFor(at),
	}
}

// do carries out a step.
func (r *resetter) do(a *deviceReset, step reset.Step, at *path) {
	w, s := r.w, a.s
	switch step {
	case reset.Wait: // for an answer
	case reset.Ask:
		w.echoAsRelayed(s, at)
	case reset.AskAgain:
		w.echoAsRelayed(s, at)
		w.askPastRelay(s, at)
		if other := r.otherFamily(a); other != nil {
			w.echoAsRelayed(s, other)
		}
	case reset.Send:
		w.inc(PathResets)
		w.root.history.Add(reset.Event{Device: s.id.Address, Ms: w.now, Reason: a.Reason(), WasSent: true})
		r.sendHellos(s, at, a.Families())
	case reset.SendAgain:
		r.sendHellos(s, at, a.Families())
	case reset.GiveUp:
		w.root.history.Add(reset.Event{Device: s.id.Address, Ms: w.now, Reason: a.Reason()})
		r.giveUp(a, at)
	case reset.Finish: // the last HELLOs were a second ago, so all clients answer an ECHO again
		w.allowIntroductions(s)
	}
}

// giveUp treats a path on which a device has not answered as broken. No check of that path follows, so this does what a check would.
func (r *resetter) giveUp(a *deviceReset, at *path) {
	w, s := r.w, a.s
	if w.isBehind() {
		return
	}
	isNews := a.offered == nil && w.mayDoubt(s, at) && w.attachedHere(s, !at.addr.Addr().Is4())
	at.missed.Store(max(at.missed.Load(), doubtAfter))
	r.abortStalled(at)
	r.passToOtherFamily(a)
	if isNews {
		w.revoke(s.id.Address)
		w.resetElsewhere(s, at)
	}
}

// sendHellos resets the family of the path, or both. A client resets the family of the reported address, and ignores an address of another
// scope than the root's. So the first HELLOs report an address of a root in each family. These have port 0: if the last HELLO is lost, the
// client may pass the address on, and no peer can send to it.
func (r *resetter) sendHellos(s *session, at *path, families reset.Families) {
	w := r.w
	v6 := !at.addr.Addr().Is4() && !at.tcp // through TCP, clients send only to IPv4 endpoints
	if own, ok := w.root.ownEndpoint(at, v6); ok {
		w.challengeWithReport(s, at, netip.AddrPortFrom(own.Addr(), 0))
	}
	if other, ok := w.root.anyRootAddress(at, !v6); ok && families == reset.Both {
		w.challengeWithReport(s, at, netip.AddrPortFrom(other, 0))
	}
	w.challengeWithHello(s, at)
}

// abortStalled ends a TCP connection on which a client has answered no ECHO. After an outage, TCP may wait as long again before it
// repeats what was lost, but the client opens a new connection at once. During the outage the client would miss the abort.
func (r *resetter) abortStalled(at *path) {
	if !at.tcp || r.w.around.isWithdrawn {
		return
	}
	if tcp, ok := r.w.root.tcp.(interface{ Abort(client netip.AddrPort) }); ok {
		tcp.Abort(at.addr)
	}
}

// visit repeats a reset that is owed, as soon as the device is heard again.
func (r *resetter) visit(s *session) {
	w := r.w
	if s.reach.Owed(w.now) == 0 || r.attempts[s] != nil {
		return
	}
	if at := s.workingPath(w.now); at != nil && w.now-at.heard.Load() <= visitEvery {
		w.root.reportSign(s.reach.Owed(w.now).First(), s, nil)
	}
}

// reportOwed has all that is owed to a device decided again.
func (r *Root) reportOwed(s *session, now int64) {
	for why := range s.reach.Owed(now).Each {
		r.reportSign(why, s, nil)
	}
}

// adopt returns the path of the session with the origin of at, which may be the path of a standby. A new one is not confirmed.
func (s *session) adopt(at *path, now int64) *path {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, _ := s.pathOrNew(at.origin, now)
	if p != at {
		p.heard.Store(max(p.heard.Load(), at.heard.Load()))
		p.earn(maxCredit) // its address has answered on at
	}
	return p
}

// anyRootAddress returns an address of a family: of this member, or else of any root in the planet.
func (r *Root) anyRootAddress(at *path, v6 bool) (netip.Addr, bool) {
	if own, ok := r.ownEndpoint(at, v6); ok {
		return own.Addr(), true
	}
	if planet := r.view.State().Planet; planet != nil {
		for i := range planet.World.Roots {
			for _, endpoint := range planet.World.Roots[i].Endpoints {
				if endpoint.Addr().Is4() != v6 {
					return endpoint.Addr(), true
				}
			}
		}
	}
	return netip.Addr{}, false
}

// Resets returns the last resets of a device by this member, the latest first. They lack the name of the member.
func (r *Root) Resets(device vl1.Address) (all []admin.Reset) {
	const most = 8
	for _, e := range r.history.Last(device, most) {
		rule := e.Reason.Rule()
		all = append(all, admin.Reset{At: r.date(e.Ms).Truncate(time.Millisecond), Reason: rule.Name, Detail: rule.Sign, Sent: e.WasSent})
	}
	return all
}

// ResetReasons returns how many resets this member has sent for each reason.
func (r *Root) ResetReasons() map[string]uint64 { return r.history.Counts() }
