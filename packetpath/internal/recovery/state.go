// Package recovery decides how a device is brought back. It has no socket and no clock: package repair passes what it knows and the time
// in ms, and sends what it is told.
//
// No packet makes a client drop a path. But when a root reports another external address, the client tests all its paths, and uses only
// those that answer. That is a reset. It costs a packet or two that come late, because a root relays for one round trip. An offer is a reset
// on a path that the client may not know yet, and teaches it that path.
//
// Three questions decide:
//
//  1. Does any member hear the device? If its path is in doubt, its member tests that. If the path or the member has failed, a member
//     with a working path offers itself, or calls the device through another root.
//  2. May it relay through something that has failed? Each of the [Failures] has a number, and a device is reset once for each, however
//     late it comes.
//  3. Has it come back with other endpoints? Then those who may hold a dead path to it are reset.
//
// Each device has a small [Record], which says what it is owed. While packets are under way it also has a [State], and [Step] advances
// that. The [Queue] has the devices that wait for their turn, and the [Timer] those that wait for a time.
// docs/internals/reachability.md describes the whole.
package recovery

// State is all that is under way for one device. The zero value is a device that needs no help.
type State struct {
	tests  [2]test // by address family
	search search
	reset  reset
	notice notice
}

// Event is why [Step] is called.
type Event struct {
	Kind   Kind
	Reason Reason // of an offer, or for the peers of a device that has returned
	Family int    // of a path in doubt: 0 for IPv4, 1 for IPv6
	Plan   Plan   // for a stranded device
	IsLate bool   // another member should call it first
}

// Kind is the kind of an [Event].
type Kind uint8

// The kinds.
const (
	Due       Kind = iota // the time has come, or the device has answered
	Doubted               // a path may be broken
	Stranded              // the member of the device has failed or restarted
	CallTurn              // the pacer allows a further call, after [Orders.NeedsTurn]
	ResetTurn             // the pacer allows the reset that the device is owed
	Offered               // this member should offer itself
	Returned              // the device has come back with other endpoints
)

// Facts are what the member knows of the device at the moment of a step.
type Facts struct {
	Tested [2]TestedPath // by address family
	Where  Whereabouts   // of a stranded device
	Line   Line          // on which it would be reset
	Owed   Set           // as far as this member may reset it now
}

// Orders are what the member must do after a step.
type Orders struct {
	Tests     [2]TestOrder // by address family
	Search    SearchOrders
	Reset     ResetOrder
	NeedsTurn bool // the device must wait in the [Queue] for a [CallTurn]
	Announce  Set  // its peers are owed a reset for these reasons
	// NextMs is when the next step is due. It may come earlier. 0: the state has ended.
	NextMs int64
}

// lookAt notes a time at which something is due.
func (o *Orders) lookAt(ms int64) {
	if o.NextMs == 0 || ms < o.NextMs {
		o.NextMs = ms
	}
}

// Step advances the state of a device.
func Step(s *State, e Event, f *Facts, now int64) (o Orders) {
	switch e.Kind {
	case Doubted:
		s.tests[e.Family].begin(now)
	case Stranded:
		s.search.begin(e, now)
	case ResetTurn:
		s.reset.begin(f, now)
	case Offered:
		s.reset.offer(e.Reason, now)
	case Returned:
		s.notice.pending |= e.Reason.Set()
	case Due, CallTurn: // they begin nothing
	}

	for family := range s.tests {
		o.Tests[family] = s.tests[family].advance(&f.Tested[family], &o, now)
	}
	o.Search = s.search.advance(&f.Where, e.Kind == Stranded || e.Kind == CallTurn, &o, now)
	s.resetStranded(f, &o, now)
	o.Reset = s.reset.advance(f, &o, now)
	if o.Reset == Send && s.reset.serves.Has(FamilyBroken) { // it has answered, so it has not gone to sleep
		s.notice.pending |= PeerSilent.Set()
	}
	o.Announce = s.notice.advance(&o, now)
	return o
}

// resetStranded begins the resets of a search. A device that has arrived in another way than by the offer may still use its dead path.
func (s *State) resetStranded(f *Facts, o *Orders, now int64) {
	why := MemberLost
	if f.Where.IsLogged {
		why = Failover
	}
	switch {
	case o.Search&Offer != 0 && !s.IsOffering():
		s.reset.offer(why, now)
	case o.Search&Arrived == 0 || s.search.plan == AfterRestart: // it has not arrived, or has no dead path
	case s.IsOffering() && f.Line.ProvedMs >= s.search.sinceMs: // the offer was its reset
	default:
		s.reset.phase = idle
		o.Search |= OweReset
	}
}

// IsTesting reports whether a path of a family gets ECHOs.
func (s *State) IsTesting(family int) bool { return s.tests[family].sinceMs != 0 }

// Echoes returns how many the last test of a family has sent.
func (s *State) Echoes(family int) int { return s.tests[family].echoes }

// IsSearched reports whether the device is stranded, or has just arrived.
func (s *State) IsSearched() bool { return s.search.phase != served }

// IsStranded reports whether the device has yet to arrive.
func (s *State) IsStranded() bool { return s.search.phase == stranded }

// HasArrived reports whether the device has come, and its search has yet to end.
func (s *State) HasArrived() bool { return s.IsSearched() && !s.IsStranded() }

// StrandedMs returns when its search has begun.
func (s *State) StrandedMs() int64 { return s.search.sinceMs }

// IsOffering reports whether an offer is under way.
func (s *State) IsOffering() bool { return s.reset.isOffer && s.reset.phase != idle }

// IsResetting reports whether any reset is under way.
func (s *State) IsResetting() bool { return s.reset.phase != idle }

// MayAskForHello reports whether a step needs [Line.LacksRoundTrip].
func (s *State) MayAskForHello() bool { return s.reset.helloDueMs != 0 }

// Reset returns the reason of the last reset, and all that it serves.
func (s *State) Reset() (why Reason, serves Set) { return s.reset.reason, s.reset.serves }
