package packetpath

import (
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/transport/vl1"
)

// A NAT admits packets only from addresses that its client has sent to. So each client has a standby: the member that would take it
// after a failure. The standby keeps the NAT open for itself, so it can redirect the client at once. Another root of the planet can carry
// the redirect, too, but it may have failed at the same time.
//
//	member                      standby                    client
//	  ├── standby ───────────────►│ every half minute, until it is ready
//	  │◄────────────── probeReady ─┤ unless the NAT is open
//	  ├── RENDEZVOUS: the root is at the standby ─────────►│
//	  │                           │◄──────────────── ECHO ──┤ it opens the NAT
//	  │                           ├── ECHO, hops 1 ────────►│ at once, and after each peers.keep_warm of silence
//	  │                           │◄────────────────── OK ──┤
//	  │◄──────────── standbyReady ─┤
//
// A standby goes on by itself for as long as the log makes it the successor of the client, and says when it ends. In case that message
// is lost, the member asks again whenever it reports the client to the log, which it does about every ten minutes.
// While nothing else happens, a standby needs no session (standby_parked.go).
//
// A client that relays through the root of a second cluster has a standby there, and that root can carry a redirect. So a large member
// keeps no standby for it, while that root works.
//
// As with a measurement (measure.go), the client learns no path from this. Clients before 1.10.3 need no standby, because they try all members
// all the time.
const (
	standbyEvery     = 30_000  // ms between two choices of the standby of a peer
	standbyFor       = 100_000 // ms for which a standby lasts after a message, or after it has last been the successor in the log
	standbyMaxMissed = 2       // unanswered ECHOs after which the NAT counts as closed

	// relaysElsewhereAfter is the time, in ms, without a keepalive after which a client counts as relaying through another root.
	relaysElsewhereAfter = 60_000

	// readyStandbyLevel is the first feature level whose standbys go on by themselves, and outlast an upgrade.
	readyStandbyLevel = 7
	reminderRate      = 2_000 // messages a second, below that level
)

// standby is the state of a peer at its standby member. The session has no path there, so nothing else sends to the peer.
type standby struct {
	until      atomic.Int64         // ms
	asked      atomic.Int64         // ms, when this member last asked to have the peer sent here
	used       atomic.Int64         // ms, when something other than the keep-alives last needed the session
	at         atomic.Pointer[path] // where the peer answers, so it is confirmed; nil: nowhere
	challenged atomic.Pointer[path] // the source of its last ECHO, until that has answered; may be nil
}

// reachesPeer reports whether the standby has a path on which the peer still answers. The last ECHO does not count, because its answer
// may be on the way.
func (sb *standby) reachesPeer() bool {
	at := sb.at.Load()
	return at != nil && at.earlier.Load()-at.heard.Load() <= proveFor
}

// watchMembers notes when a member starts, stops or drains. Peers may have another standby then, or one that has forgotten them.
func (w *worker) watchMembers(b *rttBook) {
	state, hash := w.root.view.State(), uint64(0)
	for i := range state.Members {
		if m := &state.Members[i]; m.Status == fsm.StatusUp && !m.Draining() {
			hash += mix(uint64(incarnationID(state, m.ID)))
		}
	}
	if hash != b.membersHash {
		b.membersHash, b.membersChangedMs = hash, w.now
	}
}

// incarnationID names the present epoch of a member. It returns 0 for an unknown member.
func incarnationID(state *fsm.State, id table.MemberID) uint32 {
	if m, ok := state.Member(id); ok {
		return uint32(id)<<16 | uint32(m.Epoch)
	}
	return 0
}

func memberOfIncarnation(id uint32) table.MemberID { return table.MemberID(id >> 16) }

// askStandby chooses the standby of a peer now and then, and after a change of the members. It notifies one that is not ready.
func (w *worker) askStandby(s *session, b *rttBook) {
	at := s.route(w.now)
	if w.link == nil || at == nil || s.stood.since(w.now) < min(standbyEvery, w.now-b.membersChangedMs) {
		return
	}
	state, hasNews := w.root.view.State(), s.stood.ms() == 0
	if w.otherRootReplacesStandby(s) {
		w.dismissStandby(s, at)
		return
	}
	to := w.chooseStandby(s, at)
	if to != 0 && !hasNews && s.readyStandby.Load() == incarnationID(state, to) {
		return
	}
	s.readyStandby.Store(0)
	switch {
	case to == 0: // it needs none
	case w.mayAskStandby(state, b):
		w.sendToStandby(to, s, at, kindStandby)
	default:
		s.stood.set(0)
	}
}

