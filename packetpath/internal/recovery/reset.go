package recovery

import "github.com/rootd/rootd/packetpath/internal/timing"

const (
	tries = 3
	// RetryAfter is the time until a packet without an answer is sent again. It is also the least time between two resets that a device
	// is owed: the reasons that come meanwhile share the next one.
	RetryAfter = timing.Second
	// provedLately is the time for which an answer shows that the member receives on a path.
	provedLately = timing.Jitter
	helloTries   = 2 // see [AskForHello]
	// failedPause is the time between two resets after several in a row have failed. A firewall may pass ECHOs and drop all HELLOs.
	failedPause = timing.Minute
)

// Line is what is known of the path on which a device is reset.
type Line struct {
	IsUsable    bool  // there is one, and the device is not leaving it
	ProvedMs    int64 // when the last ECHO was sent that the device has answered
	HasAnswered bool  // the last HELLOs
	// MayBeClosed is set if the log counts its endpoint as closed, and the device has not just been heard there. Other members then take
	// the device, and a HELLO would bring it back to the dead path.
	MayBeClosed bool
	// LacksRoundTrip is set if one of the working paths of the device has had no HELLO.
	LacksRoundTrip bool
	// StaysWithDeadRoot is set if no other root answers, and the device sends no keepalives here.
	StaysWithDeadRoot bool
}

// ResetOrder is the next step of a reset.
type ResetOrder uint8

// The steps of a reset. The zero value is to wait.
const (
	// Ask sends an ECHO that revives no path. A member that can send but not receive would otherwise bring the device back to a dead path.
	Ask       ResetOrder = iota + 1
	AskAgain             // the same, after one without an answer
	GiveUp               // no ECHO was answered
	Send                 // the HELLOs
	SendAgain            // the same, for the same reset
	Finish               // they were answered
	Fail                 // they were not, so the device is still owed its reset
	// AskForHello sends a redirect to the path that the client has. A client learns a round trip only from the answer to its HELLO. Without
	// one, it takes this root for no better than a dead one.
	AskForHello
)

type resetPhase uint8

const (
	idle    resetPhase = iota
	asking             // it waits for the answer to an ECHO
	sending            // it waits for the answers to the HELLOs
)

// reset makes a device test its paths.
type reset struct {
	phase   resetPhase
	isOffer bool
	reason  Reason
	serves  Set // what the device was owed when the HELLOs left
	sent    int // packets in this phase

	sinceMs, dueMs int64

	helloDueMs   int64 // when a device that may have lost its other root gets [AskForHello], if it needs that; 0: it has lost none
	hellosLeft   int
	hasLostPaths bool // perhaps all those to the other root, which still answers this member

	failures int   // resets in a row whose HELLOs got no answer
	failedMs int64 // the last of them
}

// begin begins the reset that a device is owed, unless one runs. Each visit of its session asks again.
func (r *reset) begin(f *Facts, now int64) {
	hasNewReason := f.Owed&^r.serves != 0
	pauses := r.failures >= tries && now < r.failedMs+failedPause && !hasNewReason
	if r.phase == idle && f.Owed != 0 && !pauses {
		r.isOffer, r.reason = false, f.Owed.First()
		r.enter(asking, now)
	}
}

// offer begins an offer, in place of a reset that runs.
func (r *reset) offer(why Reason, now int64) {
	if !IsSwitchedOff(why) {
		r.isOffer, r.reason = true, why
		r.enter(asking, now)
	}
}

func (r *reset) enter(phase resetPhase, now int64) {
	r.phase, r.sent, r.sinceMs, r.dueMs = phase, 0, now, now
}

func (r *reset) advance(f *Facts, o *Orders, now int64) (order ResetOrder) {
	switch r.phase {
	case asking:
		order = r.ask(f, now)
	case sending:
		order = r.send(&f.Line, now)
	case idle:
		order = r.askForHello(&f.Line, now)
	}
	if r.phase != idle {
		o.lookAt(r.dueMs)
	} else if r.helloDueMs != 0 {
		o.lookAt(r.helloDueMs)
	}
	if keptUntil := r.failedMs + 2*failedPause; r.failures > 0 && now < keptUntil {
		o.lookAt(keptUntil)
	}
	return order
}

func (r *reset) ask(f *Facts, now int64) ResetOrder {
	line := &f.Line
	switch {
	case !line.IsUsable, !r.isOffer && f.Owed == 0:
		r.phase = idle
		return 0
	case !line.MayBeClosed && (r.isOffer || line.ProvedMs >= r.sinceMs-provedLately):
		r.serves = f.Owed
		r.planHello(now)
		r.enter(sending, now)
		return r.retry(Send, SendAgain, now)
	case now < r.dueMs:
		return 0
	case r.sent < tries:
		return r.retry(Ask, AskAgain, now)
	}
	r.phase = idle
	return GiveUp
}

func (r *reset) send(line *Line, now int64) ResetOrder {
	switch {
	case now < r.dueMs:
		return 0
	case line.HasAnswered:
		r.phase, r.failures = idle, 0
		return Finish
	case r.sent < tries && line.IsUsable && !line.MayBeClosed:
		return r.retry(Send, SendAgain, now)
	}
	r.phase = idle
	if r.sent == tries && !r.isOffer {
		r.failures, r.failedMs = r.failures+1, now
	}
	return Fail
}

// retry counts a packet, and returns the order for it.
func (r *reset) retry(first, again ResetOrder, now int64) ResetOrder {
	r.sent++
	r.dueMs = now + RetryAfter
	if r.sent == 1 {
		return first
	}
	return again
}

// planHello follows a reset after which this root may be the only one that a device reaches. If the other root has failed, the next
// keepalive shows whether the device has come. A broken path is noticed so late that there is no time to wait for that.
func (r *reset) planHello(now int64) {
	switch {
	case r.serves.Has(FamilyBroken), r.serves.Has(OtherRootAsked):
		r.helloDueMs, r.hellosLeft, r.hasLostPaths = now+RetryAfter, helloTries, true
	case r.serves.Has(RootFailed):
		r.helloDueMs, r.hellosLeft = now+timing.KeepaliveOverdue, helloTries
	}
}

func (r *reset) askForHello(line *Line, now int64) ResetOrder {
	needsHello := line.LacksRoundTrip && (line.StaysWithDeadRoot || r.hasLostPaths)
	switch {
	case r.helloDueMs == 0 || now < r.helloDueMs:
		return 0
	case !needsHello || r.hellosLeft == 0:
		r.helloDueMs, r.hasLostPaths = 0, false
		return 0
	}
	r.helloDueMs = now + timing.CallTakes
	r.hellosLeft--
	return AskForHello
}
