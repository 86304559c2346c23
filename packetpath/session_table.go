package packetpath

import (
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table/prefetch"
)

// sessionTable has the sessions of a member, and their limits.
type sessionTable struct {
	addressTable[session]
	max int64

	// forOthers is about how many sessions exist only because of other members. They have a limit of their own, of the same size. So
	// neither do they keep a device out, nor do the devices of a member that is nearly full keep it from being a standby.
	forOthers atomic.Int64
}

func newSessionTable(maxSessions int) *sessionTable {
	t := &sessionTable{max: int64(maxSessions)}
	t.prepare()
	return t
}

// insert adds s, or returns the present session of the address. It returns nil if the table is full.
func (t *sessionTable) insert(s *session) *session { return t.insertUpTo(s, t.limit()) }

func (t *sessionTable) limit() int64 { return t.max + min(t.max, t.forOthers.Load()) }

func (t *sessionTable) hasRoomForOthers() bool { return t.forOthers.Load() < t.max }

// insertForOther adds the session of a peer of another member, or returns the present session of the address. It returns nil if the
// table has reached a number of sessions.
func (t *sessionTable) insertForOther(s *session, limit int64) *session {
	present := t.insertUpTo(s, limit)
	if present == s {
		t.forOthers.Add(1)
	}
	return present
}

// insertUpTo is insert with another limit.
func (t *sessionTable) insertUpTo(s *session, limit int64) *session {
	return t.add(s.id.Address, s, limit)
}

// replace inserts s in place of the present session of its address. It returns false if the table is full.
func (t *sessionTable) replace(s *session) bool {
	if old := t.get(s.id.Address); old != nil {
		t.remove(old)
	}
	return t.insert(s) == s
}

// remove removes s if it is still the session of its address, and reports whether it was.
func (t *sessionTable) remove(s *session) bool { return t.drop(s.id.Address, s) }

// each calls f for the sessions of one shard. It may miss sessions that are inserted at the same time.
func (t *sessionTable) each(shard int, f func(*session)) {
	var lines prefetch.Lines
	var space [batchSize]*session
	var batch []*session
	for slots := *t.shards[shard].slots.Load(); len(slots) > 0; {
		batch, slots = nextBatch(space[:0], slots)
		prefetchVisits(batch, &lines)
		for _, s := range batch {
			f(s)
		}
	}
}
