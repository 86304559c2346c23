package steering

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
)

func TestVerdicts(t *testing.T) {
	const open, closed, noProbe = fsm.EndpointOpen, fsm.EndpointClosed, fsm.EndpointNoProbe
	type check struct {
		second                            int
		reached, failed, answered, silent int
		want                              fsm.Verdict
	}
	for name, checks := range map[string][]check{
		"one witness is enough":        {{0, 1, 3, 0, 1, open}},
		"no witness":                   {{0, 0, 0, 0, 1, open}},
		"nothing answers":              {{0, 0, 1, 0, 1, closed}},
		"without clients, twice":       {{0, 0, 2, 0, 0, open}, {2, 0, 2, 0, 0, closed}},
		"without clients, not in turn": {{0, 0, 2, 0, 0, open}, {2, 2, 0, 0, 0, open}, {4, 0, 2, 0, 0, open}},
		"without clients, five fail":   {{0, 0, 5, 0, 0, open}, {2, 0, 1, 0, 0, closed}},
		"without clients, one witness": {{0, 0, 1, 0, 0, open}, {2, 0, 1, 0, 0, open}, {4, 0, 1, 0, 0, open}, {6, 0, 1, 0, 0, closed}},
		"without clients, loss":        {{0, 0, 1, 0, 0, open}, {2, 0, 2, 0, 0, open}, {4, 1, 0, 0, 0, open}, {6, 0, 1, 0, 0, open}},
		"clients outweigh probes":      {{0, 0, 2, 2, 2, noProbe}, {2, 0, 2, 0, 0, noProbe}, {4, 0, 2, 0, 0, noProbe}, {6, 0, 2, 0, 3, closed}},
		"clients inside the firewall":  {{0, 0, 2, 1, 9, closed}, {2, 0, 2, 1, 0, closed}, {60, 0, 2, 1, 0, closed}},
		"clients arrive":               {{0, 0, 2, 0, 1, closed}, {2, 0, 2, 1, 0, closed}, {12, 0, 2, 1, 0, noProbe}},
		"flapping":                     {{0, 0, 2, 0, 1, closed}, {2, 2, 0, 0, 0, closed}, {8, 0, 2, 0, 0, closed}, {12, 2, 0, 0, 0, closed}},
		"a relapse doubles the wait": {
			{0, 0, 2, 0, 1, closed},
			{2, 2, 0, 0, 0, closed},
			{12, 2, 0, 0, 0, open},
			{20, 0, 2, 0, 1, closed},
			{22, 2, 0, 0, 0, closed},
			{32, 2, 0, 0, 0, closed},
			{42, 2, 0, 0, 0, open},
		},
	} {
		var f finding
		for _, c := range checks {
			var e evidence
			e.Reached, e.Failed, e.Answered, e.Silent = c.reached, c.failed, c.answered, make([]vl1.Address, c.silent)
			f.judge(&e, time.Unix(int64(c.second), 0))
			if f.verdict != c.want {
				t.Errorf("%s: at %d s the verdict is %q, want %q", name, c.second, f.verdict, c.want)
			}
		}
	}
}

// No client in the log shows that, and no new verdict. But the other members must reset their devices that have come here.
func TestEndpointClosesAgainWhileItWaits(t *testing.T) {
	var f finding
	for i, c := range []struct{ answers, want bool }{{false, false}, {false, false}, {true, false}, {false, true}, {false, false}} {
		var e evidence
		if c.answers {
			e.Reached = 2
		} else {
			e.Failed = 2
		}
		f.judge(&e, time.Unix(int64(2*i), 0))
		if f.hasClosedAgain != c.want {
			t.Errorf("check %d: closed again is %t, want %t", i+1, f.hasClosedAgain, c.want)
		}
	}
}

func TestLastEndpointOpensAtOnce(t *testing.T) {
	for _, c := range []struct {
		noneIsOpen bool
		pause      time.Duration
		want       fsm.Verdict
	}{
		{false, 10 * time.Second, fsm.EndpointNoClient},
		{true, 2 * time.Second, fsm.EndpointOpen},
	} {
		var f finding
		f.close(fsm.EndpointNoClient, 0, time.Unix(0, 0))
		now := time.Unix(100, 0)
		if got := f.pause(now, c.noneIsOpen); got != c.pause {
			t.Errorf("none is open: %t; the next check is after %v, want %v", c.noneIsOpen, got, c.pause)
		}
		e := evidence{noneIsOpen: c.noneIsOpen}
		e.Reached, e.Answered = 1, 5
		f.judge(&e, now)
		if f.verdict != c.want {
			t.Errorf("none is open: %t; after clients have answered, the verdict is %q, want %q", c.noneIsOpen, f.verdict, c.want)
		}
	}
}

func TestTrafficStops(t *testing.T) {
	for _, c := range []struct {
		packets []uint64
		stops   int
	}{
		{[]uint64{5, 5, 5, 0, 0}, 1},
		{[]uint64{5, 5, 5, 1, 0}, 1},
		{[]uint64{9, 0, 9, 9, 0}, 0},
		{[]uint64{1, 1, 1, 1, 0}, 0},
	} {
		var tr traffic
		total, stops := uint64(0), 0
		for _, n := range c.packets {
			total += n
			if tr.stopped(total) {
				stops++
			}
		}
		if stops != c.stops {
			t.Errorf("%v stops %d times, want %d", c.packets, stops, c.stops)
		}
	}
}

func TestSilentClientsMayBeLoss(t *testing.T) {
	for _, c := range []struct {
		name                                      string
		others, reached, failed, answered, silent int
		want                                      bool
	}{
		{"all is well", 5, 5, 0, 3, 1, false},
		{"members reach it, and one client is silent", 5, 5, 0, 0, 1, false},
		{"members reach it, and all clients are silent", 5, 5, 0, 0, 2, true},
		{"only one member has answered", 5, 0, 1, 1, 2, true},
		{"the only other member has answered", 1, 0, 1, 0, 2, false},
		{"two members confirm it", 5, 0, 2, 0, 2, false},
		{"no member has answered", 5, 0, 0, 0, 2, true},
		{"there is no other member", 0, 0, 0, 0, 2, false},
	} {
		var e evidence
		e.Reached, e.Failed = c.reached, c.failed
		e.Answered, e.Silent, e.SilentAddresses = c.answered, make([]vl1.Address, c.silent), c.silent
		if got := e.mayBeLoss(c.others); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
