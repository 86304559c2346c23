package cluster

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/table"
)

// TestClockVerdict: only a majority moves the date, and no further than all of that majority agree.
func TestClockVerdict(t *testing.T) {
	const hour, unset = time.Hour, -50 * 365 * 24 * time.Hour
	for _, c := range []struct {
		name           string
		ahead          []time.Duration
		silent, voters int
		want           time.Duration
		decided        bool
	}{
		{"alone", []time.Duration{-8 * hour}, 0, 1, -8 * hour, true},
		{"alone and never set", []time.Duration{unset}, 0, 1, 0, false},
		{"small differences", []time.Duration{time.Second, time.Second, time.Second}, 0, 3, 0, true},
		{"one of three", []time.Duration{8 * hour, 0, 0}, 0, 3, 0, true},
		{"one of two", []time.Duration{8 * hour, 0}, 0, 1, 0, true},
		{"two of three", []time.Duration{8 * hour, 0, 2 * hour}, 0, 3, 2 * hour, true},
		{"two of three behind", []time.Duration{-8 * hour, 0, -2 * hour}, 0, 3, -2 * hour, true},
		{"two in opposite directions", []time.Duration{8 * hour, 0, -8 * hour}, 0, 3, 0, true},
		{"the others are silent", []time.Duration{8 * hour}, 2, 3, 0, false},
		{"the others have stopped", []time.Duration{8 * hour}, 0, 3, 0, false},
		{"two of five, two silent", []time.Duration{8 * hour, 8 * hour, 0}, 2, 5, 0, true},
		{"after an outage, two never set", []time.Duration{unset, unset, 3 * hour}, 0, 3, 3 * hour, true},
	} {
		p := clockPoll{date: table.Epoch.AddDate(7, 0, 0), ahead: clockErrors{}, silent: c.silent, voters: c.voters}
		for i, ahead := range c.ahead {
			p.ahead[table.MemberID(i+1)] = ahead
		}
		if by, decided := p.verdict(); by != c.want || decided != c.decided {
			t.Errorf("%s: verdict() = %v, %v, want %v, %v", c.name, by, decided, c.want, c.decided)
		}
	}
}
