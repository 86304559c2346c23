// Package standby keeps the NATs of other members' clients open for a failover.
package standby

import (
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// Standbys is the state that all workers share.
type Standbys struct {
	shared *core.Shared
	parked *parkedTable
	lack   atomic.Pointer[standbyLack] // nil: none
}

// New returns the standbys of a member.
func New(shared *core.Shared) *Standbys {
	return &Standbys{shared: shared, parked: newParkedTable(shared.Limits.MaxSessions)}
}

// Worker is the part of a goroutine's worker that deals with standbys.
type Worker struct {
	*core.Worker
	*Standbys

	// Only the maintenance loop uses these.
	reminders        limiter.Bucket // see mayAskStandby
	membersHash      uint64
	MembersChangedMs int64 // when a member has last started, stopped or begun to drain
}

// NewWorker extends the worker of a goroutine.
func (r *Standbys) NewWorker(w *core.Worker) *Worker { return &Worker{Worker: w, Standbys: r} }

// A NAT admits packets only from addresses that its client has sent to. So each client has a standby: the member that would take it
// after a failure. The standby keeps the NAT open for itself, so it can redirect the client at once. Another root of the planet can carry
// the redirect, too, but it may have failed at the same time.
//
//	member                      standby                    client
//	  ├── standby ───────────────►│ every half minute, until it is ready
//	  │◄─────────────────── ready ─┤ unless the NAT is open
//	  ├── RENDEZVOUS: the root is at the standby ─────────►│
//	  │                           │◄──────────────── ECHO ──┤ it opens the NAT
//	  │                           ├── ECHO, hops 1 ────────►│ at once, and after each peers.keep_warm of silence
//	  │                           │◄────────────────── OK ──┤
//	  │◄─────────── standby ready ─┤
//
// A standby goes on by itself for as long as the log makes it the successor of the client, and says when it ends. In case that message
// is lost, the member asks again whenever it reports the client to the log, which it does about every ten minutes.
// While nothing else happens, a standby needs no session (parked.go).
//
// As with a measurement of package handoff, the client learns no path from this. Clients before 1.10.3 need no standby, because they try all members
// all the time.
const (
	StandbyFor       = 100_000 // ms for which a standby lasts after a message, or after it has last been the successor in the log
	standbyMaxMissed = 2       // unanswered ECHOs after which the NAT counts as closed

	// readyStandbyLevel is the first feature level whose standbys go on by themselves, and outlast an upgrade.
	readyStandbyLevel = 7
	reminderRate      = 2_000 // messages a second, below that level
)

// WatchMembers notes when a member starts, stops or drains. Peers may have another standby then, or one that has forgotten them.
func (w *Worker) WatchMembers() {
	state, hash := w.View.State(), uint64(0)
	for i := range state.Members {
		if m := &state.Members[i]; m.Status == fsm.StatusUp && !m.Draining() {
			hash += placement.Mix(uint64(placement.IncarnationID(state, m.ID)))
		}
	}
	if hash != w.membersHash {
		w.membersHash, w.MembersChangedMs = hash, w.Now
	}
}

// Ask chooses the standby of a peer now and then, and after a change of the members. It notifies one that is not ready.
func (w *Worker) Ask(s *session.Session) {
	at := s.Route(w.Now)
	if w.Link == nil || at == nil || s.Stood.Since(w.Now) < min(session.StandbyEvery, w.Now-w.MembersChangedMs) {
		return
	}
	state, hasNews := w.View.State(), s.Stood.Ms() == 0

	to := w.Choose(s, at)
	if to != 0 && !hasNews && s.ReadyStandby.Load() == placement.IncarnationID(state, to) {
		return
	}
	s.ReadyStandby.Store(0)
	switch {
	case to == 0: // it needs none
	case w.mayAskStandby(state):
		w.sendToStandby(to, s, at, requestFor(s, state, w.Now))
	default:
		s.Stood.Set(0)
	}
}

// mayAskStandby takes a step of the budget. Standbys that need reminders would end if these had to wait for more urgent jobs.
func (w *Worker) mayAskStandby(state *fsm.State) bool {
	if state.Feature() < readyStandbyLevel {
		return w.reminders.Take(w.Now, 1, reminderRate, reminderRate/5)
	}
	return w.Pacer.Take(pace.Standbys, 1, w.Now)
}

// Note handles the message of a member that is ready as the standby of a peer, or no longer is.
func (w *Worker) Note(from table.MemberID, peer vl1.Address, isReady bool) {
	s, id := w.Sessions.Get(peer), placement.IncarnationID(w.View.State(), from)
	switch {
	case s == nil: // it has ended meanwhile
	case isReady:
		s.ReadyStandby.Store(id)
	default:
		s.ReadyStandby.CompareAndSwap(id, 0)
	}
}

// Tell sends a message to the standby of a peer, if it has one. at may be nil.
func (w *Worker) Tell(s *session.Session, at *session.Path, kind byte) {
	if to := w.Choose(s, at); to != 0 {
		w.sendToStandby(to, s, at, kind)
	}
}

func (w *Worker) sendToStandby(to table.MemberID, s *session.Session, at *session.Path, kind byte) {
	s.ReadyStandby.Store(0)
	w.NotifyAbout(to, kind, s.FamilyOf(at))
	w.SendPartners(to, s)
	w.SendHelloAge(to, s)
}

// Choose returns the standby of a peer, or 0, and notes the time of this choice. at may be nil.
func (w *Worker) Choose(s *session.Session, at *session.Path) table.MemberID {
	if w.NewLink == nil || w.KeepWarm == 0 || !s.Settled() || !s.AnswersEcho() || at == nil || at.TCP {
		return 0
	}
	state := w.View.State()
	if len(state.Members) < 2 || state.Planet == nil || state.Settings.RescueRate == 0 {
		return 0
	}
	var rec table.Record
	if !state.PeerKeyless(s.ID.Address, &rec) {
		return 0
	}
	v6 := at.IsIPv6()
	if member, ok := state.Attached(&rec, v6); !ok || member != w.Member {
		return 0
	}
	if other, ok := state.Attached(&rec, !v6); ok && other != w.Member {
		return 0 // that member reaches the peer
	}
	s.Stood.Set(w.Now)
	return w.Rules.Of(state).Successor(&rec, !v6, v6, w.Member)
}

// Become makes this member the standby of a peer of another one, after a message of a kind. If the peer has roamed, its NAT must be opened
// again.
func (w *Worker) Become(from table.MemberID, f session.PeerFamily, kind byte) {
	if w.KeepWarm == 0 {
		return
	}
	s, _ := w.SessionForMember(f.Peer)
	if s == nil {
		return
	}
	sb := s.Standby.Load()
	if sb == nil {
		sb = &session.Standby{}
	}
	sb.Until.Store(w.Now + StandbyFor) // first, or the maintenance loop could find it expired
	sb.Used.Store(w.Now)
	s.Standby.Store(sb)
	roamed := kind == core.KindStandbyAgain
	switch at := sb.At.Load(); {
	case !roamed:
		w.choosePause(s, sb, kind == core.KindStandbyLongPause)
	case at != nil && w.Now-at.Heard.Load() > timing.Jitter: // a client that has just answered may ignore another challenge
		sb.At.Store(nil) // so it asks again if a measurement takes the ECHO from the new address
	}
	isSilentHere := !s.RelaysHere(w.Now) && !s.HasSentSince(f.V6, w.Now-session.ProveFor)
	left := roamed || isSilentHere
	if left && w.Now > s.Awaited[session.Index(f.V6)].Load() && !w.AttachedHere(s, f.V6) {
		s.Forget(f.V6) // nothing keeps the paths of an earlier visit open
		w.Revoke(f.Peer)
	}
	switch {
	case !roamed && sb.ReachesPeer():
		w.tellMember(s, sb.At.Load(), core.KindStandbyReady)
	case s.Freshest(f.V6, w.Now) == nil: // the answer to its ECHO would make it come back
		sb.Asked.Store(w.Now)
		w.NotifyAbout(from, core.KindProbeReady, f)
	}
}

// tellMember sends the member of a peer a message about the path that its standby has. at may be nil.
func (w *Worker) tellMember(s *session.Session, at *session.Path, kind byte) {
	if at == nil || w.View.State().Feature() < readyStandbyLevel {
		return
	}
	f := s.FamilyOf(at)
	if member := w.MemberOf(f.Peer, f.V6); member != 0 && member != w.Member {
		w.NotifyAbout(member, kind, f)
	}
}

// Resign ends this member's part as the standby of a peer, if it has one.
func (w *Worker) Resign(s *session.Session) {
	if sb := s.Standby.Swap(nil); sb != nil {
		w.tellMember(s, sb.At.Load(), core.KindStandbyEnded)
	}
}

// resignAndEndSession also ends a session that has no other purpose. It would count as one of a device of this member.
func (w *Worker) resignAndEndSession(s *session.Session) {
	w.Resign(s)
	if !s.HasPaths() && !s.Marks.Has(session.MarkProbed) {
		w.RemoveSession(s)
	}
}

// successorRole returns the member of a peer that this one reaches as a standby, and whether this one would take it. That includes a peer
// whose member has failed, which is returned as 0: its turn in the failover may be minutes away.
func (w *Worker) successorRole(peer vl1.Address, at session.Origin) (member table.MemberID, isSuccessor bool) {
	var rec table.Record
	state := w.View.State()
	if state.Feature() < readyStandbyLevel || state.Settings.RescueRate == 0 || !state.PeerKeyless(peer, &rec) {
		return 0, false
	}
	v6 := at.IsIPv6()
	member, isServed := state.Attached(&rec, v6)
	if !isServed {
		return 0, true
	}
	return member, w.Rules.Of(state).Successor(&rec, !v6, v6, member) == w.Member
}

// HandlePacket handles an authentic packet at the standby of a peer. It returns true if the packet only keeps the NAT open. Any other packet
// means that the peer is moving here.
func (w *Worker) HandlePacket(s *session.Session, sb *session.Standby, p vl1.Packet, from session.Origin) bool {
	if p.Hops() != 0 {
		return false
	}
	at := sb.PathFrom(from)
	same := at != nil
	switch p.Verb() {
	case vl1.VerbEcho:
		if s.Uses(from, w.Now) {
			return false
		}
		w.NoteReopened(s)
		if !same || !at.Confirmed.Load() {
			at = w.challengeAsStandby(s, sb, from)
		}
	case vl1.VerbOK:
		inRe, id, _, err := vl1.DecodeOK(p)
		if !same || err != nil || inRe != vl1.VerbEcho {
			return false
		}
		if id == 0 || !at.EchoID.CompareAndSwap(id, 0) {
			s.Heard.Store(w.Now)       // probes of a gateway may follow each other faster than their answers come
			return s.Find(from) == nil // late or repeated, unless it answers an ECHO on a real path
		}
		at.Missed.Store(0)
		w.lengthenPause(sb, at)
		if !at.Confirmed.Swap(true) {
			sb.At.Store(at)
			sb.Challenged.CompareAndSwap(at, nil)
			w.tellMember(s, at, core.KindStandbyReady)
			w.NoteChange(s)
		}
	case vl1.VerbPushDirectPaths: // clients send their addresses with other answers now and then
		return same
	default:
		w.Resign(s)
		return false
	}
	s.Heard.Store(w.Now)
	at.Heard.Store(w.Now)
	return true
}

// challengeAsStandby answers an ECHO from a new source with a challenge. Until that is answered, the peer stays where it was.
func (w *Worker) challengeAsStandby(s *session.Session, sb *session.Standby, from session.Origin) *session.Path {
	at := sb.PathFrom(from)
	if at == nil {
		at = &session.Path{Origin: from}
		sb.Challenged.Store(at)
	}
	w.SaveBudget(at)
	p := w.ChallengePacket(s)
	if (at.EchoID.Load() != 0 && w.Now-at.Echoed.Load() < core.ProveEvery) || !w.Afford(at, p) {
		return at
	}
	p.SetHops(1) // so it may also go to a peer that this member has just handed off
	w.Inc(stats.Challenges)
	at.Echoed.Store(w.Now)
	at.EchoID.Store(w.SealWith(from, &s.Key, w.SuiteFor(s), p))
	return at
}

// KeepOpen keeps the NAT of a peer open, if this member is its standby.
func (w *Worker) KeepOpen(s *session.Session) {
	sb := s.Standby.Load()
	if sb == nil {
		return
	}
	at := sb.At.Load()
	if at != nil && sb.Until.Load()-w.Now < StandbyFor-session.StandbyEvery {
		if _, isSuccessor := w.successorRole(s.ID.Address, at.Origin); isSuccessor {
			sb.Until.Store(w.Now + StandbyFor)
		}
	}
	if w.Now > sb.Until.Load() {
		w.resignAndEndSession(s)
		return
	}
	if at != nil {
		w.ExcuseMissedEcho(at)
	}
	isOnline := w.Now-s.Heard.Load() <= core.ReopenFor
	switch {
	case at == nil:
		isAwaited := w.Now-sb.Asked.Load() <= session.ProveFor
		if isOnline && !isAwaited && w.Pacer.Take(pace.Standbys, 1, w.Now) { // no peer may be able to reach this member
			w.askToOpen(s, sb)
		}
	case at.Missed.Load() >= standbyMaxMissed && !w.isOnlyWay(s):
		sb.At.Store(nil)
		w.tellMember(s, at, core.KindStandbyEnded)
		w.shortenPause(s, sb, at)
		if isOnline {
			w.askToOpen(s, sb)
		}
	case w.needsEcho(s, sb, at):
		at.Missed.Add(1)
		w.Inc(stats.KeepWarmSent)
		w.EchoAsRelayed(s, at)
	case w.mayPark(s, sb, at):
		w.park(s, sb, at)
	}
}

// isOnlyWay reports whether a peer is searched for, and no other root can call it. Its standby then keeps a path that does not answer: the
// peer may only sleep, and no member is left that could open another one.
func (w *Worker) isOnlyWay(s *session.Session) bool {
	return s.Recovery.IsAwaited() && !w.Around.HasOtherRoot()
}

// askToOpen asks the member of a peer once more to send the peer here.
func (w *Worker) askToOpen(s *session.Session, sb *session.Standby) {
	sb.Asked.Store(w.Now)
	for _, v6 := range [2]bool{false, true} {
		member := w.MemberOf(s.ID.Address, v6)
		if member != 0 && member != w.Member && s.Freshest(v6, w.Now) == nil {
			w.NotifyAbout(member, core.KindProbeReady, session.PeerFamily{Peer: s.ID.Address, V6: v6})
			return
		}
	}
}

// Path returns the path to a peer if this member is its standby and the peer has answered there, or else nil. If it
// returns one, the peer has a session.
func (r *Standbys) Path(a vl1.Address) *session.Path {
	if s := r.SessionOrParked(a); s != nil {
		if sb := s.Standby.Load(); sb != nil {
			sb.Used.Store(r.shared.Clock())
			return sb.At.Load()
		}
	}
	return nil
}

// RegainPath asks for a new path to a peer that is probed and does not answer its standby. The probes keep the path from getting cold, so
// the visits would not.
func (w *Worker) RegainPath(s *session.Session) {
	if sb := s.Standby.Load(); sb != nil && !sb.ReachesPeer() && w.Now-sb.Asked.Load() >= core.ProveEvery {
		w.askToOpen(s, sb)
	}
}

// SessionForMember returns the session of a peer of another member, and creates it if this member has the room and the time. It returns
// nil if not, or if the peer is unknown. The other member asks again.
func (w *Worker) SessionForMember(peer vl1.Address) (s *session.Session, isNew bool) {
	if s = w.SessionOrParked(peer); s != nil {
		return s, false
	}
	var rec table.Record
	if !w.View.Peer(peer, &rec) || !w.Sessions.HasRoomForOthers() || !w.Pacer.Take(pace.Sessions, 1, w.Now) {
		return nil, false
	}
	key, err := w.Self.Agree(&rec.Key)
	if err != nil {
		return nil, false
	}
	created := w.NewSession(vl1.Identity{Address: peer, Key: rec.Key}, key)
	created.Heard.Store(w.Now)
	s = w.Sessions.InsertForOther(created, 2*w.Sessions.Max)
	return s, s == created
}

// Reaches reports whether this member is the standby of a peer, and has a path to it. A parked standby stays parked.
func (r *Standbys) Reaches(peer vl1.Address) bool {
	if s := r.shared.Sessions.Get(peer); s != nil {
		sb := s.Standby.Load()
		return sb != nil && sb.At.Load() != nil
	}
	return r.parked.Get(peer) != nil
}

// EachPeer yields the peers of which this member is the standby.
func (r *Standbys) EachPeer(yield func(vl1.Address) bool) {
	goesOn := true
	for shard := range session.Shards {
		r.parked.each(shard, func(p *parkedStandby) { goesOn = goesOn && yield(p.peer) })
		r.shared.Sessions.Each(shard, func(s *session.Session) { goesOn = goesOn && (s.Standby.Load() == nil || yield(s.ID.Address)) })
	}
}
