package crossplanet

import (
	"cmp"
	"math"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	never = math.MaxInt64

	// The timers of the client.
	identityPause = 10_000  // between two new identities from one /24, on ARM (Constants.hpp:737)
	pathExpiry    = 243_000 // without a packet of the peer (Constants.hpp:393)
	pathDiesAfter = 19_000  // without any packet, after which it prefers each other path (Path.hpp:272)
	gatherPause   = 60_000  // between two questions for a group that has members (Multicaster.cpp:281)

	keepAliveAfter = pathExpiry - 40_000
	checkEvery     = 1_000
	maxChecks      = 3 // without an answer, after which the phone has lost the identity

	pausedAfter     = 2_000
	pauseCheckEvery = 10_000

	offerEvery = 500
	maxOffers  = (identityPause + 5_000) / offerEvery
	retryAfter = 60_000 // a pair that has had all its offers

	// spareEvery is the pause between the turns for computers that nobody needs. Each makes the next needed one wait for up to 10 s.
	spareEvery = 60_000

	callEvery    = 500
	quickCalls   = 8
	callLater    = 5_000
	maxCallLater = 60_000

	offlineEvery = 10_000 // between two looks at a computer that is offline
	bypassEvery  = 10_000
	lateAfter    = 1_500 // in which the computers answer a HELLO
)

// need is why a pair should be joined. A greater one goes first.
type need uint8

const (
	unneeded need = iota
	spare         // many use the computer, or the phone once did, or it is in a multicast group
	unasked       // the phone would not ask for it, because the network has only computed addresses
	gateway
	sought // by the computer
	asked  // by the phone
)

func (p *pair) need(now int64) need {
	switch {
	case p.askedAt != 0 && now-p.askedAt < gatherPause:
		return asked
	case p.soughtAt != 0 && now-p.soughtAt < gatherPause:
		return sought
	case p.wasUsed:
		return max(p.ahead, spare)
	}
	return p.ahead
}

// Action is something that the home must send.
type Action struct {
	Kind     Kind
	Computer vl1.Address
	Packet   []byte   // of Replay; it must not be changed
	Question Question // of Name
	Hello    Hello    // of AnswerLate
}

// Kind is the kind of an [Action].
type Kind uint8

// The kinds.
const (
	// Call makes the computer contact the phone through the cluster.
	Call Kind = iota
	// Replay sends the phone a HELLO of the computer.
	Replay
	// Name answers a question of the phone with the computer.
	Name
	// Introduce gives the computer the endpoint of the phone, so that the two find a direct path.
	Introduce
	// Reset makes the computer test its direct paths.
	Reset
	// AnswerLate answers a HELLO of the phone once more, so that its home seems far away. The phone has one latency for all peers at an
	// endpoint (Topology.hpp:105), and chooses a path by it. So it prefers a direct path, and the next home.
	AnswerLate
)

// step is one run of [Pairs.Step].
type step struct {
	*Pairs
	root    Root
	now     int64
	actions []Action
	due     int64
}

// Step returns what the home must send now, and when to call it again. The phone must have a direct path.
func (ps *Pairs) Step(r Root, path Path) (actions []Action, due int64) {
	s := &step{Pairs: ps, root: r, now: r.Now(), due: never}
	s.followPath(path)
	s.planAhead()
	var joined, waiting []*pair
	for _, p := range s.ranked() {
		if p.isJoined && p.tries >= maxChecks && s.now-p.triedAt >= checkEvery {
			p.isJoined, p.tries, p.checkAt, p.rechecks = false, 0, 0, 0
		}
		switch {
		case !p.isJoined && p.need(s.now) == unneeded: // it only has a verdict
		case !r.Serves(p.computer):
			s.awaitComputer(p)
		case p.isJoined:
			joined = append(joined, p)
		default:
			waiting = append(waiting, p)
		}
	}
	if isTurnKept := s.giveTurn(waiting); !isTurnKept {
		s.keepAlive(joined)
	}
	for _, p := range joined {
		s.keepJoined(p)
	}
	s.answerLate()
	ps.isDue = false
	return s.actions, s.due
}

func (s *step) do(kind Kind, p *pair) {
	s.actions = append(s.actions, Action{Kind: kind, Computer: p.computer})
}

// isTime reports whether a time has come. If not, the next step is due by then.
func (s *step) isTime(at int64) bool {
	if at > s.now {
		s.due = min(s.due, at)
	}
	return at <= s.now
}

func (s *step) lookAgainIn(pause int64) { s.due = min(s.due, s.now+pause) }

// ranked returns the allowed pairs, the most urgent first. If the phone has lost its identities, it takes the first HELLO that it gets.
func (s *step) ranked() []*pair {
	all := slices.DeleteFunc(slices.Clone(s.all), func(p *pair) bool { return !s.judge(s.root, p) })
	slices.SortStableFunc(all, func(a, b *pair) int {
		return cmp.Or(cmp.Compare(b.need(s.now), a.need(s.now)), cmp.Compare(b.lastNeeded(), a.lastNeeded()))
	})
	return all
}

// followPath has all pairs tested if the phone may lack their paths. A computer keeps a dead direct path for four minutes, unless it is
// reset.
func (s *step) followPath(path Path) {
	hasMoved := s.path.Endpoint.IsValid() && path.Endpoint.Addr() != s.path.Endpoint.Addr()
	hasDeadPaths := s.hasLostPaths || hasMoved
	if path == s.path && !hasDeadPaths {
		return
	}
	if path.Term != s.path.Term {
		s.pathSince, s.helloAt, s.spareAt = s.now, 0, s.now+spareEvery
	}
	s.path, s.hasLostPaths = path, false
	for _, p := range s.all {
		p.retryAt, p.calls = 0, 0
		if p.isJoined {
			p.checkAt, p.tries, p.rechecks = s.now, 0, 0
		}
		if hasDeadPaths && p.mayBypass && s.judge(s.root, p) {
			p.mayBypass, p.bypassAt = false, 0
			s.do(Reset, p)
		}
	}
}

