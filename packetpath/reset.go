package packetpath

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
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

// resetter takes signs from the queue, and sends their resets. The maintenance loop owns it.
type resetter struct {
	w             *worker
	checks        *checks
	attempts      map[*session.Session]*deviceReset
	mostAttempts  int
	decisionsLeft int // in this tick
	sweep         sweep
}

// deviceReset is the reset of a device, with its path.
type deviceReset struct {
	reset.Attempt
	s       *session.Session
	offered *session.Path // nil: the reset follows the path that relays use
	v6      bool          // the family of that path
}

func newResetter(w *worker, c *checks) *resetter {
	return &resetter{w: w, checks: c, attempts: map[*session.Session]*deviceReset{}, mostAttempts: resetsAtOnce, decisionsLeft: decisionsPerTick}
}

func (r *resetter) isIdle() bool {
	return len(r.attempts) == 0 && r.w.Resets.Len() == 0 && !r.sweep.isRunning() && !r.w.Resets.HasSweep() && r.w.SignsOut.IsIdle()
}

// tick goes on with the resets that are running, and begins new ones.
func (r *resetter) tick() {
	r.mostAttempts, r.decisionsLeft = max(resetsAtOnce, resetsLastFor*r.w.Pacer.Rate(pace.Resets)), decisionsPerTick
	for s, a := range r.attempts {
		r.advance(a)
		if a.IsOver(r.w.Now) {
			delete(r.attempts, s)
		}
	}
	r.drain()
	r.advanceSweep()
	r.sendMessages()
}

// drain decides about the signs in the queue, as far as there is room. The rest waits for the next tick.
func (r *resetter) drain() {
	for r.w.Resets.Len() > 0 && len(r.attempts) < r.mostAttempts && r.hasBudget() {
		least := reset.DirectPath
		if r.hasRoomForPrecautions() {
			least = reset.Precaution
		}
		e, ok := r.w.Resets.Take(least)
		if !ok {
			return
		}
		r.decisionsLeft--
		r.decide(e.Reason, e.Target.S, e.Target.At)
	}
}

func (r *resetter) hasBudget() bool {
	return r.decisionsLeft > 0 && r.w.Pacer.Allows(pace.Resets, r.w.Now)
}

func (r *resetter) hasRoomForPrecautions() bool { return len(r.attempts) < r.mostAttempts/2 }

func (r *resetter) decide(why reset.Reason, s *session.Session, at *session.Path) {
	w, families := r.w, reset.Both
	if at == nil {
		at = s.WorkingPath(w.Now)
	} else if why == reset.PeerRoamed { // the other signs do not tell which family has the dead path
		families = familiesOf(at)
	}
	device, member := r.device(s, at)
	decision := reset.Decide(why, device, r.member(s))
	s.Reach.Note(why, decision)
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
		w.SendSign(member, reset.Sign{Device: s.ID.Address, Reason: reset.PassedOn})
	case reset.AwaitNext:
		r.checks.add(reset.SecondOverdue-s.Reach.SinceKeepalive(w.Now), check{s: s, stopped: at})
	case reset.Drop, reset.Owe, reset.Spare: // the record has noted it
	}
}

// device returns what is known of a device, and the member that has it if that is another one. at may be nil.
func (r *resetter) device(s *session.Session, at *session.Path) (d reset.Device, other table.MemberID) {
	w := r.w
	d = s.Reach.Device(w.Around.WithdrawnMs, w.Now)
	switch {
	case !w.IsClient(s):
		d.Client = reset.NoClient
	case !s.Settled():
		d.Client = reset.Old
	}
	switch {
	case at == nil:
		d.Line = reset.NoPath
	case at.TCP:
		d.Line = reset.OnTCP
	case s.EchoesNeeded() > session.DoubtAfter:
		d.Line = reset.Lossy
	}
	if target := s.HandedTo(); target != 0 {
		d.Place = reset.HandedOff
		return d, target
	}
	other, isElsewhere := w.Elsewhere(s.ID.Address, s)
	switch {
	case isElsewhere:
		d.Place = reset.Elsewhere
	case at != nil && s.Leaves(at, w.Now):
		d.Place = reset.Leaving
	}
	return d, other
}

