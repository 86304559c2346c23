package session

import (
	"sync/atomic"
	"unsafe"

	"github.com/rootd/rootd/fsm/table/prefetch"
)

// Table has the sessions of a member, and their limits.
type Table struct {
	AddressTable[Session]
	Max int64

	// ForOthers is about how many sessions exist only because of other members. They have a limit of their own, of the same size. So
	// neither do they keep a device out, nor do the devices of a member that is nearly full keep it from being a standby.
	ForOthers atomic.Int64
}

// NewTable returns an empty table.
func NewTable(maxSessions int) *Table {
	t := &Table{Max: int64(maxSessions)}
	t.Prepare()
	return t
}

// Insert adds s, or returns the present session of the address. It returns nil if the table is full.
func (t *Table) Insert(s *Session) *Session { return t.InsertUpTo(s, t.Limit()) }

// Limit returns the number of sessions from which [Table.Insert] fails.
func (t *Table) Limit() int64 { return t.Max + min(t.Max, t.ForOthers.Load()) }

// HasRoomForOthers reports whether one more session may exist only because of another member.
func (t *Table) HasRoomForOthers() bool { return t.ForOthers.Load() < t.Max }

// InsertForOther adds the session of a peer of another member, or returns the present session of the address. It returns nil if the
// table has reached a number of sessions.
func (t *Table) InsertForOther(s *Session, limit int64) *Session {
	present := t.InsertUpTo(s, limit)
	if present == s {
		t.ForOthers.Add(1)
	}
	return present
}

// InsertUpTo is [Table.Insert] with another limit.
func (t *Table) InsertUpTo(s *Session, limit int64) *Session {
	return t.Add(s.ID.Address, s, limit)
}

// Replace inserts s in place of the present session of its address. It returns false if the table is full.
func (t *Table) Replace(s *Session) bool {
	if old := t.Get(s.ID.Address); old != nil {
		t.Remove(old)
	}
	return t.Insert(s) == s
}

// Remove removes s if it is still the session of its address, and reports whether it was.
func (t *Table) Remove(s *Session) bool { return t.Drop(s.ID.Address, s) }

// Each calls f for the sessions of one shard. It may miss sessions that are inserted at the same time.
func (t *Table) Each(shard int, f func(*Session)) {
	var lines prefetch.Lines
	var space [VisitBatch]*Session
	var batch []*Session
	for slots := *t.Shards[shard].Slots.Load(); len(slots) > 0; {
		batch, slots = NextBatch(space[:0], slots)
		prefetchVisits(batch, &lines)
		for _, s := range batch {
			f(s)
		}
	}
}

// PrefetchBestPaths loads the path that relays use, where that is not a part of the session. A session may be nil.
func PrefetchBestPaths(sessions []*Session, lines *prefetch.Lines) {
	for _, s := range sessions {
		if s == nil {
			continue
		}
		if p := s.Best.Load(); p != nil && p != &s.First {
			lines.Add(unsafe.Pointer(p))
			lines.Add(unsafe.Pointer(&p.Heard))
			lines.Add(unsafe.Pointer(&p.Confirmed))
		}
	}
	lines.Fetch()
}

// prefetchVisits loads what the maintenance loop needs to visit up to [VisitBatch] sessions.
func prefetchVisits(sessions []*Session, lines *prefetch.Lines) {
	for _, s := range sessions {
		if s == nil { // without this test, the compiler would add one that reads the session
			continue
		}
		lines.Add(unsafe.Pointer(s))
		lines.Add(unsafe.Pointer(&s.First.Heard))
		lines.Add(unsafe.Pointer(&s.First.Confirmed))
		lines.Add(unsafe.Pointer(&s.Marks))
		lines.Add(unsafe.Pointer(&s.Standby))
		lines.Add(unsafe.Pointer(&s.Checked))
		lines.Add(unsafe.Pointer(&s.paths))
		lines.Add(unsafe.Pointer(&s.few))
	}
	lines.Fetch()
	PrefetchBestPaths(sessions, lines)
}

// PrefetchKeepalives loads what the check of a regular keepalive needs. A session may be nil.
func PrefetchKeepalives(sessions []*Session, lines *prefetch.Lines) {
	for _, s := range sessions {
		if s != nil {
			lines.Add(unsafe.Pointer(s))
			lines.Add(unsafe.Pointer(&s.Recovery))
			lines.Add(unsafe.Pointer(&s.Leaving))
			lines.Add(unsafe.Pointer(&s.Partners))
		}
	}
	lines.Fetch()
	PrefetchBestPaths(sessions, lines)
}
