// Package otherroots judges the other roots of the planet.
package otherroots

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// Roots is the state that the workers share with the maintenance loop, which probes.
type Roots struct {
	events   chan rootEvent
	Messages chan Message // for [Worker.HandleMessage]
	shown    atomic.Pointer[[]OtherRoot]
}

// New returns the state of a member that has not probed yet.
func New() *Roots {
	return &Roots{events: make(chan rootEvent, rootEventQueue), Messages: make(chan Message, rootEventQueue)}
}

// Worker is the part of a goroutine's worker that deals with other roots.
type Worker struct {
	*core.Worker
	*Roots
}

// The members watch the other roots of the planet from their client ports, at each of their addresses. They ask two things: whether
// the root answers there, and whether it relays.
//
//	member                              other root
//	  ├── ECHO: flags, token ──────────────►│ any root answers it
//	  │◄───────────────────────── OK: flags ─┤
//	  ├── packet to LoopAddress: token ────►│ it relays the packet back
//	  │◄─────────────────────────────────────┤
//
// Only a root that says so relays to LoopAddress. So zerotier-one is judged by the ECHO alone.
//
// The members divide the addresses among them, and ask each other about one that misses a probe (witnesses.go).
// verdict.go has the decisions.
const (
	rootEchoEvery   = 5_000  // ms between two ECHOs while the relayed packets return
	rootLoopsFor    = 12_000 // ms after an ECHO of a root in which it is expected to relay to LoopAddress
	accusedFor      = 3_000  // ms for which an accusation holds
	firstPatience   = 700    // ms for the answer of an address whose round trip is not known
	tickSlack       = 50     // ms by which a tick may seem early
	rootEventQueue  = 1024
	rootEchoPayload = 1 + 8

	// LoopAddress is reserved, so no device has it.
	LoopAddress vl1.Address = 0xff_ffff_ffff
)

// Flags of the ECHO.
const (
	flagLoops   = 1 // the sender relays to LoopAddress
	flagAccuses = 2 // the receiver answers the sender, but does not relay
	flagResets  = 4 // no probe: the token is the address of a client that the sender has lost, and that the receiver should reset

	// A root adds these to its answer, since feature level 6. All other roots return the flags of the ECHO.
	flagAnswerLoops   = 8  // like flagLoops
	flagAnswerRescues = 16 // its cluster can move the devices of a dead member by itself
)

// RootVerdict is what a member has found out about another root at one address.
type RootVerdict uint8

// The verdicts.
const (
	RootUnknown     RootVerdict = iota // there were too few probes
	RootWell                           // it answers, and relays as far as that can be tested
	RootSilent                         // it does not answer
	RootNotRelaying                    // it answers, but does not relay
)

// OtherRoot is the verdict on one address of another root. An address that another member reaches is well.
type OtherRoot struct {
	Root     vl1.Address
	Endpoint netip.AddrPort
	Verdict  RootVerdict
	WasWell  bool // since this member started
}

// watchedRoot is the state of the probes of one address. The maintenance loop owns it.
type watchedRoot struct {
	OtherRoot
	rootEvidence
	key   vl1.Key
	to    session.Origin
	token uint64
	place int // among the addresses of its root in the same family

	probedMs, echoedMs int64
	deadlineMs         int64 // for the answer to the last probe; 0: it is counted
	sentLoop           bool  // with the last probe
	answered, looped   bool  // since the last probe

	rtt          int64 // ms, smoothed; 0: unknown
	goodMs       int64 // last complete answer
	promisedMs   int64 // last answer, if it had flagAnswerRescues; otherwise 0
	loops        bool  // the last answer had flagAnswerLoops
	loopsUntilMs int64
	askedUntilMs int64 // until then another member wants to know about it
	changedMs    int64 // see [rootFate.sinceMs]; while the address is well, the start of its present run of probes
	takenOver    bool  // see [rootFate]
}

// inDoubt reports whether the address counts as well, but has missed its last probe.
func (o *watchedRoot) inDoubt() bool { return o.Verdict == RootWell && o.history.Missed() > 0 }

// needsRetry reports whether more probes are needed at once to tell why the last one was missed.
func (o *watchedRoot) needsRetry() bool {
	return o.retries() || o.Verdict == RootWell && o.mayBeNewLoss()
}

// LastAnswerMs returns when any address last gave a complete answer.
func (b *Watch) LastAnswerMs() (last int64) {
	for _, o := range b.all {
		last = max(last, o.goodMs)
	}
	return last
}

// rootEvent is a packet of another root, on its way from a worker to the maintenance loop.
type rootEvent struct {
	kind  rootEventKind
	flags byte
	token uint64
	from  netip.Addr
	atMs  int64
}

type rootEventKind uint8

