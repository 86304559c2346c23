package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
)

func TestHearing(t *testing.T) {
	settings := fsm.DefaultSettings()
	long := settings.MemberDownAfter
	type call struct {
		at       time.Duration // after the last moment with a leader
		answered bool
	}
	for _, c := range []struct {
		name         string
		logged, want fsm.Status
		calls        []call
	}{
		{"not called yet", fsm.StatusUp, fsm.StatusUp, nil},
		{"missed while there was a leader", fsm.StatusUp, fsm.StatusUp, []call{{-time.Hour, false}}},
		{"answered while there was a leader", fsm.StatusDown, fsm.StatusDown, []call{{-time.Hour, true}}},
		{"never answers", fsm.StatusUp, fsm.StatusDown, []call{{time.Second, false}}},
		{"answered recently", fsm.StatusUp, fsm.StatusSuspect, []call{{long - time.Second, true}, {long, false}}},
		{"answers again", fsm.StatusUp, fsm.StatusUp, []call{{time.Second, false}, {long, true}}},
		{"was started again", fsm.StatusDown, fsm.StatusUp, []call{{long, true}}},
		{"was never started", fsm.StatusJoining, fsm.StatusJoining, []call{{long, false}}},
	} {
		var h hearing
		led := time.Now()
		h.noteLeader(led)
		for _, call := range c.calls {
			h.noteCall(2, call.answered, led.Add(call.at))
		}
		if got := h.correct(2, standing{status: c.logged}, &settings, led.Add(long)); got.status != c.want {
			t.Errorf("%s: it is %v, want %v", c.name, got.status, c.want)
		}
	}
}

func TestNoLeaderText(t *testing.T) {
	for members, want := range map[string]string{
		"VVV":   "check that the voters reach each other",
		"VVv":   "check that the voters reach each other",
		"vvV":   "needs 2 voters, and this server hears only m3;",
		"VVvvv": "start or reconnect m3 or m4 or m5;",
		"vN":    "this server hears none;",
	} {
		state := clusterOf(members)
		if got := noLeaderText(state, state.StatusOf); !strings.Contains(got, want) {
			t.Errorf("%s: %q lacks %q", members, got, want)
		}
	}
}
