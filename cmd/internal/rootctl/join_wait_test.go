package rootctl

import (
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

func TestWhenAJoinerIsReady(t *testing.T) {
	for _, c := range []struct {
		name        string
		voters      int
		lag         uint64
		caughtUpFor time.Duration
		want        string
		isReady     bool
	}{
		{"it is behind", 3, caughtUp + 1, time.Hour, "catching up", false},
		{"the third server must vote", 2, 0, time.Hour, awaitsVote, false},
		{"the fourth may get a vote", 3, 0, voteWithin - time.Second, awaitsVote, false},
		{"the leader withholds that vote", 3, 0, voteWithin, "standing by", true},
		{"all votes are given", 5, 0, 0, "standing by", true},
	} {
		const joiner = 9
		m := &admin.Members{Leader: "fra1", MaxVoters: 5}
		m.Members = append(m.Members, admin.Member{ID: joiner, Status: admin.StatusUp, AppliedIndex: 1, Lag: c.lag})
		for range c.voters {
			m.Members = append(m.Members, admin.Member{Role: admin.RoleVoter})
		}
		if got, isReady := stateOfJoiner(m, joiner, c.caughtUpFor); !strings.HasPrefix(got, c.want) || isReady != c.isReady {
			t.Errorf("%s: %q, ready: %t; want %q, %t", c.name, got, isReady, c.want, c.isReady)
		}
	}
}
