package recovery

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/timing"
)

// A client since 1.10.3 needs 7 to 15 minutes to try another endpoint of its root. So the member that takes a stranded device calls it: by
// an offer if it has a path, and otherwise by a redirect that another root relays, and by a HELLO to its last endpoint. When the device has
// arrived, it gets pins: redirects to the member that it uses. They raise the priority of its new path, or the client would drop that at
// its next HELLO, and keep the dead one.

// Plan is when a stranded device is called.
type Plan uint8

// The plans.
const (
	AfterFailure Plan = iota
	// WithOldPlanet is for a device whose planet lists no member that is up. It gets the new planet from the other root: within seconds if
	// that is a rootd, otherwise within minutes.
	WithOldPlanet
	// AfterRestart is for the devices that this member had before its start. They still use its address.
	AfterRestart
)

// try is what is sent at a time after the beginning of the search.
type try struct {
	after  int64
	orders SearchOrders
}

// A client follows eight redirects in a row. The first three and the pins stay below that, and each later one begins a new row.
var plans = [...][]try{
	AfterFailure: {
		{0, Redirect | Greet},
		{otherMemberFirst, Redirect},
		{4 * timing.Second, Redirect | Greet},
		{4*timing.Second + timing.GateReopens, Redirect | Greet},
		{2 * timing.Minute, Redirect},
		{5 * timing.Minute, Redirect},
		{SearchFor, GivenUp},
	},
	WithOldPlanet: {
		{0, Redirect | Greet},
		{4 * timing.Second, Redirect},
		{10 * timing.Second, Redirect | Greet},
		{timing.Minute, Redirect | Greet},
		{3 * timing.Minute, Redirect},
		{330 * timing.Second, Redirect},
		{SearchFor, GivenUp},
	},
	AfterRestart: {{0, Greet}, {RetryAfter, Greet}, {2 * RetryAfter, Greet}, {3 * RetryAfter, GivenUp}},
}

const (
	// SearchFor is the time after which a stranded device counts as offline.
	SearchFor = 10 * timing.Minute
	// otherMemberFirst is the time in which a device follows a call, and the log shows that.
	otherMemberFirst = 1500 * timing.Millisecond
	// pinEvery lets two pins follow a redirect through another root, which may be 350 ms late and brings the dead path back.
	pinEvery = 300 * timing.Millisecond
	// withdrawsWithin is the time after the arrival of a device in which a member that is cut off may still answer it. That keeps the
	// old path alive through the first reset. Pins remove the path; a device that cannot get them yet needs a second reset.
	withdrawsWithin = 2 * timing.Second
	// SettleFor is the time until the log certainly shows a device that has arrived.
	SettleFor = 5 * timing.Second
)

// Holder is the member that has a device in the log.
type Holder uint8

// The holders.
const (
	NoMember     Holder = iota
	SilentMember        // the log has not declared it down yet
	ThisMember
	OtherMember // or the log has forgotten the device
)

// Whereabouts is what is known of a stranded device.
type Whereabouts struct {
	Holder       Holder
	HeardMs      int64 // of its last packet on a confirmed path here
	HasPath      bool  // a packet of this member reaches it now
	HasOtherRoot bool
	PushRoom     int  // redirects that the client would follow now
	IsLogged     bool // the log has the failure. Until then, the device gets only offers, which take none from a member that lives
	IsOver       bool // the log does not have it, and the member is heard again
}

// SearchOrders are the next steps of a search.
type SearchOrders uint16

// The steps of a search.
const (
	Offer     SearchOrders = 1 << iota
	Redirect               // on the path to the device, or else through another root
	Greet                  // send a HELLO to its last endpoints
	Invite                 // ask it through another root to send an ECHO. Unlike redirects, that has no limit
	Arrived                // it has come here
	OweReset               // so it must drop its dead paths
	Elsewhere              // another member has it
	GivenUp
	Pin
	FirstPin
	LastPin
	RecordPins // in the log, because the next handoff needs the priority of the path
)

type searchPhase uint8

const (
	served searchPhase = iota
	stranded
	pinning
	recording
)

// search brings a stranded device to this member.
type search struct {
	phase        searchPhase
	plan         Plan
	tried, pins  int
	owesRedirect bool // its try has had no way or no room for it
	isResetAgain bool // because its pins have had no room

	sinceMs, calledMs, redirectedMs int64
	arrivedMs, pinMs                int64
}

func (s *search) begin(e Event, now int64) {
	*s = search{phase: stranded, plan: e.Plan, sinceMs: now}
	if e.IsLate {
		s.sinceMs += otherMemberFirst
	}
}

func (s *search) advance(w *Whereabouts, hasTurn bool, o *Orders, now int64) SearchOrders {
	switch s.phase {
	case stranded:
		return s.seek(w, hasTurn, o, now)
	case pinning:
		return s.pin(w, hasTurn, o, now)
	case recording:
		return s.record(w, o, now)
	}
	return 0
}