// The kinds of packets for [Worker.Note].
const (
	RootAnswered rootEventKind = iota
	RootLooped
	rootEchoed
	RootAskedLoop // it has sent a packet to LoopAddress
)

// Note passes the payload of a probe or of its answer to the maintenance loop.
func (w *Worker) Note(kind rootEventKind, payload []byte, from session.Origin) {
	if len(payload) != rootEchoPayload {
		return
	}
	if kind == rootEchoed && payload[0]&flagResets != 0 {
		w.Repairer.Report(recovery.OtherRootAsked, vl1.Address(binary.BigEndian.Uint64(payload[1:])))
		return
	}
	select {
	case w.events <- rootEvent{kind, payload[0], binary.BigEndian.Uint64(payload[1:]), from.Addr.Addr(), w.Now}:
	default: // like a lost packet
	}
}

// AnswerEcho handles the ECHO of another root, and adds the flags of the answer to its payload.
func (w *Worker) AnswerEcho(payload []byte, from session.Origin) {
	w.Note(rootEchoed, payload, from)
	if len(payload) != rootEchoPayload {
		return
	}
	if w.FromRoot(from) {
		payload[0] |= flagAnswerLoops
	}
	if w.Around.Rescues {
		payload[0] |= flagAnswerRescues
	}
}

// Watch holds the probes of all other roots. The maintenance loop owns it.
type Watch struct {
	planet       *vl1.World // from which all was made
	all          []*watchedRoot
	accusedUntil int64 // ms
	askedMs      int64 // last question to the other members
	turnMs       int64 // last probe of an address in turn
	lastSweeps   [recovery.ScopeCount]int64
}

// at returns the address with an endpoint, or nil.
func (b *Watch) at(endpoint netip.AddrPort) *watchedRoot {
	if i := slices.IndexFunc(b.all, func(o *watchedRoot) bool { return o.Endpoint == endpoint }); i >= 0 {
		return b.all[i]
	}
	return nil
}

// Probe counts the answers, sends the probes that are due, and returns which clients should choose between the roots again.
func (w *Worker) Probe(b *Watch, hasClients bool) recovery.Scope {
	defer w.publishVerdicts(b)
	w.followPlanet(b)
	for range len(w.events) {
		b.handle(<-w.events)
	}
	state := w.View.State()
	mine := placement.ShareOf(state, w.Member)
	isNeeded := hasClients || (mine.Members > 1 && state.Peers > 0) // other members rely on its share
	if !isNeeded || w.Fenced.Load() {
		b.pause(isNeeded)
		return noSweep
	}
	for _, o := range b.all {
		o.conclude(mine.Members > 1, w.Now)
	}
	w.probeDue(b, mine)
	if mine.Members > 1 {
		w.askWitnesses(b)
	}
	return b.sweepDue(w.Now)
}

// pause forgets the probes, and the verdicts unless they are still needed.
func (b *Watch) pause(keepVerdicts bool) {
	for _, o := range b.all {
		o.rootEvidence, o.deadlineMs = rootEvidence{}, 0
		if !keepVerdicts {
			o.Verdict = RootUnknown
		}
	}
}

// probeDue probes each address as often as its reasons demand, and one of the others in turn.
func (w *Worker) probeDue(b *Watch, mine placement.Share) {
	// Periods begin at their multiples, so the probes leave when the process wakes anyway.
	isDue := func(lastMs, period int64) bool { return (w.Now+tickSlack)/period > (lastMs+tickSlack)/period }
	var oldest *watchedRoot
	for _, o := range b.all {
		if o.deadlineMs != 0 || w.IsUpstreamRoot(o.Root) {
			continue
		}
		reasons := w.reasonsFor(b, o, mine)
		switch period := reasons.period(); {
		case period != 0 && isDue(o.probedMs, period), reasons.retries:
			w.probeRoot(o, reasons.alert)
		case period == 0 && (oldest == nil || o.probedMs < oldest.probedMs):
			oldest = o
		}
	}
	if oldest != nil && isDue(b.turnMs, rootTurnEvery) {
		b.turnMs = w.Now
		w.probeRoot(oldest, false)
	}
}

