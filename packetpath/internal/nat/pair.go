package nat

import "net/netip"

// Outcome is how the attempts for a pair have ended.
type Outcome uint8

const (
	Untried    Outcome = iota
	Trying             // an attempt runs, or another one follows
	Direct             // the relays have stopped after an attempt
	Failed             // they went on after the last one
	Hopeless           // a NAT takes random ports, or both devices are behind the same one
	Unmeasured         // a device has not answered the probes, or its member takes no part
	Limited            // a budget is spent; another attempt follows later
)

func (o Outcome) String() string {
	return [...]string{"untried", "trying", "direct", "failed", "hopeless", "unmeasured", "limited"}[o]
}

// A root sees no direct path, only that relays stop. It does not watch each packet: it listens for the next one after a pause. A pair
// keeps relaying if it is heard twice, because a pair with a direct path relays a packet now and then.
const (
	ReadWithin = 4_000  // for the readings of both devices
	QuietFor   = 5_000  // of listening in vain, after which a pair is shown as direct
	HeldFor    = 60_000 // without relays, after which a conversation has ended

	firstPause   = 2_000 // in which most pairs find their path without help
	attemptPause = 1_500 // for the devices to confirm a new path
	secondPause  = 1_000
	twiceWithin  = 45_000 // a little more than the usual time between two introductions
	missedPause  = 5_000  // after an attempt that lacked a reading
	limitedPause = 60_000
	restFor      = 3_600_000 // after the last attempt
)

// Pair is what the member of one device knows of its conversation with one partner.
type Pair struct {
	Outcome     Outcome
	Attempts    int
	PartnerKind Kind
	PartnerIP   netip.Addr // invalid: not yet known
	Anchor      uint16     // see [Reading]; 0: not read
	HeardMs     int64      // of the last relayed packet that counted
	ListensMs   int64      // until then, relayed packets do not count

	triedMs int64
	running bool // an attempt waits for its readings
	once    bool // it was heard once since the last attempt
	held    bool // it has been direct for [HeldFor]
}

// Step is what follows from a relayed packet.
type Step uint8

const (
	Wait   Step = iota
	Begin       // a conversation begins: read the anchor, and listen again
	Listen      // listen again
	Try         // the pair keeps relaying: make an attempt
	GiveUp      // it keeps relaying after the last attempt
)

// Relayed records a relayed packet.
func (p *Pair) Relayed(now int64) Step {
	if now < p.ListensMs {
		return Wait
	}
	silence := now - p.HeardMs
	p.HeardMs = now
	switch {
	case p.rests(now) && p.Outcome != Trying && p.Outcome != Direct:
		return Wait
	case silence > HeldFor:
		p.once, p.ListensMs = true, now+firstPause
		return Begin
	case !p.once || silence > twiceWithin:
		p.once, p.ListensMs = true, now+secondPause
		return Listen
	case p.rests(now):
		p.Outcome = Failed
		return GiveUp
	}
	return Try
}

// rests reports whether the pair has had all its attempts. One whose direct path has held gets new ones when it needs them.
func (p *Pair) rests(now int64) bool {
	return p.Attempts >= Attempts && !p.held && now-p.triedMs < restFor
}

// Start starts an attempt, unless the pair has had all of them, or one has just begun: both members may ask for it.
func (p *Pair) Start(now int64) bool {
	if p.running || p.rests(now) || now-p.triedMs < attemptPause {
		return false
	}
	if p.held || now-p.triedMs >= restFor {
		p.Attempts = 0
	}
	p.Attempts++
	p.Outcome = Trying
	p.running, p.once, p.held = true, false, false
	p.triedMs, p.HeardMs, p.ListensMs = now, now, now+ReadWithin
	return true
}

// End ends an attempt. [Trying] means that the device got its ports.
func (p *Pair) End(o Outcome, now int64) {
	p.running, p.Outcome, p.ListensMs = false, o, now+attemptPause
	switch o {
	case Hopeless:
		p.Attempts = Attempts
	case Unmeasured:
		p.ListensMs = now + missedPause
	case Limited:
		p.ListensMs = now + limitedPause
	}
}

// Quiet is called [QuietFor] after the member began to listen at listenedMs. It reports whether the pair is direct from now on.
func (p *Pair) Quiet(listenedMs int64) bool {
	if p.Outcome != Trying || p.ListensMs != listenedMs || p.HeardMs >= listenedMs {
		return false
	}
	p.Outcome = Direct
	return true
}

// Hold is called [HeldFor] after that. It reports whether the pair has stayed direct, once for each success.
func (p *Pair) Hold(now int64) bool {
	if p.Outcome != Direct || p.held || now-p.triedMs < HeldFor {
		return false
	}
	p.held = true
	return true
}

// Current reports whether the outcome still says something: the pair is direct, or was relayed a moment ago.
func (p *Pair) Current(now int64) bool {
	return p.Outcome == Direct || p.Outcome != Untried && now-max(p.HeardMs, p.ListensMs) <= HeldFor
}
