package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A client relays through the root with the lowest latency, and stays with a dead one for minutes. But after a reset (reset.go) it uses only
// the paths that answer. So when another root fails at an address, this member resets the clients that do not relay through it.
// Those that used the address come here, and the others stay where they are. When the root is back, a reset of all finds its paths again.
// Neither is needed if the other root says that it moves the clients of its dead members by itself: it knows which they are,
// except for old clients.
//
// The client makes the choice, from what it reaches. So a wrong verdict costs a few packets and moves nobody, and the roots need not agree.
//
// A member that answers but cannot relay would pass the client's test. So it steps back when another root accuses it of that, or when it
// hears neither another root nor a majority of its cluster. It then sends its packets as if they were relayed, which revives no path, and
// claims a long round trip (latency.go). Clients that reach nothing else keep it.
const (
	sweepPerTick = 1_000 // resets: 10,000 a second
	// A root that comes and goes must not have all clients reset all the time.
	sweepRate  = 1.0 / 5 // per second
	sweepBurst = 12
	// sweepFirst is how long, in ms, a sweep holds back the handoff of a client. That would end the reset.
	sweepFirst = 3_000
)

// sweepKind is which clients a sweep resets. A greater kind includes the lesser.
type sweepKind uint8

const (
	sweepNone   sweepKind = iota
	sweepOld              // clients before 1.10.3: they use any member, so no root knows whether a dead one affects them
	sweepStrays           // those that may relay through another root or member
	sweepAll
	sweepKinds
)

// sweep resets the clients of this member. The maintenance loop owns it.
type sweep struct {
	wanted, running sweepKind
	begun           Bucket
	shardsLeft      int
}

// advanceSweep begins a sweep if one is wanted, and goes on with the present one.
func (w *worker) advanceSweep(sw *sweep, b *roamBook) {
	r := w.root
	if r.fenced.Load() || !r.TakesOver() {
		sw.wanted, sw.shardsLeft = sweepNone, 0
		return
	}
	if sw.shardsLeft == 0 {
		sw.running = sweepNone
	}
	if sw.wanted != sweepNone && sw.begun.Take(w.now, 1, sweepRate, sweepBurst) {
		sw.running, sw.wanted, sw.shardsLeft = max(sw.running, sw.wanted), sweepNone, sessionShards
		if sw.running != sweepOld {
			w.inc(Sweeps)
		}
	}
	for budget := sweepPerTick; budget > 0 && sw.shardsLeft > 0 && len(b.resets) < maxRoams/2; {
		sw.shardsLeft--
		r.sessions.each(sw.shardsLeft, func(s *session) {
			if sw.running == sweepOld && s.settled() {
				return
			}
			spared := sw.running == sweepStrays && s.relaysHere(w.now)
			s.marks.set(markSpared, spared)
			if spared {
				return
			}
			s.marks.set(markOwedReset, true)
			s.considerNotBefore(w.now + sweepFirst)
			if w.sweepSession(b, s) {
				budget--
			}
		})
	}
}

// finishSweep repeats the reset of a client that did not answer it, as soon as the client is heard again. It also resets a client
// that the sweep has spared, when that turns to another root.
func (w *worker) finishSweep(b *roamBook, s *session) {
	if s.marks.has(markSpared) && !s.relaysHere(w.now) {
		s.marks.set(markSpared, false)
		s.marks.set(markOwedReset, true)
	}
	if !s.marks.has(markOwedReset) || w.root.fenced.Load() {
		return
	}
	at := s.workingPath(w.now)
	if at != nil && w.now-at.heard.Load() <= visitEvery && b.resets[s.familyOf(at)] == nil {
		w.sweepSession(b, s)
	}
}

// sweepSession resets a client if this member serves it, and reports whether it did.
func (w *worker) sweepSession(b *roamBook, s *session) bool {
	at := s.workingPath(w.now)
	w.passOwedReset(s)
	if at != nil && s.leaves(at, w.now) {
		return false // the reset stays owed, because the handoff may fail
	}
	_, elsewhere := w.elsewhere(s.id.Address, s)
	// The reset revives the path here. A client that uses this member needs none if another root has just suspended that path.
	wouldReturn := w.around.stepsBack && s.relaysHere(w.now)
	if at == nil || elsewhere || wouldReturn || !w.isClient(s) {
		s.marks.set(markOwedReset, false)
		return false
	}
	w.knockIfAnswered(b, s, at)
	w.reclaim(s, at)
	return true
}

// passOwedReset asks the member that a client has just been handed to for its reset. That member's own sweep may have come too early.
func (w *worker) passOwedReset(s *session) {
	for _, v6 := range [2]bool{false, true} {
		l := &s.leaving[index(v6)]
		if to := table.MemberID(l.to.Load()); to != 0 && l.arrived.Load() {
			s.marks.set(markOwedReset, false)
			w.notifyAbout(to, kindRetest, peerFamily{s.id.Address, v6})
		}
	}
}

// isClient reports whether a peer is a device that may use this root.
func (w *worker) isClient(s *session) bool {
	return !s.isProbe() && !w.isRoot(s.id) && !w.root.isUpstreamRoot(s.id.Address) && !w.refuses(s.id.Address)
}

// reclaim attaches a peer again that the log has at an earlier epoch of this member, if the peer still answers here. The
// path asked has got its ECHO already.
func (w *worker) reclaim(s *session, asked *path) {
	var words table.Words
	if !w.root.view.PeerHot(s.id.Address, &words) {
		return
	}
	for _, v6 := range [2]bool{false, true} {
		last, _ := words.Attached(v6)
		_, attached := w.root.view.State().AttachedIn(&words, v6)
		at := live(s.family(v6), w.now)
		if attached || last != w.root.member || at == nil {
			continue
		}
		s.awaited[index(v6)].Store(w.now + proveFor)
		if at != asked {
			w.echoAsRelayed(s, at)
		}
	}
}

// abortStalled ends a TCP connection on which a client has not answered the ECHOs of a sweep. After an outage, TCP may wait as long again
// before it repeats what was lost, but the client opens a new connection at once. During the outage the client would miss the abort.
func (w *worker) abortStalled(at *path) {
	if !at.tcp || w.around.stepsBack {
		return
	}
	if tcp, ok := w.root.tcp.(interface{ Abort(client netip.AddrPort) }); ok {
		tcp.Abort(at.addr)
	}
}

// revivesPath reports whether a packet must go out as a direct one, even while this member steps back. Without the answer to its HELLO, a
// client that reaches nothing else would lose its last path.
func revivesPath(p vl1.Packet) bool {
	inRe, _, _, err := vl1.DecodeOK(p)
	return err == nil && inRe == vl1.VerbHello
}

// TakesOver reports whether this member resets clients when another root fails.
func (r *Root) TakesOver() bool { return r.view.State().Settings.RescueRate != 0 }

// StepsBack reports whether this member makes its clients prefer any other member or root, because it cannot relay to all devices.
func (r *Root) StepsBack() bool { return r.around.Load().stepsBack }