func (w *Worker) reasonsFor(b *Watch, o *watchedRoot, mine placement.Share) probeReasons {
	r := probeReasons{retries: o.needsRetry(), alert: w.Now < o.askedUntilMs, assigned: mine.Has(o.place), via: o.to == w.Around.Via}
	rootIsWell, rootIsWatched := false, false
	for _, other := range b.all {
		if other.Root != o.Root {
			continue
		}
		reached := other.Verdict == RootWell && !other.unreached()
		rootIsWell, rootIsWatched = rootIsWell || reached, rootIsWatched || (reached && mine.Has(other.place))
		// Its root must say at another address whether it deals with the failure.
		mayFail := other.WasWell && !other.takenOver && other.history.Missed() > 1 && w.Now-other.changedMs < rescueTakes
		r.alert = r.alert || mayFail && o.Verdict == RootWell
	}
	// An address that was never well may be of a family in which this member has no route.
	r.open = o.Verdict == RootUnknown || !rootIsWell || o.WasWell && (o.Verdict != RootWell || o.unreached())
	// This member must notice by itself that the whole root fails. And while another member is silent, detours are likely.
	r.assigned = r.assigned || (r.via && (!rootIsWatched || len(w.Around.Silent) > 0))
	return r
}

// sweepDue returns which clients must be reset because addresses have failed or are back.
func (b *Watch) sweepDue(now int64) (due recovery.Scope) {
	for _, o := range b.all {
		promises := func(other *watchedRoot) bool {
			return other.Root == o.Root && other.Verdict == RootWell && other.promisedMs >= o.changedMs
		}
		fate := rootFate{
			verdict: o.Verdict, wasWell: o.WasWell, takenOver: o.takenOver, sinceMs: o.changedMs, lastSweeps: b.lastSweeps,
			promised: slices.ContainsFunc(b.all, promises),
		}
		var kind recovery.Scope
		kind, o.takenOver = fate.sweep(now)
		due = max(due, kind)
	}
	b.lastSweeps[due] = now
	return due
}

// NextDue returns the time until the watch needs a tick, apart from the one in each second.
func (b *Watch) NextDue(now int64) int64 {
	next := int64(rootProbeEvery)
	for _, o := range b.all {
		switch {
		case o.inDoubt(), now < o.askedUntilMs, o.WasWell && o.Verdict == RootSilent && now-o.changedMs < rescueTakes:
			return 0
		case o.deadlineMs != 0:
			next = min(next, o.deadlineMs-tickSlack-now)
		}
	}
	return next
}

// followPlanet watches the first endpoint at each address of the other roots. A root sees to its further ports by itself.
func (w *Worker) followPlanet(b *Watch) {
	planet := w.View.State().Planet
	if planet == nil || planet.World == b.planet {
		return
	}
	before := b.all
	b.planet, b.all = planet.World, nil
	for _, root := range planet.World.Roots {
		key, err := w.Self.Agree(&root.Identity.Key)
		if err != nil || root.Identity.Address == w.Self.Address {
			continue
		}
		var places [2]int // by family
		for _, endpoint := range root.Endpoints {
			port, hasFamily := w.PortFor(endpoint)
			sameAddress := func(o *watchedRoot) bool {
				return o.Root == root.Identity.Address && o.Endpoint.Addr() == endpoint.Addr()
			}
			if !hasFamily || slices.ContainsFunc(b.all, sameAddress) {
				continue
			}
			o := &watchedRoot{key: key, token: w.Random.Uint64()}
			if i := slices.IndexFunc(before, sameAddress); i >= 0 {
				o = before[i]
			}
			o.Root, o.Endpoint, o.to = root.Identity.Address, endpoint, session.Origin{Addr: endpoint, Port: port}
			o.place = places[session.Family(endpoint.Addr())]
			places[session.Family(endpoint.Addr())]++
			b.all = append(b.all, o)
		}
	}
}

func (b *Watch) handle(e rootEvent) {
	if e.kind == rootEchoed && e.flags&flagAccuses != 0 {
		b.accusedUntil = e.atMs + accusedFor
	}
	for _, o := range b.all {
		switch {
		case e.kind == rootEchoed || e.kind == RootAskedLoop:
			if e.from == o.Endpoint.Addr() {
				o.noteProbe(e)
			}
		case e.token == o.token:
			o.noteAnswer(e)
		}
	}
}

// noteProbe handles a probe that the address has sent to this member.
func (o *watchedRoot) noteProbe(e rootEvent) {
	o.sendsMs = e.atMs
	if e.kind == rootEchoed && e.flags&flagLoops != 0 {
		o.loopsUntilMs = e.atMs + rootLoopsFor
	}
}

func (o *watchedRoot) noteAnswer(e rootEvent) {
	isFirstTry := o.deadlineMs != 0 && !o.answered && o.history.Missed() == 0 // otherwise it may answer an earlier probe
	if sample := max(1, e.atMs-o.probedMs); isFirstTry {
		o.rtt = (3*cmp.Or(o.rtt, sample) + sample) / 4
	}
	o.answered = true
	if e.kind == RootLooped {
		o.looped = true
	} else {
		o.loops, o.promisedMs = e.flags&flagAnswerLoops != 0, 0
		if e.flags&flagAnswerRescues != 0 {
			o.promisedMs = e.atMs
		}
	}
	if o.looped || !o.sentLoop {
		o.goodMs = e.atMs
	}
}

