package packetpath

import (
	"context"
	"encoding/binary"
	"math"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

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
	if w.root.steer != nil {
		to = w.root.steer(state, w.unpack(a, words), v6)
	} else {
		to = table.MemberID(w.decide(state, a, words, v6, m).Target)
	}
	if to == 0 && drains(state, w.root.member) {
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

// passToManager passes the peers of the batch to the handoff manager. It drops those that do not fit into the queue; a later packet of the peer
// queues it again.
func (w *worker) passToManager() {
	for _, s := range w.hints {
		select {
		case w.root.hints <- s:
		default:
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

const (
	managerTick  = 50 * time.Millisecond
	maxMoves     = 8192   // handoffs at a time
	offerTimeout = 5_000  // ms to wait until the log accepts an intent
	offerAgain   = 2_000  // ms between two proposals of the result of a handoff
	targetSlow   = 3_000  // ms for the peer to arrive at the target
	quietFor     = 30_000 // ms after the redirect in which the peer gets no packets from here
	freshAgain   = 250    // ms between two checks of a peer that has just sent something
	freshFor     = 5_000  // ms for which it is checked
	behindFor    = 1_500  // ms by which this view may be behind that of another member
)

// handoffManager runs the handoffs of this member, and the measurements that precede them (measure.go). One goroutine owns it.
type handoffManager struct {
	w      *worker
	moves  map[peerFamily]*move
	fresh  []freshPeer // ascending by due
	paths  []*path     // scratch space
	budget float64     // handoffs that may start now
	steps  []fsm.Handoff
	self   incarnation // this member in the log

	runs        map[peerFamily]*measurementRun
	probeBudget Bucket
}

type freshPeer struct {
	s   *session
	due int64
}

// phase is the progress of a handoff.
type phase uint8

const (
	offered phase = iota // proposed to the log
	sent                 // redirected; the target has not reported it yet
	gone                 // the target has the peer; this member sends it nothing for a while
	back                 // taken back: self-redirects remove the path to the target from the client
	cutOff               // gone, but this member has lost the others, and has offered itself
	level                // self-redirects raise the priority of the path
)

// move is one handoff. With target 0 it only raises the priority of a path.
type move struct {
	s           *session
	v6          bool
	target      table.MemberID
	epoch       uint16 // of this member, from the record
	targetEpoch uint16

	phase  phase
	began  int64 // ms, of the phase
	sentAt int64 // ms, of the redirect
	origin origin
	port   uint16 // port of this member that the peer uses
	prio   uint8  // priority of the path before
	pushes int    // self-redirects left to send
	// introduced is set if a RENDEZVOUS moved the peer. Packets from here do not bring such a peer back.
	introduced bool
	next       int64 // ms, of the next self-redirect
	asked      int64 // ms, of the last proposal
	nops       int
	wasReset   bool // after it was taken back
}

func (m *move) leaving() *leaving { return &m.s.leaving[index(m.v6)] }

func (c *handoffManager) run(ctx context.Context) {
	c.w.manager = true
	tick := time.NewTicker(managerTick)
	defer tick.Stop()
	for {
		if c.idle() {
			tick.Stop()
			select {
			case <-ctx.Done():
				return
			case <-c.w.root.wake:
			}
			tick.Reset(managerTick)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		c.w.begin()
		c.work(c.w.root.view.State())
		c.w.end()
		if len(c.steps) > 0 {
			c.w.root.handoffs.OfferHandoffs(c.steps)
			c.steps = c.steps[:0]
		}
	}
}

// idle reports whether there is nothing to do. The ticker stops then, because it is the largest CPU cost of an idle process.
func (c *handoffManager) idle() bool {
	return len(c.moves)+len(c.runs)+len(c.fresh)+len(c.w.root.hints)+len(c.w.root.arrivals) == 0
}

// work runs all steps that are due.
func (c *handoffManager) work(state *fsm.State) {
	w := c.w
	if m, ok := state.Member(w.root.member); ok && (incarnation{epoch: m.Epoch, up: true}) != c.self {
		c.abandon() // these handoffs belong to an earlier epoch
		c.self = incarnation{epoch: m.Epoch, up: true}
	}
	if w.root.fenced.Load() {
		c.abandon()
	}
	for key, m := range c.moves {
		if c.step(state, m) {
			delete(c.moves, key)
			m.leaving().to.Store(0)
		}
	}
	c.advanceMeasurements(state)
	c.begin(state)
}

func (c *handoffManager) abandon() {
	for _, m := range c.moves {
		m.leaving().to.Store(0)
		m.leaving().until.Store(0)
	}
	clear(c.moves)
	for key := range c.runs {
		c.endRun(key)
	}
}

// begin starts handoffs. It checks all peers that arrive, and moves as many others as the rate allows.
func (c *handoffManager) begin(state *fsm.State) {
	perTick := float64(state.Settings.Steering.MovesPerSecond) * managerTick.Seconds()
	c.budget = min(c.budget+perTick, max(1, 2*perTick))
	for range len(c.w.root.arrivals) { // no other goroutine receives from it
		c.wait(<-c.w.root.arrivals)
	}
	for len(c.fresh) > 0 && c.fresh[0].due <= c.w.now {
		s := c.fresh[0].s
		c.fresh = c.fresh[1:]
		coming := c.checkArrival(state, s)
		here := c.mayBegin() && c.consider(state, s)
		if ago := c.w.now - s.spoke.Load(); ago < behindFor || ago < freshFor && (coming || !here) {
			c.wait(s)
			continue
		}
		s.marks.set(markWaits, false)
		if c.w.now-s.spoke.Load() < behindFor { // a packet came in the meantime
			c.waitFor(s)
		}
	}
	for c.mayBegin() {
		select {
		case s := <-c.w.root.hints:
			c.consider(state, s)
		default:
			return
		}
	}
}

func (c *handoffManager) mayBegin() bool { return c.budget >= 1 && len(c.moves) < maxMoves }

// checkArrival checks a peer that sent something to this member recently. Another member may have sent it here, and this view may not show that
// yet. It reports whether the peer still has to prove that it receives.
func (c *handoffManager) checkArrival(state *fsm.State, s *session) (coming bool) {
	w := c.w
	s.mu.Lock()
	paths := append(c.paths[:0], s.paths...)
	s.mu.Unlock()
	for _, at := range paths {
		if w.now-at.heard.Load() > proveFor {
			continue
		}
		switch w.arrives(s, state, at) {
		case arrived:
			w.observe(s, at)
		case awaited:
			coming = true
		case notSent:
			if w.now <= s.awaited[family(at.addr.Addr())].Load() {
				coming = true
				w.repeatChallenge(s, at)
			}
		}
	}
	clear(paths)
	c.paths = paths[:0]
	return coming
}

// wait checks a peer again soon.
func (c *handoffManager) wait(s *session) {
	if len(c.fresh) < hintQueue {
		c.fresh = append(c.fresh, freshPeer{s: s, due: c.w.now + freshAgain})
	} else {
		s.marks.set(markWaits, false)
	}
}

// waitFor polls a peer for a while.
func (c *handoffManager) waitFor(s *session) {
	s.spoke.Store(c.w.now)
	if s.marks.setNew(markWaits) {
		c.wait(s)
	}
}

// consider starts the handoff of a peer if it is due. It reports whether the peer is attached here in the log, so that there was a
// decision.
func (c *handoffManager) consider(state *fsm.State, s *session) (here bool) {
	var rec table.Record
	w := c.w
	if len(state.Members) < 2 || !state.PeerKeyless(s.id.Address, &rec) {
		return false
	}
	for _, v6 := range [2]bool{false, true} {
		id, ok := state.Attached(&rec, v6)
		if !ok || id != w.root.member || !s.movable(v6, w.now) {
			continue
		}
		if c.busy(s) || state.HandoffUnderWay(&rec.Handoff) {
			return false
		}
		here = true
		if w.keepsForRelay(s, v6) && !drains(state, id) {
			continue
		}
		var measured Measurement // without it, the log's rows and positions decide
		if guess := c.measureIfDue(state, s, &rec, v6); !guess {
			measured = w.root.measurementOf(state, s, v6)
		}
		to := w.target(state, &rec, v6, measured)
		if to != 0 && s.wasJustTakenFrom(to, w.now) {
			s.considerSoon(w.now)
		} else if to != 0 && w.portFits(state, s.freshest(v6, w.now), to) {
			c.offer(s, &rec, v6, to)
			return true
		}
		if w.levelDue(state, &rec, v6) {
			c.offer(s, &rec, v6, 0)
			return true
		}
	}
	return here
}

// wasJustTakenFrom reports whether a knock has brought the peer here from a member a moment ago. The log may not show yet that the other
// member has failed, and a handoff to it would leave the peer without a path.
func (s *session) wasJustTakenFrom(member table.MemberID, now int64) bool {
	return s.reach.HasFormer(member) && s.reach.SinceCalled(now) < failureInLog
}

// busy reports whether there is a step for the peer that may not be in the log yet.
func (c *handoffManager) busy(s *session) bool {
	for _, v6 := range [2]bool{false, true} {
		if m := c.moves[peerFamily{s.id.Address, v6}]; m != nil && m.phase != gone {
			return true
		}
	}
	return false
}

// offer proposes the intent to move a peer, or to raise the priority of its path if to is 0.
func (c *handoffManager) offer(s *session, rec *table.Record, v6 bool, to table.MemberID) {
	c.budget--
	m := &move{s: s, v6: v6, target: to, epoch: epochOf(rec, v6), began: c.w.now, prio: rec.Handoff.Prio(v6)}
	if to == 0 {
		m.pushes = fsm.LevelRedirects(rec, v6)
		c.propose(m, fsm.HandoffLevel)
	} else {
		c.propose(m, fsm.HandoffBegin)
	}
	c.moves[peerFamily{s.id.Address, v6}] = m
}

func (c *handoffManager) propose(m *move, step fsm.HandoffStep) {
	m.asked = c.w.now
	c.steps = append(c.steps, fsm.Handoff{Address: m.s.id.Address, Step: step, V6: m.v6, From: c.w.root.member, Epoch: m.epoch, Target: m.target})
}

const (
	pushAgain   = 1_000 // ms between two self-redirects
	pushFirst   = 700   // ms from the NOP that takes a peer back to the first self-redirect; the peer sends HELLO before
	nopAgain    = 300   // ms between two NOPs to a peer that does not answer
	maxNops     = 4
	takeBackFor = 60_000 // ms after which this member stops taking a peer back

	// introduces is the last protocol version whose clients do not know redirects. They move with a RENDEZVOUS that names the root.
	introduces = 4
)

// step runs the next step of a handoff if it is due, and reports whether the handoff is over.
func (c *handoffManager) step(state *fsm.State, m *move) (over bool) {
	var rec table.Record
	if !state.PeerKeyless(m.s.id.Address, &rec) {
		m.leaving().until.Store(0)
		return true
	}
	switch m.phase {
	case offered:
		return c.offered(state, m, &rec)
	case sent:
		return c.sent(state, m, &rec)
	case gone:
		return c.gone(state, m, &rec)
	case back:
		return c.back(state, m, &rec)
	case cutOff:
		return c.cutOff(m)
	}
	if m.pushes > 0 && c.w.now >= m.next {
		c.selfRedirect(state, m)
	}
	return m.pushes == 0
}

// offered waits until the log accepts the intent.
func (c *handoffManager) offered(state *fsm.State, m *move, rec *table.Record) (over bool) {
	h := &rec.Handoff
	switch {
	case m.target == 0 && h.Prio(m.v6) > m.prio && epochOf(rec, m.v6) == m.epoch:
		m.phase, m.next = level, c.w.now
		m.pushes = int(h.Prio(m.v6)-m.prio+1) / 2
		if at := m.s.freshest(m.v6, c.w.now); at != nil {
			m.origin, m.port = at.origin, c.w.root.arrivedBy(at)
		}
		return false
	case m.target != 0 && accepted(state, m, h, c.w.root.member) && epochOf(rec, m.v6) == m.epoch:
		return c.redirect(state, m, rec)
	case c.w.now-m.began > offerTimeout:
		c.w.inc(HandoffsNotAccepted)
		c.waitFor(m.s)
		return true
	}
	return false
}

// accepted reports whether the log has the intent of m, and it has not expired.
func accepted(state *fsm.State, m *move, h *table.Handoff, self table.MemberID) bool {
	return h.Target == m.target && h.From == self && h.V6 == m.v6 && state.HandoffUnderWay(h)
}

// redirect sends the peer to the target, after it checked again that the target can take it.
func (c *handoffManager) redirect(state *fsm.State, m *move, rec *table.Record) (over bool) {
	w := c.w
	t, ok := state.Member(m.target)
	at := m.s.freshest(m.v6, w.now)
	isUp := ok && state.StatusOf(m.target) == fsm.StatusUp && !t.Draining() && w.around.hears(m.target)
	if !isUp || t.PlanetOf(m.v6) == 0 || fsm.ChecksPlanet(rec.Protocol) && t.PlanetOf(m.v6) > rec.Planet || at == nil {
		return c.cancel(m)
	}
	m.targetEpoch, m.origin, m.port = t.Epoch, at.origin, w.root.arrivedBy(at)
	to, ok := endpointFor(state, m.target, m.v6, m.port)
	if !ok {
		return c.cancel(m)
	}
	m.pushes = fsm.SelfRedirects(rec, m.v6)
	m.phase, m.began, m.sentAt = sent, w.now, w.now
	l := m.leaving()
	l.arrived.Store(false)
	l.origin.Store(&m.origin)
	l.to.Store(uint32(m.target))
	m.s.marks.set(markSentTwice, false)
	m.s.reach.SetFormers(0)
	w.revoke(m.s.id.Address)
	w.inc(HandoffsSent)
	if protocol := m.s.protocol(); protocol != 0 && protocol <= introduces {
		m.introduced, m.pushes = true, 0 // the client stays here unless the target answers
		r := vl1.Rendezvous{Peer: w.root.self.Address, Endpoint: to}
		w.seal(m.origin, m.s, vl1.AppendRendezvous(w.packet(m.s.id.Address, vl1.VerbRendezvous), r))
		return false
	}
	l.until.Store(w.now + targetSlow + 2*managerTick.Milliseconds())
	w.sendRedirect(m.origin, m.s, redirectPath(to))
	return false
}

func redirectPath(to netip.AddrPort) vl1.DirectPath {
	return vl1.DirectPath{Flags: vl1.PathRedirect, Endpoint: to}
}

func (w *worker) sendRedirect(on origin, s *session, paths ...vl1.DirectPath) {
	w.seal(on, s, w.redirectPacket(s, paths...))
	s.reach.NoteCalled(w.now)
}

func (w *worker) redirectPacket(s *session, paths ...vl1.DirectPath) vl1.Packet {
	p := vl1.AppendPushDirectPaths(w.packet(s.id.Address, vl1.VerbPushDirectPaths), paths...)
	p.SetHops(1) // with hops 0, the peer would send HELLO to this member again
	return p
}

func (c *handoffManager) cancel(m *move) (over bool) {
	c.w.inc(HandoffsCancelled)
	c.propose(m, fsm.HandoffCancelled)
	return true
}

// serves reports whether the target is still up, in the epoch in which the peer was sent to it.
func serves(state *fsm.State, m *move) bool {
	t, ok := state.Member(m.target)
	return ok && t.Status == fsm.StatusUp && t.Epoch == m.targetEpoch
}

// sent waits until the peer arrives at the target.
func (c *handoffManager) sent(state *fsm.State, m *move, rec *table.Record) (over bool) {
	l := m.leaving()
	id, ok := state.Attached(rec, m.v6)
	switch {
	case l.arrived.Load(), ok && id == m.target:
		c.w.inc(HandoffsConfirmed)
		l.arrived.Store(true)
		if !m.introduced {
			l.until.Store(m.sentAt + quietFor)
		}
		m.phase, m.began = gone, c.w.now
		c.waitFor(m.s) // the other family may follow
	case ok && id != c.w.root.member:
		l.until.Store(0)
		return true // the client moved to a third member by itself
	case !serves(state, m), c.w.now-m.sentAt >= targetSlow:
		c.takeBack(m)
	}
	return false
}

// gone sends nothing to the peer for a while, and takes it back if the target fails.
func (c *handoffManager) gone(state *fsm.State, m *move, rec *table.Record) (over bool) {
	l := m.leaving()
	id, ok := state.Attached(rec, m.v6)
	switch {
	case !serves(state, m):
		c.takeBack(m)
		return false
	case c.w.around.isWithdrawn && slices.Contains(c.w.around.lost, m.target):
		c.offerBack(m)
		return false
	case !m.introduced && l.until.Load() == 0:
		return true // a worker has ended the silence, because the client needs this member again
	case ok && id == m.target:
		if m.s.family(m.v6).Load() != nil {
			m.s.forget(m.v6)
			c.w.revoke(m.s.id.Address)
		}
	case ok && id == c.w.root.member && rec.Handoff.Target != m.target:
		l.until.Store(0)
		return true // the client came back by itself
	}
	if c.w.now-m.sentAt < quietFor {
		return false
	}
	// The log may show late that the target has the peer. Until it does, or the peer is back, this member is the only one that watches the
	// peer.
	at := m.s.freshest(m.v6, c.w.now)
	return !ok || id != c.w.root.member || at != nil && at.heard.Load() > m.sentAt+quietFor
}

// offerBack ends the silence, and lets the client choose. This member is cut off, so no log will tell it whether the target has failed,
// and the client may be cut off together with it.
func (c *handoffManager) offerBack(m *move) {
	l := m.leaving()
	l.until.Store(0)
	l.to.Store(0)
	at := &path{origin: m.origin}
	at.heard.Store(m.sentAt)
	c.w.root.reportSign(reset.MemberLost, m.s, at)
	m.phase, m.began = cutOff, c.w.now
}

// cutOff waits until this member is back. Its sweep then leaves the client out if the log has it at the target.
func (c *handoffManager) cutOff(m *move) (over bool) {
	if c.w.around.isWithdrawn {
		return c.w.now-m.began > takeBackFor
	}
	c.w.sendSign(m.target, reset.Sign{Device: m.s.id.Address, Reason: reset.PassedOn})
	return true
}

// takeBack serves the peer again.
func (c *handoffManager) takeBack(m *move) {
	w := c.w
	l := m.leaving()
	l.until.Store(0)
	l.to.Store(0)
	w.findMain(m.s, m.origin.addr)
	w.inc(HandoffsRolledBack)
	m.phase, m.began, m.next = back, w.now, w.now+pushFirst
	c.nop(m)
	c.propose(m, fsm.HandoffFailed)
}

// nop sends a NOP with hops 0, so that the peer sends HELLO to this member.
func (c *handoffManager) nop(m *move) {
	m.nops++
	c.w.seal(m.origin, m.s, c.w.packet(m.s.id.Address, vl1.VerbNop))
}

// back sends the self-redirects that keep the peer here.
func (c *handoffManager) back(state *fsm.State, m *move, rec *table.Record) (over bool) {
	w := c.w
	if m.s.heard.Load() < m.began && m.nops < maxNops && w.now-m.began >= int64(m.nops)*nopAgain {
		c.nop(m)
	}
	c.resetOnReturn(state, m)
	if m.pushes > 0 && w.now >= m.next {
		c.selfRedirect(state, m)
	}
	ended := rec.Handoff.Target != m.target && !state.LeftBehind(rec, m.v6, w.root.member, m.target)
	if !ended && w.now-m.asked >= offerAgain {
		c.propose(m, fsm.HandoffFailed)
	}
	return m.pushes == 0 && ended || w.now-m.began > takeBackFor
}

// resetOnReturn resets a client that was taken back, as soon as it answers. The self-redirects alone may be too few: after a failover, the
// log can have a lower priority for its path than the client has.
func (c *handoffManager) resetOnReturn(state *fsm.State, m *move) {
	if m.wasReset || m.introduced || !m.s.settled() || state.Settings.RescueRate == 0 {
		return
	}
	if at := m.s.heardSince(m.v6, m.began); at != nil {
		m.wasReset = true
		c.w.root.reportSign(reset.HandoffFailed, m.s, at)
	}
}

// selfRedirect redirects a peer to this member. The client then drops paths of lower priority.
func (c *handoffManager) selfRedirect(state *fsm.State, m *move) {
	w := c.w
	m.pushes--
	m.next = w.now + pushAgain
	if to, ok := endpointFor(state, w.root.member, m.v6, m.port); ok && m.origin.addr.IsValid() {
		w.sendRedirect(m.origin, m.s, redirectPath(to)) // always on the same path: each redirect raises its priority
		w.inc(HandoffSelfRedirects)
	}
}
