package limiter

import "slices"

// ReplayWindow remembers the last 64 packet IDs of one peer. It is not safe for concurrent use. The zero value is empty, and grows to at
// most 256 bytes.
type ReplayWindow struct {
	marks []uint32 // 32 bits of each ID's hash, oldest first: one packet in 67 million is mistaken for a replay
}

const replayMarks = 64

// Seen reports whether id is among the last 64 IDs, and adds it if not.
func (r *ReplayWindow) Seen(id uint64) bool {
	mark := uint32(id * 0x9e3779b97f4a7c15 >> 32)
	if slices.Contains(r.marks, mark) {
		return true
	}
	if len(r.marks) < replayMarks {
		r.marks = append(r.marks, mark)
		return false
	}
	copy(r.marks, r.marks[1:]) // a session has no room for the index of a ring buffer
	r.marks[replayMarks-1] = mark
	return false
}
