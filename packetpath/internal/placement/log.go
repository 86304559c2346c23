package placement

import (
	"context"
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	recordsPerScan = 20_000 // records between two checks of the context
)

// ScanPeers calls f for all peers in the log, or until ctx ends.
func ScanPeers(ctx context.Context, state *fsm.State, f func(*table.Record)) {
	for cursor, done := uint64(0), false; !done && ctx.Err() == nil; {
		cursor, done = state.Table().Scan(cursor, recordsPerScan, f)
	}
}

// AttachedAnywhere returns the member that has a peer in either family, 0: none.
func AttachedAnywhere(state *fsm.State, r *table.Record) (table.MemberID, bool) {
	for _, v6 := range [2]bool{false, true} {
		if at, ok := state.Attached(r, v6); ok {
			return at, true
		}
	}
	return 0, false
}

func Drains(state *fsm.State, id table.MemberID) bool {
	m, ok := state.Member(id)
	return ok && m.Draining()
}

func EpochOf(r *table.Record, v6 bool) uint16 {
	if v6 {
		return r.V6Epoch
	}
	return r.V4Epoch
}

func EndpointOf(r *table.Record, v6 bool) netip.AddrPort {
	if v6 {
		return r.V6
	}
	return r.V4
}

// RateIfSet returns the value of a setting that limits a job, or 0 if no operator has set it.
func RateIfSet(state *fsm.State, key string, rate int) int {
	if state.Settings.ExplicitValue(key) == "" {
		return 0
	}
	return rate
}

// Mix is the finalizer of splitmix64. It has no seed, because all members must compute the same value.
func Mix(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}

const (
	// WitnessLevel is the feature level from which all members answer such questions, and those of the link about a third member.
	WitnessLevel = 6
	MaxDoubted   = 2 * vl1.MaxEndpoints // addresses in one message
)

// Share is this member's part of a job that the members divide among them.
type Share struct{ rank, Members int }

// Has reports whether the n-th piece is this member's.
func (s Share) Has(n int) bool { return n%s.Members == s.rank }

// ShareOf returns the share of a member. It is the whole job while the log does not have the member up, or others may not do their part.
func ShareOf(state *fsm.State, self table.MemberID) Share {
	s := Share{rank: -1}
	for i := range state.Members {
		m := &state.Members[i]
		if m.Status != fsm.StatusUp {
			continue
		}
		if m.ID == self {
			s.rank = s.Members
		}
		s.Members++
	}
	if s.rank < 0 || state.Feature() < WitnessLevel {
		return Share{0, 1}
	}
	return s
}

// IncarnationID names the present epoch of a member. It returns 0 for an unknown member.
func IncarnationID(state *fsm.State, id table.MemberID) uint32 {
	if m, ok := state.Member(id); ok {
		return uint32(id)<<16 | uint32(m.Epoch)
	}
	return 0
}

func MemberOfIncarnation(id uint32) table.MemberID { return table.MemberID(id >> 16) }

func OthersUp(state *fsm.State, self table.MemberID) (n int) {
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != self && m.Status == fsm.StatusUp {
			n++
		}
	}
	return n
}
