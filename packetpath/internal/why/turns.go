package why

import "time"

// The sender's turn lasts for leastTurn and two round trips to each device: at their first contact, both ask for the other's identity.
const (
	leastTurn = 800 * time.Millisecond
	// longestTurn bounds it for devices that are far from their members.
	longestTurn = 1600 * time.Millisecond
)

// Turns lets the sender send before the receiver does, as in a real connection. A frame of the receiver would teach the sender a new
// path, and so end the very outage that the check is to explain. The zero value is ready.
type Turns struct {
	// FoundDeadPath is true if frames have left the sender in its turn, and have reached neither the receiver nor its member.
	FoundDeadPath bool
	// Delay is how long the receiver has waited for a sender whose path works. The check then needs that much longer.
	Delay time.Duration

	hasBegun, hasEnded bool
	began              time.Duration
}

// ReceiverMayBegin reports whether the sender's turn is over. The first call begins it. now is the time since any fixed moment.
func (t *Turns) ReceiverMayBegin(o *Observation, now time.Duration) bool {
	if !t.hasBegun {
		t.hasBegun, t.began = true, now
	}
	waited := now - t.began
	switch {
	case t.hasEnded: // what follows has changed the paths
	case o.Receiver.Seen.Has(HearsPeer), o.Receiver.Relayed != 0:
		t.hasEnded, t.Delay = true, waited
	case waited >= min(leastTurn+2*(o.Sender.RoundTrip+o.Receiver.RoundTrip), longestTurn):
		t.hasEnded, t.FoundDeadPath = true, o.Sender.Seen.Has(SendsToPeer)
	}
	return t.hasEnded
}
