package repair

import (
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// A path is tested when the keepalives on it have stopped, when packets are relayed on it while the client is silent there, when an ECHO
// that keeps it warm got no answer, and when the client has answered from another endpoint.

// watchKeepalive sets the alarm for the next keepalive of a client, if it sends them.
func (l *Loop) watchKeepalive(s *session.Session) {
	isExpected := s.Recovery.ExpectsKeepalive(l.Now) && l.TestsPaths()
	s.Recovery.SetWatched(isExpected)
	if isExpected {
		dueMs := l.Now - s.Recovery.SinceKeepalive(l.Now) + timing.KeepaliveOverdue
		l.timer.Add(recovery.Alarm{Device: s.ID.Address, IsKeepalive: true}, dueMs)
	}
}

// checkKeepalive finds out whether a keepalive has come. If not, the client has chosen another way, or its way is broken.
func (l *Loop) checkKeepalive(device vl1.Address) {
	s := l.Sessions.Get(device)
	if s == nil {
		return
	}
	defer l.watchKeepalive(s)
	v6 := s.Recovery.KeepaliveIsIPv6()
	at := session.Live(s.Family(v6), l.Now)
	if at == nil {
		return
	}
	if !s.RelaysHere(l.Now) && l.Now-at.Answered.Load() < timing.SameKeepalive { // the regular HELLO takes its place
		s.Recovery.CountAsKeepalive(at.Answered.Load())
	}
	hasCome := s.RelaysHere(l.Now)
	if s.Leaves(at, l.Now) || (!hasCome && l.IsBehind()) {
		return
	}

	l.silence.Note(hasCome, l.Now)
	switch {
	case !hasCome:
		if l.MayDoubt(s, at) {
			l.test(s, at)
		}
		l.review(s)
	case s.Partners.Load() != nil:
		s.NoteEchoes(1)
		l.DoubtFamily(s, !v6)
	}
}

func (l *Loop) describeTests(d *device) (all [2]recovery.TestedPath) {
	for family, at := range d.tested {
		if at == nil || d.s == nil {
			all[family].IsMoot = true
			continue
		}
		all[family] = recovery.TestedPath{
			HeardMs: at.Heard.Load(), RTT: int64(at.RTT.Load()), Needed: d.s.EchoesNeeded(),
			IsMoot:      d.s.Leaves(at, l.Now) || l.IsBehind(),
			IsOldClient: d.s.Protocol() < session.EchoUngated,
			ManySilent:  l.silence.IsWidespread(l.Now),
		}
	}
	return all
}

func (l *Loop) carryOutTests(d *device, orders [2]recovery.TestOrder) {
	for family, order := range orders {
		s, at := d.s, d.tested[family]
		switch order {
		case recovery.Echo:
			l.Inc(stats.PathChecks)
			l.EchoAsRelayed(s, at)
		case recovery.Passed:
			l.passed(s, at, d.Echoes(family))
		case recovery.Broken:
			l.broken(s, at)
		}
		if d.IsTesting(family) {
			continue
		}
		d.tested[family] = nil
		if s != nil {
			s.Marks.Set(session.MarkDoubted(family == 1), false)
		}
	}
}

func (l *Loop) passed(s *session.Session, at *session.Path, echoes int) {
	if !l.silence.IsWidespread(l.Now) && !l.IsBehind() { // or the loss was not on the client's line
		s.NoteEchoes(echoes)
	}
	if present := s.BestFor(at.Addr.Addr()).Load(); present != nil && present.Addr.Addr() != at.Addr.Addr() && s.SetMain(at) {
		l.Revoke(s.ID.Address) // it has two addresses, and still prefers the first
	}
}

// broken follows the verdict on a path. A client that has restarted or roamed has a later one in the same family.
func (l *Loop) broken(s *session.Session, at *session.Path) {
	switch sibling := laterSibling(s, at); {
	case sibling == nil:
		l.lose(s, at)
	case sibling.Proved.Load() <= at.Heard.Load():
		at.Missed.Store(session.DoubtAfter)
		l.SwitchTo(s, sibling)
		l.test(s, sibling)
	default:
		l.Add(stats.PathsEvicted, s.DropSilent(at.Addr.Addr(), sibling.Proved.Load()-sameMoment, sibling))
		l.SwitchTo(s, sibling)
		l.Revoke(s.ID.Address)
		if sibling.Addr.Addr() == at.Addr.Addr() { // a new address has counted at once
			l.handoffs.Place(s, sibling, true)
			l.noteRoam(s, sibling)
		}
	}
}

// laterSibling returns a path of the same family that has had a packet after the last one of at, and is not in doubt. It may return nil.
func laterSibling(s *session.Session, at *session.Path) *session.Path {
	sibling := s.HeardSince(at.IsIPv6(), at.Heard.Load()+1)
	if sibling == nil || sibling.Unanswered() {
		return nil
	}
	return sibling
}

// lose marks a path as broken, so that packets take a detour. The peers of the client are not reset: that helps nobody before it is back.
func (l *Loop) lose(s *session.Session, at *session.Path) {
	isNews := l.MayDoubt(s, at) && l.AttachedHere(s, at.IsIPv6())
	at.Missed.Store(max(at.Missed.Load(), session.DoubtAfter))
	l.Revoke(s.ID.Address)
	l.askPastRelay(s, at)
	if isNews {
		l.Inc(stats.PathsBroken)
		l.askOthersToTake(s, at)
	}
}

// askOthersToTake has a client that does not answer on a path reset in its other family, or by its standby and another root.
func (l *Loop) askOthersToTake(s *session.Session, at *session.Path) {
	device, v6 := s.ID.Address, at.IsIPv6()
	sign := recovery.Sign{Device: device, Reason: recovery.PathBroken, IsIPv6: !v6}
	member := l.MemberOf(device, !v6)
	switch member {
	case l.Member:
		l.owe(recovery.FamilyBroken, s)
		return
	case 0:
		member, sign.IsIPv6 = l.standbys.Choose(s, at), v6
		l.roots.AskToReset(device)
	}
	if member != 0 {
		s.Recovery.NoteCalled(l.Now) // so its arrival there is no restart
		l.SendPartners(member, s)
		l.sendSign(member, sign)
	}
}

// askPastRelay sends a request to the former direct paths of a client that no longer answers through the relay of another root. Its UDP
// may work again. The client keeps them open, because it sends each packet over UDP, too. But it does not notice that before it
// receives something, and no other root may be left to send it. The request is a WHOIS: after an ECHO, the client would
// drop the ECHO that confirms the path.
func (l *Loop) askPastRelay(s *session.Session, silent *session.Path) {
	if !l.FromRoot(silent.Origin) {
		return
	}
	for _, direct := range s.PathsBeforeRelay() {
		l.Seal(direct, s, vl1.AppendWhois(l.Packet(s.ID.Address, vl1.VerbWhois), l.Self.Address))
	}
}
