package repair

import (
	"net/netip"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// A client compares only reports of its address that came on the same socket from the same endpoint. So the true address alone resets
// neither a client that has new sockets, nor the peer of one that roams. A reset is therefore several HELLOs in a row: the first ones report
// other addresses, the last one the true one.

const (
	// othersTake is the time after which the standbys have offered themselves to the devices of a member that is cut off.
	othersTake = 3 * timing.Second
	// resetTakes is how long a reset holds back the handoff of a device, which would end it.
	resetTakes = 3 * timing.Second
)

// oweAtItsMember has a device reset by the member that serves it.
func (l *Loop) oweAtItsMember(why recovery.Reason, device vl1.Address) {
	s := l.Sessions.Get(device)
	if member, isElsewhere := l.Elsewhere(device, s); isElsewhere {
		l.sendSign(member, recovery.Sign{Device: device, Reason: why})
	} else if s != nil {
		s.Recovery.Owe(why.Set(), false)
		l.review(s)
	}
}

// lineOf returns the path on which a device is reset, or nil. That of relays may be the very one that has broken, so the family counts
// that has answered last.
func (l *Loop) lineOf(d *device) *session.Path {
	if d.s == nil || d.offered != nil {
		return d.offered
	}
	if d.near != nil && !d.HasArrived() {
		return d.near
	}
	at := d.s.WorkingPath(l.Now)
	if other := l.otherFamily(d.s, at); other != nil && other.Proved.Load() > at.Proved.Load() && d.IsResetting() {
		return other
	}
	return at
}

// otherFamily returns the usable path of the family that at does not have, or nil. at may be nil.
func (l *Loop) otherFamily(s *session.Session, at *session.Path) *session.Path {
	if at == nil {
		return nil
	}
	other := session.Live(s.Family(!at.IsIPv6()), l.Now)
	if other == nil || s.Leaves(other, l.Now) || l.IsClosedFor(other) {
		return nil
	}
	return other
}

func (l *Loop) describeLine(d *device, at *session.Path) recovery.Line {
	if at == nil || d.s == nil {
		return recovery.Line{}
	}
	return recovery.Line{
		IsUsable:    !d.s.Leaves(at, l.Now) && l.IsClient(d.s),
		ProvedMs:    at.Proved.Load(),
		HasAnswered: at.EchoID.Load() == 0 && at.EarlierID.Load() == 0, // both of the last two HELLOs
		MayBeClosed: l.Now-at.Heard.Load() > recovery.RetryAfter && l.IsClosedFor(at),

		LacksRoundTrip:    d.MayAskForHello() && l.pathWithoutRoundTrip(d.s) != nil,
		StaysWithDeadRoot: !l.Around.HasOtherRoot() && !d.s.RelaysHere(l.Now),
	}
}

// owedNow returns the reasons for which this member may reset a device now. It passes on those of a device that another member has.
func (l *Loop) owedNow(d *device) recovery.Set {
	if d.s == nil {
		return 0
	}
	s := d.s
	owed, isPassedOn := s.Recovery.Owed()
	if owed == 0 {
		return 0
	}
	member, isElsewhere := l.Elsewhere(d.address, s)
	if target := s.HandedTo(); target != 0 {
		member, isElsewhere, isPassedOn = target, true, false
	}
	switch {
	case isElsewhere && !isPassedOn && !d.IsSearched():
		s.Recovery.Settle(owed)
		l.PassOn(member, owed.First(), d.address) // it may have compared its sessions with a failure before the device came
		return 0
	case l.mayHaveLeft(s):
		// A reset revives the path on which it comes, and the client still knows the short round trip there. But this member cannot tell
		// whether the others are dead, so it still takes devices from a failed root.
		return owed & recovery.OfFailures &^ recovery.FormerMemberFailed.Set()
	}
	return owed
}

// mayHaveLeft reports whether this member misses most others, and these may have taken a client.
func (l *Loop) mayHaveLeft(s *session.Session) bool {
	isOutnumbered := l.Around.IsWithdrawn && 2*len(l.Around.Silent) > 1+placement.OthersUp(l.View.State(), l.Member)
	hasStayed := s.RelaysHere(l.Now) && l.Now-s.Recovery.SinceKeepalive(l.Now) > l.Around.WithdrawnMs+othersTake
	return isOutnumbered && s.Settled() && !hasStayed
}

func (l *Loop) carryOutReset(d *device, order recovery.ResetOrder, at *session.Path) {
	s := d.s
	if s == nil || order == 0 {
		return
	}
	why, serves := d.Reset()
	if d.IsOffering() {
		at = s.Adopt(at, l.Now)
		d.offered = at
		s.Recovery.NoteCalled(l.Now)
	}
	switch order {
	case recovery.Ask, recovery.AskAgain:
		l.ask(d, at, order == recovery.AskAgain)
	case recovery.GiveUp:
		l.history.Add(recovery.Entry{Device: d.address, Ms: l.Now, Reason: why})
		l.giveUp(d, at)
	case recovery.Send:
		l.Inc(stats.PathResets)
		l.history.Add(recovery.Entry{Device: d.address, Ms: l.Now, Reason: why, WasSent: true})
		s.Recovery.Settle(serves)
		s.Recovery.SettleFailures(l.failures.Latest())
		l.reclaim(s)
		l.sendHellos(s, at)
	case recovery.SendAgain:
		l.sendHellos(s, at)
	case recovery.Fail:
		s.Recovery.Owe(serves, false)
		l.Remind(s)
	case recovery.Finish:
		l.allowIntroductions(s)
		l.Remind(s)
	case recovery.AskForHello:
		l.askForHello(s)
	}
}

func (l *Loop) ask(d *device, at *session.Path, isAgain bool) {
	s := d.s
	l.reclaim(s)
	l.EchoAsRelayed(s, at)
	if other := l.otherFamily(s, at); other != nil && d.offered == nil {
		l.EchoAsRelayed(s, other)
	}
	if isAgain {
		l.askPastRelay(s, at)
	}
}

// reclaim holds back the handoff of a device that is being reset. If the log has it at an earlier epoch of this member, its answer
// attaches it again.
func (l *Loop) reclaim(s *session.Session) {
	if owed, _ := s.Recovery.Owed(); owed&recovery.OfFailures != 0 {
		s.ConsiderNotBefore(l.Now + resetTakes)
	}
	for _, v6 := range [2]bool{false, true} {
		if l.wasHereBefore(s, v6) {
			s.Awaited[session.Index(v6)].Store(l.Now + session.ProveFor)
		}
	}
}

// giveUp treats a path on which a device has not answered as broken. It may answer at another socket, or at the member that has its other
// family.
func (l *Loop) giveUp(d *device, at *session.Path) {
	s := d.s
	if d.offered == nil && !l.IsBehind() && laterSibling(s, at) != nil {
		l.broken(s, at) // the reset is still owed
		return
	}
	s.Recovery.Settle(recovery.FamilyBroken.Set()) // it has lost both
	if l.IsBehind() || d.offered != nil {
		return
	}
	owed, isPassedOn := s.Recovery.Owed()
	owed &^= recovery.OfFailures
	if member := l.MemberOf(d.address, !at.IsIPv6()); member != 0 && member != l.Member && owed != 0 && !isPassedOn {
		l.PassOn(member, owed.First(), d.address)
	}
	if other := l.otherFamily(s, at); other != nil {
		other.Missed.Store(max(other.Missed.Load(), session.DoubtAfter))
	}
	l.lose(s, at)

	// After an outage, TCP may wait as long again before it repeats what was lost, but the client opens a new connection at once. During
	// the outage the client would miss the abort.
	if tcp, ok := l.TCP.(interface{ Abort(client netip.AddrPort) }); ok && at.TCP && !l.Around.IsWithdrawn {
		tcp.Abort(at.Addr)
	}
}

// sendHellos resets both families. A client resets the family of the reported address, and ignores an address of another scope than the
// root's. So the first HELLOs report an address of a root in each family. These have port 0: if the last HELLO is lost, the client may pass
// the address on, and no peer can send to it.
func (l *Loop) sendHellos(s *session.Session, at *session.Path) {
	v6 := at.IsIPv6() && !at.TCP // through TCP, clients send only to IPv4 endpoints
	for _, family := range [2]bool{v6, !v6} {
		if root, ok := l.anyRootAddress(at, family); ok {
			l.ChallengeWithReport(s, at, netip.AddrPortFrom(root, 0))
		}
	}
	l.ChallengeWithHello(s, at)
}

// anyRootAddress returns an address of a family: of this member, or else of any root in the planet.
func (l *Loop) anyRootAddress(at *session.Path, v6 bool) (netip.Addr, bool) {
	if own, ok := l.OwnEndpoint(at, v6); ok {
		return own.Addr(), true
	}
	if planet := l.View.State().Planet; planet != nil {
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

// pathWithoutRoundTrip returns the path for [recovery.AskForHello], or nil if that would not help.
func (l *Loop) pathWithoutRoundTrip(s *session.Session) *session.Path {
	if l.Around.IsWithdrawn || !s.Settled() || !l.TestsPaths() {
		return nil
	}
	for _, v6 := range [2]bool{false, true} {
		if relayed := session.Live(s.Family(v6), l.Now); relayed == nil || relayed.Unanswered() || !l.AttachedHere(s, v6) {
			continue
		}
		if at := s.PathWithoutHello(v6, l.Now-2*timing.KeepaliveOverdue); at != nil && !s.Leaves(at, l.Now) {
			return at
		}
	}
	return nil
}

func (l *Loop) askForHello(s *session.Session) {
	at := l.pathWithoutRoundTrip(s)
	if at == nil {
		return
	}
	redirect := core.Redirect{To: l.ownEndpoints(at, at.IsIPv6())}
	if session.Live(s.Family(!at.IsIPv6()), l.Now) != nil {
		redirect.Offered = l.ownEndpoints(at, !at.IsIPv6()) // the redirect removes that path
	}
	if redirect.To != nil {
		l.Pacer.Spend(pace.Resets)
		l.FindMain(s, at.Addr) // only there is a further copy of the HELLO no replay
		l.SendRedirect(at.Origin, s, redirect)
	}
}

// ownEndpoints returns the endpoint of this member in a family for the client on a path, if it has one.
func (l *Loop) ownEndpoints(at *session.Path, v6 bool) []netip.AddrPort {
	if own, ok := l.OwnEndpoint(at, v6); ok {
		return []netip.AddrPort{own}
	}
	return nil
}