func (s *search) seek(w *Whereabouts, hasTurn bool, o *Orders, now int64) SearchOrders {
	next := plans[s.plan][s.tried]
	switch {
	case w.HeardMs >= s.sinceMs, w.Holder == ThisMember:
		s.phase, s.arrivedMs, s.pinMs = pinning, now, now+1 // after the answer to its HELLO
		if s.plan == AfterRestart {
			s.phase = served
			return Arrived
		}
		o.lookAt(s.pinMs)
		return Arrived
	case w.Holder == OtherMember && now < s.redirectedMs+otherMemberFirst:
		// The redirect may still be on its way. It takes the device from its new member, and gives it back the dead path until the pins.
		o.lookAt(s.redirectedMs + otherMemberFirst)
		return 0
	case w.Holder == OtherMember:
		s.phase = served
		return Elsewhere
	case next.orders == GivenUp && now >= s.sinceMs+next.after:
		s.phase = served
		return GivenUp
	}

	var orders SearchOrders
	if s.dueMs(w, now) <= now && hasTurn {
		orders = s.call(w, now)
	}
	s.wait(s.dueMs(w, now), o, now)
	return orders
}

// wait has the next step taken at a time, or asks for a turn if that has come.
func (s *search) wait(dueMs int64, o *Orders, now int64) {
	o.NeedsTurn = dueMs <= now
	if o.NeedsTurn {
		dueMs = now + SearchFor
	}
	o.lookAt(dueMs)
}

// dueMs returns when a stranded device gets its next packet. Calls that have no limit are repeated between the tries, ever more rarely.
func (s *search) dueMs(w *Whereabouts, now int64) int64 {
	due := s.sinceMs + plans[s.plan][s.tried].after
	switch {
	case s.tried == 0, s.plan == AfterRestart:
		return due
	case s.owesRedirect && mayRedirect(w):
		return now
	}
	due = max(due, s.calledMs+timing.Jitter) // after a late turn
	if w.HasPath || w.HasOtherRoot {
		return min(due, s.calledMs+max(RetryAfter, (s.calledMs-s.sinceMs)/4))
	}
	return due
}

func mayRedirect(w *Whereabouts) bool {
	return w.IsLogged && (w.HasPath || w.HasOtherRoot) && w.PushRoom > fsm.RescuePins
}

// call returns the packets that are due. An offer comes first and alone, because it takes a third of the packets, and no redirect.
func (s *search) call(w *Whereabouts, now int64) (orders SearchOrders) {
	isFirst := s.tried == 0
	s.calledMs = now
	if next := plans[s.plan][s.tried]; next.orders != GivenUp && now >= s.sinceMs+next.after {
		s.tried++
		orders = next.orders
	}
	if s.plan == AfterRestart {
		return orders
	}
	if isFirst && w.HasPath {
		return Offer
	}

	s.owesRedirect = s.owesRedirect || orders&Redirect != 0
	orders &= Greet
	switch {
	case !w.IsLogged:
		orders = 0
	case s.owesRedirect && mayRedirect(w):
		s.owesRedirect, s.redirectedMs = false, now
		return orders | Redirect
	case w.HasOtherRoot:
		orders |= Invite
	}
	if w.HasPath {
		orders |= Offer
	}
	return orders
}

func (s *search) pin(w *Whereabouts, hasTurn bool, o *Orders, now int64) (orders SearchOrders) {
	waited := now - s.arrivedMs
	hasMovedOn := w.Holder == OtherMember && waited > SettleFor
	isFirst := s.pins == 0
	switch {
	case w.IsOver, hasMovedOn, waited > timing.PathExpiry:
		s.phase = served
		return 0
	case !w.IsLogged, w.PushRoom == 0, isFirst && w.PushRoom < fsm.RescuePins:
		o.lookAt(now + max(pinEvery, waited/8))
		return s.resetInPlaceOfPins(w, waited)
	case now < s.pinMs, isFirst && !hasTurn:
		s.wait(s.pinMs, o, now)
		return 0
	}

	s.pins++
	orders, s.pinMs = Pin, now+pinEvery
	if isFirst {
		orders |= FirstPin
	}
	if s.pins == fsm.RescuePins {
		orders, s.phase = orders|LastPin, recording
	}
	o.lookAt(s.pinMs)
	return orders
}

// resetInPlaceOfPins orders one further reset for a device that would follow no pin, after [withdrawsWithin].
func (s *search) resetInPlaceOfPins(w *Whereabouts, waited int64) SearchOrders {
	lacksRoom := w.IsLogged && s.pins == 0
	if !lacksRoom || s.isResetAgain || waited < withdrawsWithin {
		return 0
	}
	s.isResetAgain = true
	return OweReset
}

func (s *search) record(w *Whereabouts, o *Orders, now int64) SearchOrders {
	switch {
	case w.Holder == ThisMember:
		s.phase = served
		return RecordPins
	case now > s.pinMs+SettleFor:
		s.phase = served
	default:
		o.lookAt(now + pinEvery)
	}
	return 0
}