// member returns the state of this member, for a decision about a device.
func (r *resetter) member(s *session.Session) reset.Member {
	w := r.w
	m := reset.Member{OtherHasFailed: w.Around.HasFailedMember(w.View.State(), w.Member, s.Reach.KeepaliveIsIPv6())}
	switch {
	case w.Fenced.Load():
		m.Role = reset.Fenced
	case w.isOutnumbered():
		m.Role = reset.Outnumbered
	case w.Around.IsWithdrawn:
		m.Role = reset.Withdrawn
	}
	return m
}

func familiesOf(at *session.Path) reset.Families {
	if at.Addr.Addr().Is4() {
		return reset.IPv4
	}
	return reset.IPv6
}

func (r *resetter) begin(why reset.Reason, s *session.Session, at *session.Path, families reset.Families) {
	w, a := r.w, r.attempts[s]
	if a == nil {
		a = &deviceReset{s: s}
		r.attempts[s] = a
	}
	w.Pacer.Spend(pace.Resets)
	rule := why.Rule()
	if rule.Limit != reset.NoLimit {
		a.Postpone(why, families)
		r.beginWaiting(a)
		return
	}
	a.offered, a.v6 = nil, !at.Addr.Addr().Is4()
	if rule.Method == reset.Offer {
		at = s.Adopt(at, w.Now)
		a.offered = at
	}
	r.do(a, a.Begin(&s.Reach, why, r.describe(s, at), w.Now), at)
	if why.IsSweep() {
		s.ConsiderNotBefore(w.Now + sweepFirst)
		w.reclaim(s, at)
	}
}

