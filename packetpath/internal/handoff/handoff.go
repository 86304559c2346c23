// Package handoff attaches peers to this member, measures their round trips, and moves them to better members.
//
// A handoff moves a peer from this member to another one; docs/internals/steering.md has the steps. The workers do little for it: they find
// peers that should move ([worker.consider]), do not answer peers that are moving ([session.away]), and recognize peers that arrive
// ([worker.place]). The handoff manager does the rest in one goroutine. It proposes the intent, redirects the peer when the view shows that
// the log accepted the intent, waits for the target, and takes the peer back if the target does not see it.
//
// The log holds what must survive this member. A peer has at most one intent. It expires after 30 s, or ends with the change that attaches
// the peer to the target. The state of the manager may be lost at any time.
package handoff

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo/steer"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/standby"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// Options configure [Handoffs]. All are optional.
type Options struct {
	Log           HandoffSink           // nil: this member makes no handoffs
	SteerForTests Steer                 // nil: the steering rules of the log decide
	RoundTrips    func([]fsm.RoundTrip) // nil: this member starts no measurements
}

// Handoffs is the state that the workers share with the handoff manager.
type Handoffs struct {
	options Options
	shared  *core.Shared

	hinted   chan *session.Session // to the manager: peers that another member should serve; nil: there is no manager
	arrivals chan *session.Session // to the manager: peers that arrive or have arrived
	wake     chan struct{}         // wakes the manager; holds one
	samples  chan rttSample        // to the manager
	rows     chan measuredRow      // to the maintenance loop
}

// New returns the handoffs of a member.
func New(shared *core.Shared, o Options) *Handoffs {
	h := &Handoffs{options: o, shared: shared, samples: make(chan rttSample, sampleQueue), rows: make(chan measuredRow, rowQueue)}
	if o.Log != nil && shared.NewLink != nil {
		h.hinted, h.arrivals, h.wake = make(chan *session.Session, hintQueue), make(chan *session.Session, hintQueue), make(chan struct{}, 1)
	}
	return h
}

// HasManager reports whether this member makes handoffs. A [Manager] must run then.
func (r *Handoffs) HasManager() bool { return r.hinted != nil }

// Propose offers steps to the log, if this member makes handoffs.
func (r *Handoffs) Propose(steps []fsm.Handoff) {
	if len(steps) > 0 && r.options.Log != nil {
		r.options.Log.OfferHandoffs(steps)
	}
}

// Worker is the part of a goroutine's worker that places peers.
type Worker struct {
	*core.Worker
	*Handoffs
	standbys *standby.Worker

	steering  []toSteer
	hints     []*session.Session // peers that another member should serve
	waiting   []*session.Session // peers that the handoff manager should watch
	rec       table.Record       // scratch space for the record of a peer
	rivals    []uint16           // scratch space for the rivals of a peer
	offeredMs int64              // of the last round trips for the log
}

// NewWorker extends the worker of a goroutine.
func (r *Handoffs) NewWorker(standbys *standby.Worker) *Worker {
	const peers = 4 * core.BatchSize
	return &Worker{
		Worker: standbys.Worker, Handoffs: r, standbys: standbys, steering: make([]toSteer, 0, peers),
		hints: make([]*session.Session, 0, peers), waiting: make([]*session.Session, 0, peers), rivals: make([]uint16, 0, vl1.MaxEndpoints),
	}
}

// End is [core.Worker.End]. It also decides where the peers of the batch should be, after their answers have left.
func (w *Worker) End() {
	w.Flush()
	if w.Guard != nil {
		w.steering = slices.DeleteFunc(w.steering, func(p toSteer) bool { return w.Refuses(p.s.ID.Address) })
	}
	w.steer()
	w.Worker.End()
	if len(w.hints)+len(w.waiting) > 0 {
		w.passToManager()
		w.Publish()
	}
}

// HandoffSink takes the steps of handoffs that this member proposes. OfferHandoffs must not block or retain the slice. It need not check
// the epoch, because the log refuses steps of an earlier one.
type HandoffSink interface {
	OfferHandoffs(steps []fsm.Handoff)
}

