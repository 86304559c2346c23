package reset

const (
	tries = 3
	// RetryAfter is the time, in ms, until a packet without an answer is sent again.
	RetryAfter = 1_000
	// pause is the least time, in ms, between two resets that have a limit. One reset ends the dead paths to all peers, so the later
	// signs share the next one.
	pause = 5_000
	// echoGap is the time, in ms, within which a client may drop the second of two ECHOs on a path.
	echoGap = 300
)

// Attempt is the reset of one device, from its first packet to the end of its pause. The zero value is idle. One goroutine owns it.
type Attempt struct {
	state   attemptState
	reason  Reason // that has begun it
	serves  Set    // the reasons that an answer settles
	waiting Set    // signs that wait for their limit, or for the end of this reset

	families, waitingFamilies Families

	triesLeft     int
	beganMs       int64 // of the present state
	sentMs        int64 // of the last packet
	hellosMs      int64
	pausedUntilMs int64
	// wasEarly is set if the last HELLOs followed others within echoGap. Peers then drop the ECHOs of the device, which stops using direct
	// paths that work. An introduction does not help: while such a path is alive, a client learns no other port of that peer.
	wasEarly bool
}

// Families is the address families in which a client tests its paths.
type Families uint8

// The families.
const (
	IPv4 Families = 1 << iota
	IPv6
	Both = IPv4 | IPv6
)

type attemptState uint8

const (
	idle    attemptState = iota
	asking               // it waits for the answer to an ECHO
	sending              // it waits for the answers to the HELLOs
)

// Path is what is known of the path on which a device is reset.
type Path struct {
	ProvedMs    int64 // when the last ECHO was sent that the device has answered
	HasAnswered bool  // the last HELLOs
	HasPeers    bool
	// MayBeClosed is set if the log counts its endpoint as closed, and the device has not just been heard there. Other members then take
	// the device, and a HELLO would bring it back to the dead path.
	MayBeClosed bool
}

// Step is what the packet path must do next.
type Step uint8

// The steps.
const (
	Wait      Step = iota
	Ask            // send an ECHO that revives no path
	AskAgain       // the same, after one without an answer
	Send           // send the HELLOs
	SendAgain      // the same, for the same reset
	Finish         // the HELLOs were answered, or will not be sent again
	GiveUp         // no ECHO was answered
)

// Reason returns the reason that has begun the last reset.
func (a *Attempt) Reason() Reason { return a.reason }

// Families returns the families of that reset.
func (a *Attempt) Families() Families { return a.families }

// IsRunning reports whether a packet waits for its answer.
func (a *Attempt) IsRunning() bool { return a.state != idle }

// IsAnsweredBy reports whether the attempt waits for the answer to an ECHO, and one that was sent at a time will do.
func (a *Attempt) IsAnsweredBy(provedMs int64) bool {
	return a.state == asking && provedMs >= a.beganMs
}

// IsOver reports whether the attempt can be forgotten.
func (a *Attempt) IsOver(now int64) bool {
	return a.state == idle && a.waiting == 0 && now >= a.pausedUntilMs
}

// Postpone notes a reason that has a limit. [Attempt.Waiting] returns it.
func (a *Attempt) Postpone(r Reason, families Families) {
	a.waiting |= r.Set()
	a.waitingFamilies |= families
}

// Waiting returns the reasons that may begin a reset now, if their limit allows it. The pause holds only for a family that was reset.
func (a *Attempt) Waiting(now int64) (Set, Families) {
	isPaused := now < a.pausedUntilMs && a.waitingFamilies&^a.families == 0
	if a.state != idle || isPaused {
		return 0, 0
	}
	return a.waiting, a.waitingFamilies
}

// Begin begins a reset, in place of one that is running. It serves all signs that have come before.
func (a *Attempt) Begin(record *Record, r Reason, p Path, now int64) Step {
	rule := r.Rule()
	a.reason, a.families = r, 0
	if rule.Limit == NoLimit || record.owed.Load() != 0 { // what is owed has no family
		a.families = Both
	}
	a.serve(record, r.Set())
	if rule.Limit != NoLimit || rule.Method == AtOnce {
		a.pausedUntilMs = now + pause
	}
	if rule.Method == Offer {
		record.NoteCalled(now)
	}
	if rule.Method == AskFirst || p.MayBeClosed {
		a.enter(asking, now)
		return Ask
	}
	return a.beginSending(now)
}

func (a *Attempt) serve(record *Record, reasons Set) {
	record.Owe(reasons | a.waiting)
	a.serves, a.families = Set(record.owed.Load()), a.families|a.waitingFamilies
	a.waiting, a.waitingFamilies = 0, 0
}

func (a *Attempt) enter(state attemptState, now int64) {
	a.state, a.triesLeft = state, tries-1
	a.beganMs, a.sentMs = now, now
}

func (a *Attempt) beginSending(now int64) Step {
	a.enter(sending, now)
	a.noteHellos(now)
	return Send
}

func (a *Attempt) noteHellos(now int64) {
	a.wasEarly = now-a.hellosMs < echoGap
	a.hellosMs = now
}

// Advance returns the step that is due.
func (a *Attempt) Advance(record *Record, p Path, now int64) Step {
	switch {
	case a.state == idle:
		return Wait
	case a.IsAnsweredBy(p.ProvedMs) && !p.MayBeClosed:
		a.serve(record, 0)
		return a.beginSending(now)
	case now-a.sentMs < RetryAfter:
		return Wait
	case a.state == asking:
		return a.retry(AskAgain, GiveUp, now)
	}
	if p.HasAnswered {
		record.Settle(a.serves)
	}
	mayHaveLostPaths := a.wasEarly && p.HasPeers
	isDone := p.HasAnswered && !mayHaveLostPaths
	if isDone || p.MayBeClosed {
		a.state = idle
		return Finish
	}
	step := a.retry(SendAgain, Finish, now)
	if step == SendAgain {
		a.noteHellos(now)
	}
	return step
}

// retry returns again while tries are left, and then last.
func (a *Attempt) retry(again, last Step, now int64) Step {
	if a.triesLeft == 0 {
		a.state = idle
		return last
	}
	a.triesLeft--
	a.sentMs = now
	return again
}

// Abandon ends an attempt whose device has no path here, or is leaving. What is owed stays in the record.
func (a *Attempt) Abandon(record *Record) {
	record.Owe(a.waiting)
	*a = Attempt{}
}