// beginWaiting begins a reset for the signs that have a limit, if one of them is allowed.
func (r *resetter) beginWaiting(a *deviceReset) {
	w, s := r.w, a.s
	reasons, families := a.Waiting(w.Now)
	for why := range reasons.Each {
		at := s.WorkingPath(w.Now)
		if families != reset.Both {
			at = session.Live(s.Family(families == reset.IPv6), w.Now)
		}
		if r.mustEnd(why, s, at) {
			r.abandon(a)
			return
		}
		limit := why.Rule().Limit
		rate, burst := limit.Rate()
		if s.PartnersOrNew().Limits[limit].Take(w.Now, 1, rate, burst) {
			a.offered, a.v6 = nil, !at.Addr.Addr().Is4()
			r.do(a, a.Begin(&s.Reach, why, r.describe(s, at), w.Now), at)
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
	if other := r.otherFamily(a); other != nil && a.IsAnsweredBy(other.Proved.Load()) {
		a.v6 = !a.v6
	}
	if at == nil {
		at = session.Live(s.Family(a.v6), w.Now)
	}
	if r.mustEnd(a.Reason(), s, at) {
		r.abandon(a)
		return
	}
	r.do(a, a.Advance(&s.Reach, r.describe(s, at), w.Now), at)
}

// otherFamily returns the path on which a device is asked if the first one gives no answer, or nil. That one may be the very path that
// has broken.
func (r *resetter) otherFamily(a *deviceReset) *session.Path {
	at := session.Live(a.s.Family(!a.v6), r.w.Now)
	if at == nil || a.offered != nil || a.Families() != reset.Both || a.s.Leaves(at, r.w.Now) || r.w.IsClosedFor(at) {
		return nil
	}
	return at
}

// passToOtherFamily has a device that does not answer here reset by the member that has its other family.
func (r *resetter) passToOtherFamily(a *deviceReset) {
	w, device := r.w, a.s.ID.Address
	if member := w.MemberOf(device, !a.v6); member != 0 && member != w.Member && a.Reason().MayBePassedOn() {
		w.SendSign(member, reset.Sign{Device: device, Reason: reset.PassedOn})
	}
}

// mustEnd reports whether nothing more may be sent on a path, because things have changed since the decision. at may be nil.
func (r *resetter) mustEnd(why reset.Reason, s *session.Session, at *session.Path) bool {
	w := r.w
	if at == nil || w.Fenced.Load() || s.Leaves(at, w.Now) {
		return true
	}
	if !w.Around.IsWithdrawn {
		return false
	}
	device, _ := r.device(s, at)
	return reset.MayBringBack(why, device, r.member(s))
}

func (r *resetter) abandon(a *deviceReset) {
	a.Abandon(&a.s.Reach)
	if a.s.HandedTo() != 0 {
		r.w.ReportOwed(a.s, r.w.Now)
	}
}

func (r *resetter) describe(s *session.Session, at *session.Path) reset.Path {
	w := r.w
	return reset.Path{
		ProvedMs:    at.Proved.Load(),
		HasAnswered: at.EchoID.Load() == 0 && at.EarlierID.Load() == 0, // both of the last two HELLOs
		HasPeers:    s.HasPartners(),
		MayBeClosed: w.Now-at.Heard.Load() > reset.RetryAfter && w.IsClosedFor(at),
	}
}

// do carries out a step.
func (r *resetter) do(a *deviceReset, step reset.Step, at *session.Path) {
	w, s := r.w, a.s
	switch step {
	case reset.Wait: // for an answer
	case reset.Ask:
		w.EchoAsRelayed(s, at)
	case reset.AskAgain:
		w.EchoAsRelayed(s, at)
		w.askPastRelay(s, at)
		if other := r.otherFamily(a); other != nil {
			w.EchoAsRelayed(s, other)
		}
	case reset.Send:
		w.Inc(PathResets)
		w.root.history.Add(reset.Event{Device: s.ID.Address, Ms: w.Now, Reason: a.Reason(), WasSent: true})
		r.sendHellos(s, at, a.Families())
	case reset.SendAgain:
		r.sendHellos(s, at, a.Families())
	case reset.GiveUp:
		w.root.history.Add(reset.Event{Device: s.ID.Address, Ms: w.Now, Reason: a.Reason()})
		r.giveUp(a, at)
	case reset.Finish: // the last HELLOs were a second ago, so all clients answer an ECHO again
		w.allowIntroductions(s)
	}
}

// giveUp treats a path on which a device has not answered as broken. No check of that path follows, so this does what a check would.
func (r *resetter) giveUp(a *deviceReset, at *session.Path) {
	w, s := r.w, a.s
	if w.IsBehind() {
		return
	}
	isNews := a.offered == nil && w.mayDoubt(s, at) && w.AttachedHere(s, !at.Addr.Addr().Is4())
	at.Missed.Store(max(at.Missed.Load(), session.DoubtAfter))
	r.abortStalled(at)
	r.passToOtherFamily(a)
	if isNews {
		w.Revoke(s.ID.Address)
		w.resetElsewhere(s, at)
	}
}

// sendHellos resets the family of the path, or both. A client resets the family of the reported address, and ignores an address of another
// scope than the root's. So the first HELLOs report an address of a root in each family. These have port 0: if the last HELLO is lost, the
// client may pass the address on, and no peer can send to it.
func (r *resetter) sendHellos(s *session.Session, at *session.Path, families reset.Families) {
	w := r.w
	v6 := !at.Addr.Addr().Is4() && !at.TCP // through TCP, clients send only to IPv4 endpoints
	if own, ok := w.OwnEndpoint(at, v6); ok {
		w.ChallengeWithReport(s, at, netip.AddrPortFrom(own.Addr(), 0))
	}
	if other, ok := w.root.anyRootAddress(at, !v6); ok && families == reset.Both {
		w.ChallengeWithReport(s, at, netip.AddrPortFrom(other, 0))
	}
	w.ChallengeWithHello(s, at)
}

// abortStalled ends a TCP connection on which a client has answered no ECHO. After an outage, TCP may wait as long again before it
// repeats what was lost, but the client opens a new connection at once. During the outage the client would miss the abort.
func (r *resetter) abortStalled(at *session.Path) {
	if !at.TCP || r.w.Around.IsWithdrawn {
		return
	}
	if tcp, ok := r.w.root.tcp.(interface{ Abort(client netip.AddrPort) }); ok {
		tcp.Abort(at.Addr)
	}
}

// visit repeats a reset that is owed, as soon as the device is heard again.
func (r *resetter) visit(s *session.Session) {
	w := r.w
	if s.Reach.Owed(w.Now) == 0 || r.attempts[s] != nil {
		return
	}
	if at := s.WorkingPath(w.Now); at != nil && w.Now-at.Heard.Load() <= core.VisitEvery {
		w.ReportSign(s.Reach.Owed(w.Now).First(), s, nil)
	}
}

// anyRootAddress returns an address of a family: of this member, or else of any root in the planet.
func (r *Root) anyRootAddress(at *session.Path, v6 bool) (netip.Addr, bool) {
	if own, ok := r.shared.OwnEndpoint(at, v6); ok {
		return own.Addr(), true
	}
	if planet := r.shared.View.State().Planet; planet != nil {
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