const (
	considerEvery    = 60_000 // ms between two decisions about a peer that stays
	drainEvery       = 5_000  // the same for a member that drains
	FollowMembersFor = 90_000 // ms after a member has started or stopped in which each visit decides again
	hintQueue        = 4096   // peers that wait for the handoff manager
	lookAfter        = 90     // s after a push in which a peer is checked often
	levelAfter       = 40     // s in which the other family may follow to the new member; includes one visit of the maintenance loop
)

// Consider decides whether another member should serve a peer that is attached here. It takes no lock and allocates nothing. The handoff
// manager gets the result at the end of the batch.
func (w *Worker) Consider(s *session.Session) {
	if w.hinted == nil {
		return
	}
	state := w.View.State()
	every := int64(considerEvery) + int64(s.ID.Address&0xfff)
	if placement.Drains(state, w.Member) {
		every = drainEvery
	}
	if next := s.Considered.Ms(); w.Now < next && next <= w.Now+every {
		return // a later time was set before the drain started
	}
	s.Considered.Set(w.Now + every)
	var words table.Words
	a := s.ID.Address
	if len(state.Members) < 2 || !state.PeerSteered(a, &words) {
		return
	}
	moved := words.HandedOff()
	if moved {
		if at := w.unpack(a, &words).Handoff.At; at != 0 && state.Seconds() < at+lookAfter {
			s.Considered.Set(w.Now + drainEvery) // the other family may have to follow
		}
	}
	for _, v6 := range [2]bool{false, true} {
		at := s.Family(v6).Load()
		if id, ok := state.AttachedIn(&words, v6); !ok || id != w.Member || at == nil || at.TCP || w.Now-at.Heard.Load() > session.FreshEnough {
			continue
		}
		if w.needsMeasurement(state, s, &words, v6) {
			w.hints = append(w.hints, s)
			return
		}
		to := w.wanted(state, a, &words, v6, w.measurementOf(state, s, v6))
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

// unpack returns the record of a peer without the key. It is valid until the next call.
func (w *Worker) unpack(a vl1.Address, words *table.Words) *table.Record {
	w.rec.Address = a
	words.Record(&w.rec)
	return &w.rec
}

// target returns the member that should serve a peer that is attached here, 0: this one, or the log does not allow the handoff.
func (w *Worker) target(state *fsm.State, rec *table.Record, v6 bool, m placement.Measurement) table.MemberID {
	var words table.Words
	rec.Words(&words)
	if to := w.wanted(state, rec.Address, &words, v6, m); w.mayGo(state, rec, v6, to) {
		return to
	}
	return 0
}

// wanted returns the member that should serve a peer that is attached here, 0: this one.
func (w *Worker) wanted(state *fsm.State, a vl1.Address, words *table.Words, v6 bool, m placement.Measurement) (to table.MemberID) {
	isDraining := placement.Drains(state, w.Member)
	if isDraining {
		if to = w.Rules.Of(state).ShareOfDrain(w.unpack(a, words), v6, w.Member); to != 0 && w.Around.Hears(to) {
			return to
		}
	}
	if w.options.SteerForTests != nil {
		to = w.options.SteerForTests(state, w.unpack(a, words), v6)
	} else {
		to = table.MemberID(w.decide(state, a, words, v6, m).Target)
	}
	if to == 0 && isDraining {
		to = placement.FallbackTarget(state, w.unpack(a, words), v6, w.Member)
	}
	return to
}

// mayGo reports whether this member hears the target, and the log accepts a handoff of the peer to it. It returns false for the target 0.
func (w *Worker) mayGo(state *fsm.State, rec *table.Record, v6 bool, to table.MemberID) bool {
	return to != 0 && w.Around.Hears(to) && state.MayHandOff(rec, v6, w.Member, placement.EpochOf(rec, v6), to) == fsm.Accepted
}

// levelDue reports whether the path of a family needs a higher priority. The client would drop it if it stays below the path of the other
// family. A handoff raises it, too, so there is no need while one is under way.
func (w *Worker) levelDue(state *fsm.State, rec *table.Record, v6 bool) bool {
	h := &rec.Handoff
	if fsm.LevelRedirects(rec, v6) == 0 || state.HandoffUnderWay(h) {
		return false
	}
	other, _ := state.Attached(rec, !v6)
	return other == w.Member || state.Seconds() >= h.At+levelAfter
}

// Steer replaces the steering rules. It returns the member that should serve a peer that is attached here, in a family; 0: this one.
type Steer func(state *fsm.State, r *table.Record, v6 bool) table.MemberID

// SentTo reports whether this member sent a peer to the member that claims it, and records the arrival.
func (w *Worker) SentTo(member table.MemberID, f session.PeerFamily) bool {
	s := w.Sessions.Get(f.Peer)
	if s == nil {
		return false
	}
	l := &s.Leaving[session.Index(f.V6)]
	if member == 0 || l.To.Load() != uint32(member) {
		return false
	}
	l.Arrived.Store(true)
	if o := l.Origin.Load(); o != nil {
		var space [32]byte
		b := vl1.AppendEndpoint(s.ID.Address.Append(space[:0]), o.Addr)
		w.Notify(member, core.KindMain, binary.BigEndian.AppendUint32(b, uint32(min(w.Now-s.Recovery.HelloMs(), math.MaxUint32))))
	}
	w.SendPartners(member, s)
	w.Repairer.Remind(s)
	return true
}

// MainPath handles a message with the endpoint at which the previous member reached a peer, and the age of its last regular HELLO.
func (w *Worker) MainPath(b []byte) {
	if len(b) < vl1.AddressLen {
		return
	}
	s := w.Sessions.Get(vl1.AddressFrom(b))
	ep, size, err := vl1.DecodeEndpoint(b[vl1.AddressLen:])
	if s == nil || err != nil || !ep.IsValid() {
		return
	}
	w.FindMain(s, ep)
	if age := b[vl1.AddressLen+size:]; len(age) >= 4 {
		s.Recovery.SetHelloMs(w.Now - int64(binary.BigEndian.Uint32(age)))
	}
}

// hasMoved reports whether a client that uses only one member has arrived at the target of its handoff, and has had the time to leave this
// member.
func hasMoved(s *session.Session, l *session.Leaving, now int64) bool {
	return s.Settled() && l.Arrived.Load() && s.Recovery.SinceCalled(now) >= timing.CallTakes
}

// ComesBack reports whether a packet shows that a peer which is away needs this member again, and ends the silence if so. A client that has
// moved sends a HELLO here when it has no path to the root, as after a restart. Without an answer it would wait five seconds.
func (w *Worker) ComesBack(s *session.Session, at *session.Path, verb vl1.Verb) bool {
	l := &s.Leaving[session.Family(at.Addr.Addr())]
	if verb != vl1.VerbHello || !hasMoved(s, l, w.Now) {
		return false
	}
	l.Until.Store(0)
	return true
}

// Muted handles a direct packet from a peer that is away. It answers nothing. An older client that keeps sending
// HELLO may have lost its new member, so this member claims it back.
func (w *Worker) Muted(s *session.Session, at *session.Path, p vl1.Packet) {
	w.Inc(stats.HandoffMuted)
	switch p.Verb() {
	case vl1.VerbWhois, vl1.VerbMulticastLike, vl1.VerbMulticastGather, vl1.VerbNetworkConfigRequest, vl1.VerbFrame, vl1.VerbExtFrame:
		w.redirectAgain(s, at)
	case vl1.VerbHello:
		l := &s.Leaving[session.Family(at.Addr.Addr())]
		if l.Arrived.Load() && s.Claimed.Since(w.Now) > mutedClaims {
			s.Claimed.Set(w.Now)
			w.NotifyAbout(table.MemberID(l.To.Load()), core.KindClaim, s.FamilyOf(at))
		}
	}
}

// redirectAgain handles a request of a client that has reached its new member, but still prefers this one. The redirect went to a socket
// whose path had a lower priority. One on the path of the request replaces that path. It is sent once, because clients count redirects.
func (w *Worker) redirectAgain(s *session.Session, at *session.Path) {
	l := &s.Leaving[session.Family(at.Addr.Addr())]
	first := l.Origin.Load()
	isOverdue := hasMoved(s, l, w.Now) && !s.Marks.Has(session.MarkSentTwice)
	if !isOverdue || first == nil || first.Addr.Addr() != at.Addr.Addr() { // only that address has answered
		return
	}
	if to, ok := placement.EndpointFor(w.View.State(), table.MemberID(l.To.Load()), at.IsIPv6(), w.ArrivedBy(at)); ok {
		s.Marks.Set(session.MarkSentTwice, true)
		w.SendRedirect(at.Origin, s, core.RedirectTo(to))
	}
}

const mutedClaims = 5_000 // ms between two such claims

// passToManager passes the peers of the batch to the handoff manager. It drops those that do not fit into the queue; the next visit or a
// later packet of the peer queues it again.
func (w *Worker) passToManager() {
	for _, s := range w.hints {
		select {
		case w.hinted <- s:
		default:
			s.ConsiderSoon(w.Now)
			w.Inc(stats.HandoffHintsDropped)
		}
	}
	for _, s := range w.waiting {
		select {
		case w.arrivals <- s:
		default:
			s.Marks.Set(session.MarkWaits, false)
			w.Inc(stats.HandoffHintsDropped)
		}
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
	clear(w.hints)
	clear(w.waiting)
	w.hints, w.waiting = w.hints[:0], w.waiting[:0]
}

// portFits reports whether another member has the port that a peer needs. The peer may use an extra port because its network blocks the
// first one. If the other member lacks that port, the peer stays, unless this member drains.
func (w *Worker) portFits(state *fsm.State, at *session.Path, to table.MemberID) bool {
	self, ok := state.Member(w.Member)
	if at == nil || !ok || self.Draining() {
		return true
	}
	v6, port := at.IsIPv6(), w.ArrivedBy(at)
	if first, ok := state.PublishedEndpoint(self, v6); !ok || first.Port() == port {
		return true
	}
	if _, ok := state.PublishedPort(self, v6, port); !ok {
		return true // the port is not one of this member's endpoints in the log
	}
	if _, ok := state.Member(to); !ok {
		return true
	}
	there, ok := placement.EndpointFor(state, to, v6, port)
	return ok && there.Port() == port
}

// decide decides which member should serve a peer in a family. It reads only the view and the measurement, as [Root.Explain] does.
// The caller must act on a Target. What steering_shadow or the mode "shadow" would do is only counted.
func (w *Worker) decide(state *fsm.State, a vl1.Address, words *table.Words, v6 bool, m placement.Measurement) steer.Decision {
	c := w.Rules.Of(state)
	var p steer.Peer
	placement.SteerPeer(&p, state, a, words, v6)
	m.ApplyTo(&p)
	d := c.Table.Decide(&p)
	w.Inc(stats.Decisions)
	if d.Target != 0 {
		w.Inc(stats.DecisionsToMove)
	}
	if c.Shadow != nil {
		w.compareShadow(d, c.Shadow.Decide(&p))
	}
	if d.Target != 0 && c.Mode != fsm.SteeringOn && d.Reason != steer.MoveDrain {
		d.Target = 0
		w.Inc(stats.DecisionsHeld)
	}
	return d
}

// compareShadow counts the decisions that the rules of steering_shadow would make differently.
func (w *Worker) compareShadow(d, shadow steer.Decision) {
	switch {
	case shadow.Target == d.Target:
		w.Inc(stats.ShadowSame)
	case d.Target == 0:
		w.Inc(stats.ShadowMoves)
	case shadow.Target == 0:
		w.Inc(stats.ShadowStays)
	default:
		w.Inc(stats.ShadowElsewhere)
	}
}

// keepsForRelay reports whether a client must stay at this member while it comes through the relay of another root. Its NAT may admit no
// other member on its direct path, so none could reach it if that root failed after UDP has come back.
func (w *Worker) keepsForRelay(s *session.Session, v6 bool) bool {
	at := s.Family(v6).Load()
	return len(s.PathsBeforeRelay()) > 0 && at != nil && w.FromRoot(at.Origin)
}