// smallMember is the number of sessions up to which a member keeps all standbys. They also help if both clusters fail at once. Only a
// replay changes it.
var smallMember = 10_000

// otherRootReplacesStandby reports whether a peer needs no standby in this cluster. A growing member gives up its standbys gradually.
func (w *worker) otherRootReplacesStandby(s *session) bool {
	if !w.around.viaKeepsOpen || s.reach.SinceKeepalive(w.now) < relaysElsewhereAfter || s.marks.has(markKeepsStandby) {
		return false
	}
	isBeyondSmall := lotOf(s.id.Address, 0)*float64(w.root.sessions.len()) >= float64(smallMember)
	return isBeyondSmall && w.root.view.State().Feature() >= readyStandbyLevel
}

// dismissStandby ends the standby of a peer, if one is ready.
func (w *worker) dismissStandby(s *session, at *path) {
	s.stood.set(w.now)
	if ready := s.readyStandby.Swap(0); ready != 0 {
		w.notifyAbout(memberOfIncarnation(ready), kindStandbyDismissed, s.familyOf(at))
	}
}

// standbyDismissed handles that message.
func (w *worker) standbyDismissed(peer vl1.Address) {
	if p := w.root.parked.get(peer); p != nil {
		w.root.parked.drop(peer, p)
	}
	if s := w.root.sessions.get(peer); s != nil && s.standby.Load() != nil {
		w.endStandbyAndSession(s)
	}
}

// mayAskStandby takes a step of the budget. Standbys that need reminders would end if these had to wait for more urgent jobs.
func (w *worker) mayAskStandby(state *fsm.State, b *rttBook) bool {
	if state.Feature() < readyStandbyLevel {
		return b.reminders.Take(w.now, 1, reminderRate, reminderRate/5)
	}
	return w.root.pacer.Take(pace.Standbys, 1, w.now)
}

// noteStandby handles the message of a member that is ready as the standby of a peer, or no longer is.
func (w *worker) noteStandby(from table.MemberID, peer vl1.Address, isReady bool) {
	s, id := w.root.sessions.get(peer), incarnationID(w.root.view.State(), from)
	switch {
	case s == nil: // it has ended meanwhile
	case isReady:
		s.readyStandby.Store(id)
	default:
		s.readyStandby.CompareAndSwap(id, 0)
	}
}

// askStandbySoon brings the next message to the standby forward, to a time when the log has the latest news about the peer.
func (s *session) askStandbySoon(now int64) {
	s.stood.set(min(s.stood.ms(), now+newsInLog-standbyEvery))
}

// notifyStandby sends a message to the standby of a peer, if it has one. at may be nil.
func (w *worker) notifyStandby(s *session, at *path, kind byte) {
	if to := w.chooseStandby(s, at); to != 0 {
		w.sendToStandby(to, s, at, kind)
	}
}

func (w *worker) sendToStandby(to table.MemberID, s *session, at *path, kind byte) {
	s.readyStandby.Store(0)
	w.notifyAbout(to, kind, s.familyOf(at))
	w.sendPartners(to, s)
}

// chooseStandby returns the standby of a peer, or 0, and notes the time of this choice. at may be nil.
func (w *worker) chooseStandby(s *session, at *path) table.MemberID {
	r := w.root
	if r.link == nil || r.keepWarm == 0 || !s.settled() || !s.answersEcho() || at == nil || at.tcp || w.otherRootReplacesStandby(s) {
		return 0
	}
	state := r.view.State()
	if len(state.Members) < 2 || state.Planet == nil || state.Settings.RescueRate == 0 {
		return 0
	}
	var rec table.Record
	if !state.PeerKeyless(s.id.Address, &rec) {
		return 0
	}
	v6 := !at.addr.Addr().Is4()
	if member, ok := state.Attached(&rec, v6); !ok || member != r.member {
		return 0
	}
	if other, ok := state.Attached(&rec, !v6); ok && other != r.member {
		return 0 // that member reaches the peer
	}
	s.stood.set(w.now)
	return r.successorFor(state, &rec, !v6, v6, r.member)
}

