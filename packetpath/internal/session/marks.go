package session

import "sync/atomic"

// marks are the flags of a session that few packets read. They share a word, because there may be millions of sessions.
type marks struct{ bits atomic.Uint32 }

// Mark is a flag of a session.
type Mark uint16

// The marks.
const (
	MarkAssumed    Mark = 1 << iota // the identity was taken over from another root, and is not validated yet: see packetpath.Root.Reconnect
	MarkHurried                     // its NAT had closed between two keep-alives, when it was last invited
	MarkSlowed                      // it was told a long round trip, while this member was withdrawn
	MarkCorrected                   // it has been told the true one since
	markMeasured4                   // the handoff manager is measuring it in IPv4
	markMeasured6                   // the same in IPv6
	MarkProbed                      // this member probes it for another one
	MarkUnrecorded                  // the log did not have it at the last check
	MarkSentTwice                   // the redirect of its last handoff was repeated
	MarkWaits                       // the handoff manager polls it
	MarkIsProbe                     // it is not a client, but only tests the root
	markDoubted4                    // a test of its IPv4 path is queued or runs
	markDoubted6                    // the same in IPv6
	markCalled4                     // it has answered nothing over IPv4 since a roll call
	markCalled6                     // the same in IPv6
)

// MarkMeasured returns the mark of a peer that is being measured in an address family.
func MarkMeasured(v6 bool) Mark { return [2]Mark{markMeasured4, markMeasured6}[Index(v6)] }

// MarkDoubted returns the mark of a peer whose path in an address family is in doubt.
func MarkDoubted(v6 bool) Mark { return [2]Mark{markDoubted4, markDoubted6}[Index(v6)] }

// MarkCalled returns the mark of a peer that owes a roll call its answer in an address family.
func MarkCalled(v6 bool) Mark { return [2]Mark{markCalled4, markCalled6}[Index(v6)] }

// Has reports whether a mark is set.
func (m *marks) Has(which Mark) bool { return m.bits.Load()&uint32(which) != 0 }

// SetNew sets a mark, and reports whether it was not set before.
func (m *marks) SetNew(which Mark) bool {
	return !m.Has(which) && m.bits.Or(uint32(which))&uint32(which) == 0
}

// Set sets or clears a mark.
func (m *marks) Set(which Mark, on bool) {
	switch {
	case m.Has(which) == on: // a store would only make other cores load the line again
	case on:
		m.bits.Or(uint32(which))
	default:
		m.bits.And(^uint32(which))
	}
}
