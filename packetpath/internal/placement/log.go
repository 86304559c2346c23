package placement

import (
	"context"
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// recordsPerScan is the number of records between two checks of the context.
const recordsPerScan = 20_000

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

// Drains reports whether a member drains.
func Drains(state *fsm.State, id table.MemberID) bool {
	m, ok := state.Member(id)
	return ok && m.Draining()
}

// EpochOf returns the epoch of the member to which a family of a peer is attached.
func EpochOf(r *table.Record, v6 bool) uint16 {
	if v6 {
		return r.V6Epoch
	}
	return r.V4Epoch
}

// EndpointOf returns the endpoint of a peer in a family.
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

// IncarnationID names the present epoch of a member. It returns 0 for an unknown member.
func IncarnationID(state *fsm.State, id table.MemberID) uint32 {
	if m, ok := state.Member(id); ok {
		return uint32(id)<<16 | uint32(m.Epoch)
	}
	return 0
}

// MemberOfIncarnation returns the member of an [IncarnationID].
func MemberOfIncarnation(id uint32) table.MemberID { return table.MemberID(id >> 16) }

// OthersUp returns the number of other members that are up.
func OthersUp(state *fsm.State, self table.MemberID) (n int) {
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != self && m.Status == fsm.StatusUp {
			n++
		}
	}
	return n
}