// becomeStandby makes this member the standby of a peer of another one. If the peer has roamed, its NAT must be opened again.
func (w *worker) becomeStandby(from table.MemberID, f peerFamily, roamed bool) {
	r := w.root
	if r.keepWarm == 0 {
		return
	}
	s, _ := w.sessionForMember(f.peer)
	if s == nil {
		return
	}
	sb := s.standby.Load()
	if sb == nil {
		sb = &standby{}
	}
	sb.until.Store(w.now + standbyFor) // first, or the maintenance loop could find it expired
	sb.used.Store(w.now)
	s.standby.Store(sb)
	isSilentHere := !s.relaysHere(w.now) && s.heardSince(f.v6, w.now-proveFor) == nil
	left := roamed || isSilentHere
	if left && w.now > s.awaited[index(f.v6)].Load() && !w.attachedHere(s, f.v6) {
		s.forget(f.v6) // nothing keeps the paths of an earlier visit open
		w.revoke(f.peer)
	}
	switch {
	case !roamed && sb.reachesPeer():
		w.tellMember(s, sb.at.Load(), kindStandbyReady)
	case s.freshest(f.v6, w.now) == nil: // the answer to its ECHO would make it come back
		sb.asked.Store(w.now)
		w.notifyAbout(from, kindProbeReady, f)
	}
}

// tellMember sends the member of a peer a message about the path that its standby has. at may be nil.
func (w *worker) tellMember(s *session, at *path, kind byte) {
	if at == nil || w.root.view.State().Feature() < readyStandbyLevel {
		return
	}
	f := s.familyOf(at)
	if member := w.memberOf(f.peer, f.v6); member != 0 && member != w.root.member {
		w.notifyAbout(member, kind, f)
	}
}

// endStandby ends this member's part as the standby of a peer, if it has one.
func (w *worker) endStandby(s *session) {
	if sb := s.standby.Swap(nil); sb != nil {
		w.tellMember(s, sb.at.Load(), kindStandbyEnded)
	}
}

// endStandbyAndSession also ends a session that has no other purpose. It would count as one of a device of this member.
func (w *worker) endStandbyAndSession(s *session) {
	w.endStandby(s)
	if !s.hasPaths() && !s.marks.has(markProbed) {
		w.endSession(s)
	}
}

// successorRole returns the member of a peer that this one reaches as a standby, and whether this one would take it. That includes a peer
// whose member has failed, which is returned as 0: its turn in the failover may be minutes away.
func (w *worker) successorRole(peer vl1.Address, at origin) (member table.MemberID, isSuccessor bool) {
	var rec table.Record
	r, state := w.root, w.root.view.State()
	if state.Feature() < readyStandbyLevel || state.Settings.RescueRate == 0 || !state.PeerKeyless(peer, &rec) {
		return 0, false
	}
	v6 := !at.addr.Addr().Is4()
	member, isServed := state.Attached(&rec, v6)
	if !isServed {
		return 0, true
	}
	return member, r.successorFor(state, &rec, !v6, v6, member) == r.member
}

// uses reports whether a peer has sent something on a path of this family recently.
func (s *session) uses(from origin, now int64) bool {
	at := s.bestFor(from.addr.Addr()).Load()
	return at != nil && now-at.heard.Load() < freshEnough
}

// standbyPacket handles an authentic packet at the standby of a peer. It returns true if the packet only keeps the NAT open. Any other packet
// means that the peer is moving here.
func (w *worker) standbyPacket(s *session, sb *standby, p vl1.Packet, from origin) bool {
	if p.Hops() != 0 {
		return false
	}
	at := sb.pathFrom(from)
	same := at != nil
	switch p.Verb() {
	case vl1.VerbEcho:
		if s.uses(from, w.now) {
			return false
		}
		w.noteReopened(s)
		if !same || !at.confirmed.Load() {
			at = w.challengeAsStandby(s, sb, from)
		}
	case vl1.VerbOK:
		inRe, id, _, err := vl1.DecodeOK(p)
		if !same || err != nil || inRe != vl1.VerbEcho {
			return false
		}
		if id == 0 || !at.echoID.CompareAndSwap(id, 0) {
			s.heard.Store(w.now)       // probes of a gateway may follow each other faster than their answers come
			return s.find(from) == nil // late or repeated, unless it answers an ECHO on a real path
		}
		at.missed.Store(0)
		if !at.confirmed.Swap(true) {
			sb.at.Store(at)
			sb.challenged.CompareAndSwap(at, nil)
			w.tellMember(s, at, kindStandbyReady)
			w.root.noteChange(s)
		}
	case vl1.VerbPushDirectPaths: // clients send their addresses with other answers now and then
		return same
	default:
		w.endStandby(s)
		return false
	}
	s.heard.Store(w.now)
	at.heard.Store(w.now)
	return true
}

