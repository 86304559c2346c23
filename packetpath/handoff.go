package packetpath

import (
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// A handoff moves a peer from this member to another one; docs/internals/steering.md has the steps. The workers do little for it: they find
// peers that should move ([worker.consider]), do not answer peers that are moving ([session.away]), and recognize peers that arrive
// ([worker.place]). The handoff manager does the rest in one goroutine. It proposes the intent, redirects the peer when the view shows that
// the log accepted the intent, waits for the target, and takes the peer back if the target does not see it.
//
// The log holds what must survive this member. A peer has at most one intent. It expires after 30 s, or ends with the change that attaches
// the peer to the target. The state of the manager may be lost at any time.

// HandoffSink takes the steps of handoffs that this member proposes. OfferHandoffs must not block or retain the slice. It need not check
// the epoch, because the log refuses steps of an earlier one.
type HandoffSink interface {
	OfferHandoffs(steps []fsm.Handoff)
}

const (
	considerEvery    = 60_000 // ms between two decisions about a peer that stays
	drainEvery       = 5_000  // the same for a member that drains
	newsInLog        = 3_000  // ms after which the log has what this member has reported
	failureInLog     = 10_000 // ms after which the log shows that a member or its endpoint has failed
	followMembersFor = 90_000 // ms after a member has started or stopped in which each visit decides again
	freshEnough      = 60_000 // ms since the last packet on the path of a redirect: the NAT must still be open
	hintQueue        = 4096   // peers that wait for the handoff manager
	lookAfter        = 90     // s after a push in which a peer is checked often
	levelAfter       = 40     // s in which the other family may follow to the new member; includes one visit of the maintenance loop
)

// leaving is the state of a handoff of one family, for the workers. The handoff manager writes it. A worker may only end the silence.
type leaving struct {
	until   atomic.Int64  // ms: until then the peer gets no answers
	to      atomic.Uint32 // the target; 0: none
	arrived atomic.Bool   // the target reported the arrival

	origin atomic.Pointer[origin] // path of the redirect
}

// away reports whether a peer is moving or has just moved in a family. Any packet from here would make it come back.
func (s *session) away(a netip.Addr, now int64) bool { return now < s.leaving[family(a)].until.Load() }

// consider decides whether another member should serve a peer that is attached here. It takes no lock and allocates nothing. The handoff
// manager gets the result at the end of the batch.
func (w *worker) consider(s *session) {
	r := w.root
	if r.hints == nil {
		return
	}
	state := r.view.State()
	every := int64(considerEvery) + int64(s.id.Address&0xfff)
	if drains(state, r.member) {
		every = drainEvery
	}
	if next := s.considered.ms(); w.now < next && next <= w.now+every {
		return // a later time was set before the drain started
	}
	s.considered.set(w.now + every)
	var words table.Words
	a := s.id.Address
	if len(state.Members) < 2 || !state.PeerSteered(a, &words) {
		return
	}
	moved := words.HandedOff()
	if moved {
		if at := w.unpack(a, &words).Handoff.At; at != 0 && state.Seconds() < at+lookAfter {
			s.considered.set(w.now + drainEvery) // the other family may have to follow
		}
	}
	for _, v6 := range [2]bool{false, true} {
		at := s.family(v6).Load()
		if id, ok := state.AttachedIn(&words, v6); !ok || id != r.member || at == nil || at.tcp || w.now-at.heard.Load() > freshEnough {
			continue
		}
		if w.needsMeasurement(state, s, &words, v6) {
			w.hints = append(w.hints, s)
			return
		}
		to := w.wanted(state, a, &words, v6, r.measurementOf(state, s, v6))
		if to == 0 && !moved {
			continue // it stays, and its path needs no higher priority
		}
		rec := w.unpack(a, &words)
		if w.mayGo(state, rec, v6, to) && w.portFits(state, at, to) || w.levelDue(state, rec, v6) {
			w.hints = append(w.hints, s)
			return
		}
	}
}

// considerSoon brings the next decision about the peer forward, to the next visit of the maintenance loop or the one after it.
func (s *session) considerSoon(now int64) { s.considered.set(min(s.considered.ms(), now+newsInLog)) }

// considerNotBefore postpones the next decision about the peer.
func (s *session) considerNotBefore(ms int64) {
	s.considered.set(max(s.considered.ms(), ms+stampPrecision-1))
}

// unpack returns the record of a peer without the key. It is valid until the next call.
func (w *worker) unpack(a vl1.Address, words *table.Words) *table.Record {
	w.rec.Address = a
	words.Record(&w.rec)
	return &w.rec
}

// target returns the member that should serve a peer that is attached here, 0: this one, or the log does not allow the handoff.
func (w *worker) target(state *fsm.State, rec *table.Record, v6 bool, m Measurement) table.MemberID {
	var words table.Words
	rec.Words(&words)
	if to := w.wanted(state, rec.Address, &words, v6, m); w.mayGo(state, rec, v6, to) {
		return to
	}
	return 0
}

// wanted returns the member that should serve a peer that is attached here, 0: this one.
func (w *worker) wanted(state *fsm.State, a vl1.Address, words *table.Words, v6 bool, m Measurement) (to table.MemberID) {
	isDraining := drains(state, w.root.member)
	if isDraining {
		if to = w.root.rulesOf(state).shareOfDrain(w.unpack(a, words), v6, w.root.member); to != 0 && w.around.hears(to) {
			return to
		}
	}
	if w.root.steer != nil {
		to = w.root.steer(state, w.unpack(a, words), v6)
	} else {
		to = table.MemberID(w.decide(state, a, words, v6, m).Target)
	}
	if to == 0 && isDraining {
		to = fallbackTarget(state, w.unpack(a, words), v6, w.root.member)
	}
	return to
}

// mayGo reports whether this member hears the target, and the log accepts a handoff of the peer to it. It returns false for the target 0.
func (w *worker) mayGo(state *fsm.State, rec *table.Record, v6 bool, to table.MemberID) bool {
	return to != 0 && w.around.hears(to) && state.MayHandOff(rec, v6, w.root.member, epochOf(rec, v6), to) == fsm.Accepted
}

func drains(state *fsm.State, id table.MemberID) bool {
	m, ok := state.Member(id)
	return ok && m.Draining()
}

// levelDue reports whether the path of a family needs a higher priority. The client would drop it if it stays below the path of the other
// family. A handoff raises it, too, so there is no need while one is under way.
func (w *worker) levelDue(state *fsm.State, rec *table.Record, v6 bool) bool {
	h := &rec.Handoff
	if fsm.LevelRedirects(rec, v6) == 0 || state.HandoffUnderWay(h) {
		return false
	}
	other, _ := state.Attached(rec, !v6)
	return other == w.root.member || state.Seconds() >= h.At+levelAfter
}

func epochOf(r *table.Record, v6 bool) uint16 {
	if v6 {
		return r.V6Epoch
	}
	return r.V4Epoch
}

// Steer replaces the steering rules. It returns the member that should serve a peer that is attached here, in a family; 0: this one.
type Steer func(state *fsm.State, r *table.Record, v6 bool) table.MemberID

// fallbackTarget returns a target for a peer of a draining member when the steering rules have none. It hashes over the other members, so all
// members compute the same result. It returns 0 if no other member may take the peer.
func fallbackTarget(state *fsm.State, rec *table.Record, v6 bool, from table.MemberID) (to table.MemberID) {
	var most uint64
	for i := range state.Members {
		m := &state.Members[i]
		if state.MayHandOff(rec, v6, from, epochOf(rec, v6), m.ID) != fsm.Accepted {
			continue
		}
		if h := mix(uint64(rec.Address) ^ uint64(m.ID)<<48); to == 0 || h > most {
			to, most = m.ID, h
		}
	}
	return to
}

func endpointOf(r *table.Record, v6 bool) netip.AddrPort {
	if v6 {
		return r.V6
	}
	return r.V4
}

// findMain makes the path from an endpoint the main path of its family. The endpoint is the one that another member used last. Most NATs
// show the same endpoint to all members.
func (w *worker) findMain(s *session, ep netip.AddrPort) {
	s.mu.Lock()
	var main *path
	for _, p := range s.paths {
		if p.addr == ep && (main == nil || p.heard.Load() > main.heard.Load()) { // each port of this member is a path
			main = p
		}
	}
	moved := main != nil && s.setMain(main)
	s.mu.Unlock()
	if moved {
		w.revoke(s.id.Address)
	}
}

// handedTo returns the target of a handoff at which the peer has arrived, 0: none.
func (s *session) handedTo() table.MemberID {
	for i := range s.leaving {
		if l := &s.leaving[i]; l.to.Load() != 0 && l.arrived.Load() {
			return table.MemberID(l.to.Load())
		}
	}
	return 0
}

// sentTo reports whether this member sent a peer to the member that claims it, and records the arrival.
func (w *worker) sentTo(member table.MemberID, f peerFamily) bool {
	s := w.root.sessions.get(f.peer)
	if s == nil {
		return false
	}
	l := &s.leaving[index(f.v6)]
	if member == 0 || l.to.Load() != uint32(member) {
		return false
	}
	l.arrived.Store(true)
	if o := l.origin.Load(); o != nil {
		var space [32]byte
		b := vl1.AppendEndpoint(s.id.Address.Append(space[:0]), o.addr)
		w.notify(member, kindMain, binary.BigEndian.AppendUint32(b, uint32(min(w.now-s.reach.HelloMs(), math.MaxUint32))))
	}
	w.sendPartners(member, s)
	w.root.reportOwed(s, w.now)
	return true
}

// mainPath handles a message with the endpoint at which the previous member reached a peer, and the age of its last regular HELLO.
func (w *worker) mainPath(b []byte) {
	if len(b) < vl1.AddressLen {
		return
	}
	s := w.root.sessions.get(vl1.AddressFrom(b))
	ep, size, err := vl1.DecodeEndpoint(b[vl1.AddressLen:])
	if s == nil || err != nil || !ep.IsValid() {
		return
	}
	w.findMain(s, ep)
	if age := b[vl1.AddressLen+size:]; len(age) >= 4 {
		s.reach.SetHelloMs(w.now - int64(binary.BigEndian.Uint32(age)))
	}
}

// hasMoved reports whether a client that uses only one member has arrived at the target of its handoff, and has had the time to leave this
// member.
func (s *session) hasMoved(l *leaving, now int64) bool {
	return s.settled() && l.arrived.Load() && s.reach.SinceCalled(now) >= reset.CallTakes
}

// comesBack reports whether a packet shows that a peer which is away needs this member again, and ends the silence if so. A client that has
// moved sends a HELLO here when it has no path to the root, as after a restart. Without an answer it would wait five seconds.
func (w *worker) comesBack(s *session, at *path, verb vl1.Verb) bool {
	l := &s.leaving[family(at.addr.Addr())]
	if verb != vl1.VerbHello || !s.hasMoved(l, w.now) {
		return false
	}
	l.until.Store(0)
	return true
}

// muted handles a direct packet from a peer that is away. It stores subscriptions and answers nothing. An older client that keeps sending
// HELLO may have lost its new member, so this member claims it back.
func (w *worker) muted(s *session, at *path, p vl1.Packet) {
	w.inc(HandoffMuted)
	switch p.Verb() {
	case vl1.VerbMulticastLike:
		w.like(s.id.Address, p)
		w.redirectAgain(s, at)
	case vl1.VerbWhois, vl1.VerbMulticastGather, vl1.VerbNetworkConfigRequest, vl1.VerbFrame, vl1.VerbExtFrame:
		w.redirectAgain(s, at)
	case vl1.VerbHello:
		l := &s.leaving[family(at.addr.Addr())]
		if l.arrived.Load() && s.claimed.since(w.now) > mutedClaims {
			s.claimed.set(w.now)
			w.notifyAbout(table.MemberID(l.to.Load()), kindClaim, s.familyOf(at))
		}
	}
}

// redirectAgain handles a request of a client that has reached its new member, but still prefers this one. The redirect went to a socket
// whose path had a lower priority. One on the path of the request replaces that path. It is sent once, because clients count redirects.
func (w *worker) redirectAgain(s *session, at *path) {
	l := &s.leaving[family(at.addr.Addr())]
	first := l.origin.Load()
	isOverdue := s.hasMoved(l, w.now) && !s.marks.has(markSentTwice)
	if !isOverdue || first == nil || first.addr.Addr() != at.addr.Addr() { // only that address has answered
		return
	}
	if to, ok := endpointFor(w.root.view.State(), table.MemberID(l.to.Load()), !at.addr.Addr().Is4(), w.root.arrivedBy(at)); ok {
		s.marks.set(markSentTwice, true)
		w.sealWith(at.origin, &s.key, w.suiteFor(s), w.redirectPacket(s, redirectPath(to))) // seal sends nothing to a peer that is away
	}
}

const mutedClaims = 5_000 // ms between two such claims

// freshest returns the path of a family for packets to the peer: the main one, or the confirmed one with the latest packet. It returns nil
// if the peer was silent for too long.
func (s *session) freshest(v6 bool, now int64) *path { return s.heardSince(v6, now-freshEnough+1) }

// movable reports whether the peer could move to another member in a family: it sent something recently, and not through TCP.
func (s *session) movable(v6 bool, now int64) bool {
	at := s.freshest(v6, now)
	return at != nil && !at.tcp
}

// heardSince is like freshest, but the path must have a packet at or after since, in ms since 1970.
func (s *session) heardSince(v6 bool, since int64) *path {
	if m := s.main[index(v6)].Load(); m != nil && m.confirmed.Load() && m.heard.Load() >= since {
		return m
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var best *path
	for _, p := range s.paths {
		if p.confirmed.Load() && p.addr.Addr().Is4() != v6 && p.heard.Load() >= since && (best == nil || p.heard.Load() > best.heard.Load()) {
			best = p
		}
	}
	return best
}

// forget removes the paths of a family after the peer has moved.
func (s *session) forget(v6 bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paths = slices.DeleteFunc(s.paths, func(p *path) bool { return p.addr.Addr().Is4() != v6 })
	s.main[index(v6)].Store(nil)
	s.choose()
}

// passToManager passes the peers of the batch to the handoff manager. It drops those that do not fit into the queue; the next visit or a
// later packet of the peer queues it again.
func (w *worker) passToManager() {
	for _, s := range w.hints {
		select {
		case w.root.hints <- s:
		default:
			s.considerSoon(w.now)
			w.inc(HandoffHintsDropped)
		}
	}
	for _, s := range w.waiting {
		select {
		case w.root.arrivals <- s:
		default:
			s.marks.set(markWaits, false)
			w.inc(HandoffHintsDropped)
		}
	}
	select {
	case w.root.wake <- struct{}{}:
	default:
	}
	clear(w.hints)
	clear(w.waiting)
	w.hints, w.waiting = w.hints[:0], w.waiting[:0]
}
