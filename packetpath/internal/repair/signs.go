package repair

import (
	"net/netip"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// This file has what any worker notices: in packets of devices, in messages of other members, and in the visits of the maintenance loop.

const (
	doubtEvery = timing.Second // after an ECHO, in which relays ask for no test
	// sameMoment is the time within which the packets arrive that a client sends from all its sockets.
	sameMoment = 100 * timing.Millisecond
	// findPartnersFor is how long a new partner of a device that has roamed counts as a forgotten one. Clients announce their multicast
	// groups to all partners, and an introduction may be half a minute away.
	findPartnersFor = timing.AnnounceEvery + 40*timing.Second
	inviteEvery     = 2 * timing.Tick
)

// Visit does what is due for a session in each round of the maintenance loop.
func (w *Worker) Visit(s *session.Session) {
	w.awaitFirstKeepalive(s)
	w.review(s)
	w.reopenNAT(s)
}

// WatchKeepalives follows a keepalive. From the first one on, the loop notices when one is overdue.
func (w *Worker) WatchKeepalives(s *session.Session) {
	if s.Recovery.ExpectsKeepalive(w.Now) && s.Settled() && w.TestsPaths() && s.Recovery.SetWatched(true) {
		w.add(recovery.Prompt, task{device: s.ID.Address, job: watchKeepalives})
	}
}

// awaitFirstKeepalive tests the paths of a device with both families that has just been called here. Its keepalives may go into a family
// that is broken, while relays use the other one and notice nothing.
func (w *Worker) awaitFirstKeepalive(s *session.Session) {
	if !s.Recovery.AwaitsFirstKeepalive(w.Now) || w.MemberOf(s.ID.Address, false) == 0 || w.MemberOf(s.ID.Address, true) == 0 {
		return
	}
	for _, v6 := range [2]bool{false, true} {
		if w.AttachedHere(s, v6) {
			w.DoubtIfIdle(s, v6)
		}
	}
}

// review compares a device with the failures, and has it reset if it is owed that and answers. One that has stopped answering gets one try
// for each failure, because its path may work again.
func (w *Worker) review(s *session.Session) {
	at := s.WorkingPath(w.Now)
	if at == nil {
		return
	}
	latest, hasNewReason := w.failures.Latest(), false
	if due := w.failures.Concerning(&s.Recovery, !s.Settled(), w.Around.IsWithdrawn, w.Now); due != 0 && w.IsClient(s) {
		if _, isElsewhere := w.Elsewhere(s.ID.Address, s); !isElsewhere { // each member has its own numbers
			s.Recovery.Owe(due, false)
			s.Recovery.SettleFailures(latest)
			hasNewReason = true
		}
	}
	if hasNewReason || !at.Unanswered() {
		w.Remind(s)
	}
}

// NoteAnswer follows the answer to any ECHO or HELLO of this member.
func (w *Worker) NoteAnswer(s *session.Session) {
	if s.Recovery.IsAwaited() {
		w.add(recovery.Prompt, task{device: s.ID.Address})
	} else {
		w.review(s)
	}
}

// NoteHello handles a direct HELLO. A client that has restarted has other ports, and its router may have restarted, too.
func (w *Worker) NoteHello(s *session.Session, at *session.Path) {
	if member := w.MemberOf(s.ID.Address, at.IsIPv6()); member != 0 && member != w.Member {
		s.Recovery.NoteCalled(w.Now) // that member may have sent it here. If not, it gets to [Worker.NoteLeft]
	}
	isNew := s.BestFor(at.Addr.Addr()).Load() == nil
	why := s.Recovery.ReasonOfRestart(w.Now)
	if s.Recovery.NoteHello(w.Now) && s.Settled() && w.TestsPaths() && (!isNew || w.wasHereBefore(s, at.IsIPv6())) {
		w.announce(why, s)
	}
}

// wasHereBefore reports whether the log has a family of a device at an earlier epoch of this member.
func (w *Worker) wasHereBefore(s *session.Session, v6 bool) bool {
	var words table.Words
	if !w.View.PeerHot(s.ID.Address, &words) {
		return false
	}
	last, _ := words.Attached(v6)
	_, isAttached := w.View.State().AttachedIn(&words, v6)
	return last != 0 && last == w.Member && !isAttached
}

// NoteLeft handles the message that a client has come to another member by itself. It sends a HELLO to any member when it starts.
func (w *Worker) NoteLeft(s *session.Session, v6 bool) {
	at, why := s.Family(v6).Load(), s.Recovery.ReasonOfRestart(w.Now)
	if at != nil && !s.Leaves(at, w.Now) && w.TestsPaths() && s.Recovery.NoteHello(w.Now) {
		w.announce(why, s)
	}
}

// NoteNewPath checks a path that was just confirmed. before is the path of the same family that relays used until now, or nil.
//
// A device roams when its router gets a new address, or when it joins another LAN. Neither it nor its partners notice that, and they use
// their dead direct paths for four minutes. A new port of the same address is usually another socket of the client. It counts only if the
// old path has stopped answering, as after a restart of the router.
func (w *Worker) NoteNewPath(s *session.Session, at, before *session.Path) {
	switch {
	case s.IsProbe() || w.IsRoot(s.ID): // it has no peers
	case at.TCP || (before != nil && before.TCP):
		w.noteConnection(s, at, before)
	case before == nil:
		if logged, _ := w.lastLogged(s, at.IsIPv6()); logged.IsValid() && logged.Addr() != at.Addr.Addr() {
			w.noteRoam(s, at)
		}
	case before.Addr == at.Addr || w.Now-before.Heard.Load() > timing.PathExpiry: // no peer has a dead path to it
	case !s.HasOtherPathFromIP(at):
		w.SwitchTo(s, at)
		w.noteRoam(s, at)
		w.test(s, before)
	case w.Now-before.Heard.Load() > session.StillHeard: // the old path was not in use
	case before.Heard.Load() < at.Proved.Load()-sameMoment, s.RoamedWithin(session.StillHeard, w.Now):
		w.test(s, before)
	}
}

// noteConnection follows a new TCP connection, or the return to UDP. The other roots must learn the new endpoint, which the reset does.
func (w *Worker) noteConnection(s *session.Session, at, before *session.Path) {
	if !w.TestsPaths() || !w.IsClient(s) {
		return
	}
	w.Offer(recovery.TCPChanged, s, at)
	if w.hasLeftUDP(s, at, before) {
		s.PartnersOrNew().Roamed(w.Now)
		w.announce(recovery.PeerRoamed, s)
	}
}

// hasLeftUDP reports whether a new connection replaces a UDP path. A client knows one relay, so it has reached any other member by UDP.
func (w *Worker) hasLeftUDP(s *session.Session, at, before *session.Path) bool {
	if before != nil {
		return !before.TCP
	}
	_, member := w.lastLogged(s, at.IsIPv6())
	return member != 0 && member != w.Member
}

// lastLogged returns where the log has a family of a device, if that is so recent that its partners may still send there. Otherwise the
// endpoint is invalid, and the member is 0.
func (w *Worker) lastLogged(s *session.Session, v6 bool) (netip.AddrPort, table.MemberID) {
	var words table.Words
	if !w.View.PeerHot(s.ID.Address, &words) {
		return netip.AddrPort{}, 0
	}
	state := w.View.State()
	age := (int64(state.Seconds()) - int64(words.LastSeen())) * timing.Second
	if age >= state.Settings.KeepAlive.Milliseconds()+timing.PathExpiry {
		return netip.AddrPort{}, 0
	}
	member, _ := words.Attached(v6)
	return words.Endpoint(v6), member
}

// noteRoam has a device and its peers reset, and its standby open the new NAT.
func (w *Worker) noteRoam(s *session.Session, at *session.Path) {
	w.Inc(stats.Roams)
	s.PartnersOrNew().Roamed(w.Now)
	w.owe(recovery.Roamed, s)
	w.announce(recovery.PeerRoamed, s)
	w.standbys.Tell(s, at, core.KindStandbyAgain)
	s.AskStandbySoon(w.Now) // the log may choose another one for the new position
}

// Meet adds the receiver of a relayed packet to the partners of the sender. If the sender has just roamed, a new partner may be one that
// was not in the list, and has a dead path. After more partners than the list holds, the reset of the network stands in: a device must not
// cause resets without end.
func (w *Worker) Meet(s *session.Session, partner vl1.Address) {
	if s.AddPartner(partner) && s.RoamedWithin(findPartnersFor, w.Now) && s.PartnersSoFar() <= session.MaxPartners {
		w.Report(recovery.PeerRoamed, partner)
	}
}

// Doubt has a path tested, unless it has just had an ECHO. A series of ECHOs does not put the test off, because a roll call repeats them
// for as long as the path is broken.
func (w *Worker) Doubt(s *session.Session, at *session.Path) {
	isDue := w.Now-at.Echoed.Load() > doubtEvery || at.OwesTwoAnswers()
	if isDue && w.MayDoubt(s, at) && s.Marks.SetNew(session.MarkDoubted(at.IsIPv6())) {
		w.test(s, at)
	}
}

// MayDoubt reports whether a path can be tested, and has not failed already. Clients before 1.10.3 test their paths by themselves.
func (w *Worker) MayDoubt(s *session.Session, at *session.Path) bool {
	isUsable := at.Confirmed.Load() && !at.TCP && !at.Unanswered() && !s.Leaves(at, w.Now)
	return isUsable && s.Settled() && w.TestsPaths() && w.IsClient(s) && !w.IsBehind()
}

func (w *Worker) test(s *session.Session, at *session.Path) {
	doubt := recovery.Event{Kind: recovery.Doubted, Family: session.Family(at.Addr.Addr())}
	w.queue.AddToBatch(recovery.Prompt, task{Event: doubt, device: s.ID.Address, at: at}, w.Clock())
}

// DoubtFamily has a family of a client tested by the member that has it. A client sends nothing for minutes in the family that it does not
// prefer, while its partners may use just that.
func (w *Worker) DoubtFamily(s *session.Session, v6 bool) {
	switch member := w.MemberOf(s.ID.Address, v6); {
	case member == w.Member:
		w.DoubtIfIdle(s, v6)
	case member != 0 && w.Link != nil:
		w.SendPartners(member, s)
		w.NotifyAbout(member, core.KindCheck, session.PeerFamily{Peer: s.ID.Address, V6: v6})
	}
}

// DoubtIfIdle has the path of a family tested, unless it has just had a packet.
func (w *Worker) DoubtIfIdle(s *session.Session, v6 bool) {
	if at := session.Live(s.Family(v6), w.Now); at != nil && w.Now-at.Heard.Load() > doubtEvery {
		w.Doubt(s, at)
	}
}

// TakeSigns handles a [core.KindSigns].
func (w *Worker) TakeSigns(from table.MemberID, body []byte) {
	if receipt := recovery.Receipt(body); receipt != nil {
		w.Notify(from, core.KindSignsReceipt, receipt)
		for sign := range recovery.Signs(body) {
			w.TakeSign(sign)
		}
	}
}

// TakeReceipt handles a [core.KindSignsReceipt].
func (w *Worker) TakeReceipt(from table.MemberID, body []byte) { w.signsOut.Confirm(from, body) }

// TakeSign takes the sign of another member. If that one has lost the client, this one reaches it in a family that it serves, or as its
// standby.
func (w *Worker) TakeSign(sign recovery.Sign) {
	switch s := w.Sessions.Get(sign.Device); {
	case sign.Reason != recovery.PathBroken:
		if s == nil {
			return
		}
		s.Recovery.Owe(sign.Reason.Set(), sign.IsPassedOn)
		if at := s.WorkingPath(w.Now); at == nil || !at.Unanswered() { // without a path, it may have been handed off
			w.Remind(s)
		}
	case s != nil && w.AttachedHere(s, sign.IsIPv6):
		w.owe(recovery.FamilyBroken, s)
	default:
		if at := w.standbys.Path(sign.Device); at != nil {
			w.add(recovery.Unserved, task{Kind: recovery.Offered, Reason: sign.Reason, device: sign.Device, at: at})
		}
	}
}

// reopenNAT invites a client of this member that has stopped answering, or has no path here although the log says so. Its NAT may have
// closed for this member, but it still hears the other root.
func (w *Worker) reopenNAT(s *session.Session) {
	if w.Fenced.Load() || w.Around.IsWithdrawn || !w.Around.HasOtherRoot() || s.Invited.Since(w.Now) < inviteEvery {
		return
	}
	switch at := s.WorkingPath(w.Now); {
	case at == nil && w.Now-s.Heard.Load() <= core.ReopenFor: // as after the end of its TCP connection
		for _, v6 := range [2]bool{false, true} {
			if w.AttachedHere(s, v6) && w.invite(s, v6, 0) {
				s.NoteInvited(w.Now)
				w.standbys.Resign(s) // a standby would learn no path from the ECHO
				return
			}
		}
	case at == nil || !at.Unanswered() || at.TCP || w.Now-at.Heard.Load() > core.ReopenFor || s.Leaves(at, w.Now):
		return // it answers, or a closed NAT is not the cause
	case w.AttachedHere(s, at.IsIPv6()) && w.invite(s, at.IsIPv6(), w.ArrivedBy(at)):
		s.NoteInvited(w.Now)
	}
}

// invite asks a device through another root to send an ECHO to this member, and reports whether it could.
func (w *Worker) invite(s *session.Session, v6 bool, port uint16) bool {
	own, ok := placement.EndpointFor(w.View.State(), w.Member, v6, port)
	if !ok || !w.Around.HasOtherRoot() {
		return false
	}
	p := vl1.AppendRendezvous(w.Packet(s.ID.Address, vl1.VerbRendezvous), vl1.Rendezvous{Peer: w.Self.Address, Endpoint: own})
	w.SealWith(w.Around.Via, &s.Key, vl1.SuiteSalsa, p)
	w.Inc(stats.Reopenings)
	return true
}
