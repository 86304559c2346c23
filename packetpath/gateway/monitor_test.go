package gateway

import (
	"testing"
	"time"
)

func TestTransitions(t *testing.T) {
	now := time.Now()
	fresh, before := now.Add(-time.Second), now.Add(-time.Minute)
	for _, c := range []struct {
		name      string
		seen      probed
		state     State
		sign      time.Time
		want      State
		suspicion suspicion
	}{
		{"all is well", probed{hasPath: true}, Up, fresh, Up, notSuspected},
		{"a new one shows itself", probed{}, Unknown, fresh, Up, notSuspected},
		{"one probe is left", probed{hasPath: true, missed: missedProbes - 1}, Up, before, Up, notSuspected},
		{"it is silent", probed{hasPath: true, missed: missedProbes}, Back, before, Down, silent},
		{"the leader has no path", probed{missed: missedProbes}, Unknown, before, Down, unseen},
		{"it ignores calls", probed{calls: missedCalls + 1}, Up, before, Down, left},
		{"it shows itself again", probed{changed: before}, Down, fresh, Back, notSuspected},
		{"its last sign is from before", probed{changed: now}, Down, fresh, Down, notSuspected},
	} {
		c.seen.health.State = c.state
		m, moves := c.seen.transition(Key{}, c.sign, now, 1)
		if m.to.State != c.want || m.suspicion != c.suspicion || moves != (c.want != c.state) {
			t.Errorf("%s: got %+v, %t", c.name, m, moves)
		}
	}
}