func (s *step) awaitComputer(p *pair) {
	if p.isJoined {
		p.checkAt, p.tries, p.rechecks = s.now, 0, 0
	}
	if p.need(s.now) >= sought {
		s.lookAgainIn(checkEvery)
	} else {
		s.lookAgainIn(offlineEvery)
	}
}

// giveTurn offers the phone one new identity until it takes it. It reports whether somebody is waiting for that turn.
func (s *step) giveTurn(waiting []*pair) (isKept bool) {
	hasTurn := false
	for _, p := range waiting {
		why := p.need(s.now)
		if !s.isTime(p.retryAt) || (why == spare && (hasTurn || !s.isTime(s.spareAt))) {
			continue
		}
		if p.hello == nil && (why >= gateway || !hasTurn) {
			s.call(p)
		}
		// A computer gets a moment to answer its call. One that does not must not keep the others waiting.
		if hasTurn || (p.hello == nil && p.calls > answerWithin/callEvery) {
			continue
		}
		hasTurn, isKept = true, why >= sought
		if p.hello != nil && s.isTime(s.offeredAt+offerEvery) {
			s.offer(p)
		}
	}
	return isKept
}

// call asks a computer for its HELLO, less often as time passes.
func (s *step) call(p *pair) {
	pause := int64(callEvery)
	if slow := int64(p.calls - quickCalls); slow > 0 && p.need(s.now) < sought {
		pause = min(slow*callLater, maxCallLater)
	}
	if s.isTime(p.calledAt + pause) {
		p.calls++
		p.calledAt = s.now
		s.do(Call, p)
		s.lookAgainIn(pause)
	}
}

func (s *step) offer(p *pair) {
	s.offeredAt = s.now
	s.try(p)
	s.lookAgainIn(offerEvery)
	if p.tries < maxOffers {
		return
	}
	// Anybody can send a HELLO in the computer's name through another root, so this one may be forged.
	p.tries, p.retryAt, p.calledAt = 0, s.now+retryAfter, s.now
	s.do(Call, p)
}

// noteTurnTaken follows the first packet of the phone to a computer.
func (ps *Pairs) noteTurnTaken(now int64) {
	ps.offeredAt, ps.spareAt = 0, now+spareEvery
	for _, p := range ps.all {
		if !p.isJoined {
			p.tries = 0
		}
	}
}

// try sends the phone a packet of the computer, which it answers if it has the identity.
func (s *step) try(p *pair) {
	p.tries++
	p.triedAt = s.now
	if p.hello == nil {
		p.calledAt = s.now
		s.do(Call, p)
		return
	}
	p.passedAt = s.now
	s.actions = append(s.actions, Action{Kind: Replay, Computer: p.computer, Packet: p.hello})
}

// keepAlive renews the paths before they expire. The cluster would not see the packets that the phone then sends to its own roots. Paths
// are renewed together, so that the radio of the phone can rest.
func (s *step) keepAlive(joined []*pair) {
	isDue := func(p *pair) bool { return p.tries == 0 && p.checkAt == 0 && s.isTime(p.passedAt+keepAliveAfter) }
	if !slices.ContainsFunc(joined, isDue) {
		return
	}
	for _, p := range joined {
		if s.now-p.passedAt >= keepAliveAfter/2 && p.checkAt == 0 {
			p.checkAt, p.rechecks = s.now, 0
		}
	}
}

// hasPaused reports whether the relayed data of a pair has stopped, or an ECHO of the phone has no answer. After a reset by its roots, the
// phone drops each path on which its one ECHO is not answered, and sends nothing more to the cluster (Peer::resetWithinScope).
func (s *step) hasPaused(p *pair) bool {
	if p.echoedAt > p.triedAt && s.isTime(p.echoedAt+recheckAfter) {
		return true
	}
	return p.usedAt > p.triedAt && s.isTime(max(p.usedAt+pausedAfter, p.triedAt+pauseCheckEvery))
}

func (s *step) keepJoined(p *pair) {
	isCheckDue := p.tries == 0 && ((p.checkAt != 0 && s.isTime(p.checkAt)) || s.hasPaused(p))
	if isCheckDue || (p.tries > 0 && s.isTime(p.triedAt+checkEvery)) {
		p.checkAt = 0
		s.try(p)
		s.lookAgainIn(checkEvery)
	}
	if p.question.To != 0 && p.isSettled() {
		s.actions = append(s.actions, Action{Kind: Name, Computer: p.computer, Question: p.question})
		p.question = Question{}
	}
	if p.usedAt > p.bypassAt && s.now-p.usedAt < bypassEvery && s.now-p.bypassAt >= bypassEvery {
		p.mayBypass, p.bypassAt = true, s.now
		s.do(Introduce, p)
	}
}

// answerLate waits until the path to the former home has died. Until then, this one must seem nearer.
func (s *step) answerLate() {
	if s.helloAt != 0 && s.isTime(max(s.helloAt+lateAfter, s.pathSince+pathDiesAfter)) {
		s.actions = append(s.actions, Action{Kind: AnswerLate, Hello: s.lastHello})
		s.helloAt = 0
	}
}