// pathFrom returns the path of the standby with an origin, or nil.
func (sb *standby) pathFrom(from origin) *path {
	for _, at := range [2]*path{sb.at.Load(), sb.challenged.Load()} {
		if at != nil && at.origin == from {
			return at
		}
	}
	return nil
}

// challengeAsStandby answers an ECHO from a new source with a challenge. Until that is answered, the peer stays where it was.
func (w *worker) challengeAsStandby(s *session, sb *standby, from origin) *path {
	at := sb.pathFrom(from)
	if at == nil {
		at = &path{origin: from}
		sb.challenged.Store(at)
	}
	w.saveBudget(at)
	p := w.challengePacket(s)
	if at.echoID.Load() != 0 && w.now-at.echoed.Load() < proveEvery || !w.afford(at, p) {
		return at
	}
	p.SetHops(1) // so it may also go to a peer that this member has just handed off
	w.inc(Challenges)
	at.echoed.Store(w.now)
	at.echoID.Store(w.sealWith(from, &s.key, w.suiteFor(s), p))
	return at
}

// keepStandbyOpen keeps the NAT of a peer open, if this member is its standby.
func (w *worker) keepStandbyOpen(s *session) {
	sb := s.standby.Load()
	if sb == nil {
		return
	}
	at := sb.at.Load()
	if at != nil && sb.until.Load()-w.now < standbyFor-standbyEvery {
		if _, isSuccessor := w.successorRole(s.id.Address, at.origin); isSuccessor {
			sb.until.Store(w.now + standbyFor)
		}
	}
	if w.now > sb.until.Load() {
		w.endStandbyAndSession(s)
		return
	}
	if at != nil {
		w.excuseMissedEcho(at)
	}
	isOnline := w.now-s.heard.Load() <= reopenFor
	switch {
	case at == nil:
		isAwaited := w.now-sb.asked.Load() <= proveFor
		if isOnline && !isAwaited && w.root.pacer.Take(pace.Standbys, 1, w.now) { // no peer may be able to reach this member
			w.askToOpen(s, sb)
		}
	case s.away(at.addr.Addr(), w.now):
	case at.missed.Load() >= standbyMaxMissed:
		sb.at.Store(nil)
		w.tellMember(s, at, kindStandbyEnded)
		s.noteInvited(w.now)
		if isOnline {
			w.askToOpen(s, sb)
		}
	case w.cold(s, at):
		at.missed.Add(1)
		w.inc(KeepWarmSent)
		w.echoAsRelayed(s, at)
	case w.mayPark(s, sb, at):
		w.park(s, at)
	}
}

// askToOpen asks the member of a peer once more to send the peer here.
func (w *worker) askToOpen(s *session, sb *standby) {
	sb.asked.Store(w.now)
	for _, v6 := range [2]bool{false, true} {
		member := w.memberOf(s.id.Address, v6)
		if member != 0 && member != w.root.member && s.freshest(v6, w.now) == nil {
			w.notifyAbout(member, kindProbeReady, peerFamily{s.id.Address, v6})
			return
		}
	}
}

// standbyPath returns the path to a peer if this member is its standby and the peer has answered there, or else nil. If it
// returns one, the peer has a session.
func (r *Root) standbyPath(a vl1.Address) *path {
	if s := r.sessionOrParked(a); s != nil {
		if sb := s.standby.Load(); sb != nil {
			sb.used.Store(r.clock())
			return sb.at.Load()
		}
	}
	return nil
}
