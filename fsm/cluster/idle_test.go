package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

func TestWhoGetsAPresenceReport(t *testing.T) {
	type members = []table.MemberID
	var rounds presenceRounds
	signs := presenceSigns{addresses: []string{"a"}, ring: members{4, 5, 1, 2}, now: time.Unix(1_700_000_000, 0)}
	for _, step := range []struct {
		name   string
		change func()
		some   members
		all    bool
	}{
		{"at the start", func() {}, nil, true},
		{"the answers were unusual", func() { signs.settled = true }, nil, true},
		{"the first turn", func() { rounds.calm = true }, members{5}, false},
		{"a second later", func() {}, nil, false},
		{"the log has grown", func() { signs.change++ }, members{4, 5}, false},
		{"the next turn", func() { signs.now = signs.now.Add(presenceTurnEvery) }, members{1}, false},
		{"a new address", func() { signs.addresses = []string{"b"} }, nil, true},
		{"calm again", func() {}, nil, false},
		{"a member joins", func() { signs.anyJoins = true }, nil, true},
		{"it has not started yet", func() {}, nil, true},
		{"a member is down", func() { signs.anyJoins, signs.anyIsDown = false, true }, nil, false},
		{"it gets a report at each turn", func() { signs.now = signs.now.Add(presenceTurnEvery) }, nil, true},
		{"and none between", func() {}, nil, false},
		{"no leader", func() { signs.settled = false }, nil, true},
	} {
		signs.now = signs.now.Add(presenceEvery)
		step.change()
		if some, all := rounds.next(signs); !slices.Equal(some, step.some) || all != step.all {
			t.Errorf("%s: %v and all = %v, want %v and %v", step.name, some, all, step.some, step.all)
		}
	}
}

func TestMemberThatNeverStartsCountsAsDown(t *testing.T) {
	joined := time.Unix(1_700_000_000, 0)
	state := &fsm.State{Members: []fsm.Member{{ID: 1, Status: fsm.StatusUp}, {ID: 2, Status: fsm.StatusJoining, Joined: joined.UnixMilli()}}}
	for _, c := range []struct {
		self          table.MemberID
		after         time.Duration
		joins, isDown bool
	}{{1, time.Second, true, false}, {1, startExpectedFor, false, true}, {2, time.Second, false, false}} {
		if joins, isDown := absentOthers(state, c.self, joined.Add(c.after)); joins != c.joins || isDown != c.isDown {
			t.Errorf("%+v: got %v, %v", c, joins, isDown)
		}
	}
}

func TestWhoConfirmsThatAMemberIsLost(t *testing.T) {
	for answer, want := range map[heardAnswer]bool{
		{}:                                     true,
		{Ever: true, Silence: time.Second}:     false,
		{Ever: true, Silence: 2 * time.Second}: true,
		{Ever: true, Silence: time.Minute, MayBeLoss: true}: false,
	} {
		if got := answer.confirms(3 * time.Second); got != want {
			t.Errorf("%+v: %v, want %v", answer, got, want)
		}
	}
}
