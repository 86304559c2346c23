package replica

import (
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/table"
)

func TestHeartbeatsForTheFastPath(t *testing.T) {
	for _, c := range []struct {
		name                          string
		heartbeat, current, announced uint64
		state                         raft.RaftState
		want                          bool
	}{
		{"of the leader", 5, 5, 5, raft.Follower, true},
		{"of a former leader", 4, 5, 6, raft.Leader, true},
		{"of a new leader", 6, 5, 5, raft.Follower, false},
		{"to a candidate", 5, 5, 5, raft.Candidate, false},
		{"while a later term is stored", 5, 5, 6, raft.Follower, false},
		{"while its own term is stored", 6, 5, 6, raft.Follower, false},
	} {
		if got := changesNothing(c.heartbeat, c.current, c.announced, c.state); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestMessageAfterASnapshot(t *testing.T) {
	const index, term = 10, 3 // of the snapshot
	message := func(previous, previousTerm, commit uint64, entries ...*raft.Log) *raft.AppendEntriesRequest {
		return &raft.AppendEntriesRequest{
			PrevLogEntry: previous, PrevLogTerm: previousTerm, LeaderCommitIndex: commit, Entries: append([]*raft.Log{}, entries...),
		}
	}
	e9, e10, e11 := &raft.Log{Index: 9, Term: 2}, &raft.Log{Index: 10, Term: 3}, &raft.Log{Index: 11, Term: 4}
	for _, c := range []struct {
		name          string
		message, want *raft.AppendEntriesRequest // nil: unchanged
	}{
		{"continues it", message(10, 3, 10, e11), message(0, 0, 10, e11)},
		{"overlaps it", message(8, 2, 10, e9, e10, e11), message(0, 0, 10, e11)},
		{"commits more than it has", message(10, 3, 20), message(0, 0, 10)},
		{"has another term", message(10, 2, 10, e11), nil},
		{"ends before it", message(8, 2, 10, e9), nil},
		{"begins after it", message(11, 4, 11), nil},
	} {
		if c.want == nil {
			c.want = c.message
		}
		if got := afterSnapshot(c.message, index, term); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestPlanCompaction(t *testing.T) {
	spans := []span{{10, 0, 50}, {20, 0, 50}, {30, 0, 50}, {40, 0, 50}, {50, 0, 50}}
	for _, c := range []struct {
		name     string
		snapshot raft.SnapshotMeta
		applied  uint64
		want     compaction
	}{
		{"no snapshot yet", raft.SnapshotMeta{}, 50, compaction{snapshot: true}},
		{"little is applied", raft.SnapshotMeta{}, 15, compaction{}},
		{"a new snapshot", raft.SnapshotMeta{Index: 50}, 50, compaction{deleteUpTo: 30}},
		{"a snapshot within a span", raft.SnapshotMeta{Index: 45}, 50, compaction{deleteUpTo: 20}},
		{"too much on both sides", raft.SnapshotMeta{Index: 30}, 50, compaction{snapshot: true, deleteUpTo: 10}},
		{"a large state", raft.SnapshotMeta{Index: 30, Size: 150}, 50, compaction{}},
	} {
		if got := planCompaction(spans, c.snapshot, logPosition{applied: c.applied, needed: math.MaxUint64}, 100); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
	for name, c := range map[string]struct{ needed, limit, want uint64 }{
		"a follower that keeps up":   {50, 100, 30},
		"one that is catching up":    {15, 100, 10},
		"Raft reads its last entry":  {20, 100, 10},
		"one that will never finish": {0, 25, 30},
	} {
		got := planCompaction(spans, raft.SnapshotMeta{Index: 50}, logPosition{applied: 50, needed: c.needed}, c.limit)
		if got.deleteUpTo != c.want {
			t.Errorf("%s: entries are deleted up to %d, want %d", name, got.deleteUpTo, c.want)
		}
	}
}

func TestRoundTripForAnElection(t *testing.T) {
	const near, far, slow = time.Millisecond, 300 * time.Millisecond, 2500 * time.Millisecond
	type members = []table.MemberID
	// away returns round trips of six members. The named ones have the given round trip to all others.
	away := func(rtt time.Duration, distant ...table.MemberID) roundTrips {
		trips := roundTrips{}
		for a := table.MemberID(1); a <= 6; a++ {
			for b := a + 1; b <= 6; b++ {
				trips[[2]table.MemberID{a, b}] = near
				if slices.Contains(distant, a) || slices.Contains(distant, b) {
					trips[[2]table.MemberID{a, b}] = rtt
				}
			}
		}
		return trips
	}
	three, five := members{1, 2, 3}, members{1, 2, 3, 4, 5}
	for _, c := range []struct {
		name           string
		trips          roundTrips
		self           table.MemberID
		voters, living members
		want           time.Duration
	}{
		{"no reports", nil, 1, three, three, 0},
		{"no voters", away(slow, 6), 1, nil, nil, 0},
		{"the only voter", away(slow, 6), 1, members{1}, members{1}, continentRTT},
		{"a slow non-voter", away(slow, 6), 1, three, three, near},
		{"a far non-voter", away(far, 6), 1, three, three, near},
		{"the slow non-voter itself", away(slow, 6), 6, three, three, slow},
		{"a far voter", away(far, 3), 1, three, three, far},
		{"a far voter that is dead", away(far, 3), 1, three, members{1, 2}, near},
		{"a slow voter of three", away(slow, 3), 1, three, three, near},
		{"the slow voter itself", away(slow, 3), 3, three, three, slow},
		{"a slow voter of two", away(slow, 2), 1, members{1, 2}, members{1, 2}, slow},
		{"a slow voter that the quorum needs", away(slow, 3), 1, three, members{1, 3}, slow},
		{"two slow voters of five", away(slow, 4, 5), 1, five, five, near},
		{"one slow and one dead of five", away(slow, 5), 1, five, members{1, 2, 3, 5}, near},
		{"all are slow", away(slow, 1, 2, 3), 1, three, three, slow},
		{"no quorum is alive", away(far, 2, 3), 1, three, members{1}, far},
	} {
		if got := c.trips.forElection(c.self, c.voters, c.living); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

func TestSlowTimingHasACeilingAndEndsSoon(t *testing.T) {
	var p pacer
	now := time.Unix(1_700_000_000, 0)
	for i, c := range []struct{ pass, rtt, heartbeat time.Duration }{
		{0, time.Millisecond, time.Second},
		{time.Second, time.Minute, 10 * time.Second},
		{time.Second, time.Millisecond, 10 * time.Second},
		{29 * time.Second, time.Millisecond, 10 * time.Second},
		{time.Second, time.Millisecond, time.Second},
	} {
		now = now.Add(c.pass)
		if got := p.next(c.rtt, false, now); got.Heartbeat != c.heartbeat {
			t.Errorf("step %d: heartbeat %s, want %s", i, got.Heartbeat, c.heartbeat)
		}
	}
}

// A member allows for half of a round trip that is new. That timing looks like one for a distance, but must end as soon as a longer one.
func TestTimingForHalfOfASlowLinkEndsSoon(t *testing.T) {
	const ms = time.Millisecond
	var p pacer
	now := time.Unix(1_700_000_000, 0)
	for i, c := range []struct {
		pass, rtt    time.Duration
		overSlowLink bool
		heartbeat    time.Duration
	}{
		{0, ms, false, time.Second},
		{time.Second, 350 * ms, true, 4 * time.Second},
		{time.Second, ms, false, 4 * time.Second},
		{easeSlowAfter, ms, false, time.Second},
		{time.Second, 350 * ms, false, 4 * time.Second},
		{time.Second, ms, false, 4 * time.Second},
		{easeSlowAfter, ms, false, 4 * time.Second},
	} {
		now = now.Add(c.pass)
		if got := p.next(c.rtt, c.overSlowLink, now); got.Heartbeat != c.heartbeat {
			t.Errorf("step %d: heartbeat %s, want %s", i, got.Heartbeat, c.heartbeat)
		}
	}
}

func TestOutage(t *testing.T) {
	var o outage
	now := time.Unix(1_700_000_000, 0)
	for _, c := range []struct {
		name      string
		pass      time.Duration
		hasLeader bool
		commit    uint64
		long      bool
	}{
		{"a leader commits", 0, true, 5, false},
		{"it is missing", time.Hour, false, 5, false},
		{"an election may take a while", 6 * time.Second, false, 5, false},
		{"a winner commits nothing", time.Second, true, 5, false},
		{"it steps down", time.Second, false, 5, true},
		{"Raft restarts", time.Second, false, 0, true},
		{"a winner commits", time.Second, true, 6, false},
		{"it is missing, too", time.Second, false, 6, false},
	} {
		now = now.Add(c.pass)
		o.observe(c.hasLeader, c.commit, Timing{Election: time.Second}, now)
		if o.long != c.long {
			t.Errorf("%s: long is %v", c.name, o.long)
		}
	}
}

func TestVotersToAsk(t *testing.T) {
	voters := []raft.Server{{ID: "1"}, {ID: "2"}, {ID: "3"}, {ID: "4"}, {ID: "5"}}
	slow := map[raft.ServerID]bool{"2": true}
	for name, c := range map[string]struct {
		voters, want []raft.Server
		slow         map[raft.ServerID]bool
		within       time.Duration
	}{
		"a quorum exists without the slow voter": {voters, voters[2:], slow, askVotersWithin},
		"a quorum needs the slow voter":          {voters[:3], voters[1:3], slow, askSlowVotersWithin},
		"there is no quorum, and no slow voter":  {voters[:2], voters[1:2], nil, askVotersWithin},
	} {
		if got, within := votersToAsk(c.voters, "1", c.slow); !slices.Equal(got, c.want) || within != c.within {
			t.Errorf("%s: it asks %v within %v, want %v within %v", name, got, within, c.want, c.within)
		}
	}
}