// conclude counts the last probe if it is answered or overdue, and updates the verdict.
func (o *watchedRoot) conclude(hasWitnesses bool, now int64) {
	relayed := o.looped || !o.sentLoop
	if o.deadlineMs != 0 && (o.answered && relayed || now >= o.deadlineMs-tickSlack) {
		o.deadlineMs = 0
		o.add(o.answered, relayed, now)
	}
	before := o.Verdict
	o.Verdict = o.verdict(before, hasWitnesses, now)
	if before == RootWell || before != o.Verdict {
		o.changedMs = o.runSinceMs
	}
	if before != RootNotRelaying && o.Verdict == RootNotRelaying {
		// A reset moves clients only after the accusation has made that member withdraw. So it leaves at once, and no earlier sweep counts.
		o.changedMs, o.probedMs, o.deadlineMs = now, 0, 0
	}
	o.WasWell = o.WasWell || o.Verdict == RootWell
}

// probeRoot sends a probe. wantsFlags means that the flags of the answer are needed now.
func (w *Worker) probeRoot(o *watchedRoot, wantsFlags bool) {
	o.sentLoop = o.loops || w.Now < o.loopsUntilMs
	if wantsFlags || !o.sentLoop || !o.looped || w.Now-o.echoedMs >= rootEchoEvery-tickSlack || o.Verdict == RootNotRelaying {
		flags := byte(flagLoops)
		if o.Verdict == RootNotRelaying {
			flags |= flagAccuses
		}
		o.echoedMs = w.Now
		p := binary.BigEndian.AppendUint64(append(w.Packet(o.Root, vl1.VerbEcho), flags), o.token)
		w.SealWith(o.to, &o.key, vl1.SuiteSalsa, p)
	}
	if o.sentLoop {
		p := binary.BigEndian.AppendUint64(append(w.Packet(LoopAddress, vl1.VerbNop), 0), o.token)
		w.SendPlain(o.to, p)
	}
	o.probedMs, o.deadlineMs = w.Now, w.Now+o.patience()
	o.answered, o.looped = false, false
}

// patience returns how long the answer to the next probe may take. Retries overlap, and the answer to any of them counts.
func (o *watchedRoot) patience() int64 {
	switch {
	case o.rtt == 0:
		return firstPatience
	case o.needsRetry():
		return rootRetryEvery
	}
	return min(o.rtt*5/4+rootRetryEvery, rootProbeEvery)
}

// AskToReset has a client reset by another root, which may reach it in a family that this one does not.
func (w *Worker) AskToReset(peer vl1.Address) {
	if root := w.Sessions.Get(w.Around.ViaRoot); root != nil {
		p := binary.BigEndian.AppendUint64(append(w.Packet(root.ID.Address, vl1.VerbEcho), flagResets), uint64(peer))
		w.SealWith(w.Around.Via, &root.Key, vl1.SuiteSalsa, p)
	}
}

// nearest returns the address of another root to which packets should go, or nil if none is well. A root that has just missed a probe
// comes last. The choice changes only for a much shorter round trip, because it decides the order of packets.
func (b *Watch) nearest(present session.Origin) (best *watchedRoot) {
	cost := func(o *watchedRoot) int64 {
		switch {
		case o.counts.good == 0:
			return rootLoopsFor
		case o.to == present:
			return o.rtt/2 - 1
		}
		return o.rtt
	}
	for _, o := range b.all {
		if o.Verdict == RootWell && !o.unreached() && (best == nil || cost(o) < cost(best)) {
			best = o
		}
	}
	return best
}

// Via returns the way to the nearest root that is well, and that root. The way is invalid if there is none.
func (b *Watch) Via(present session.Origin) (to session.Origin, root vl1.Address) {
	if o := b.nearest(present); o != nil {
		return o.to, o.Root
	}
	return session.Origin{}, 0
}

// IsAccused reports whether another root has found that this member answers, but does not relay.
func (b *Watch) IsAccused(now int64) bool { return now < b.accusedUntil }

// publishVerdicts shows the verdicts to other goroutines, if they have changed.
func (w *Worker) publishVerdicts(b *Watch) {
	if slices.EqualFunc(b.all, w.Verdicts(), func(o *watchedRoot, shown OtherRoot) bool { return o.OtherRoot == shown }) {
		return
	}
	all := make([]OtherRoot, len(b.all))
	for i, o := range b.all {
		all[i] = o.OtherRoot
	}
	w.shown.Store(&all)
}

// Verdicts returns the verdicts on all addresses. Do not change the slice.
func (r *Roots) Verdicts() []OtherRoot {
	if all := r.shown.Load(); all != nil {
		return *all
	}
	return nil
}
