package controller

import (
	"maps"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
)

func TestWhichRequestsShowALostConfiguration(t *testing.T) {
	for name, c := range map[string]struct {
		requests                int
		everyMS, newer, laterMS int64 // newer is added to the held configuration with each request
		want                    bool
	}{
		"no answer arrives":     {7, 5000, 0, 0, true},
		"in low-bandwidth mode": {7, 25_000, 0, 0, true},
		"some answers are lost": {5, 5000, 0, 0, false},
		"answers arrive":        {20, 5000, 1, 0, false},
		"a burst of copies":     {20, 10, 0, 0, false},
		"it starts each minute": {20, 60_000, 0, 0, false},
		"it has stopped asking": {20, 5000, 0, 60_000, false},
	} {
		var r repeatedRequests
		now := int64(someTimeMS)
		for i := range int64(c.requests) {
			now += c.everyMS
			r.note(i*c.newer, now)
		}
		if got := r.areUnanswered(now + c.laterMS); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestOnlyMembersOfLevel7ReportUnconfiguredDevices(t *testing.T) {
	const system = "0123456789abcdef0123456789abcdef"
	for level, want := range map[uint16]bool{6: false, 7: true} {
		format := seenFormatAt(level)
		b := format.append(nil, 1, netadmin.Observation{System: system, Unconfigured: true})
		got := maps.Collect(format.decode(format.append(b, 2, netadmin.Observation{})))
		if len(got) != 2 || got[1].Unconfigured != want || got[1].System != system || got[2].Unconfigured {
			t.Errorf("level %d: %+v", level, got)
		}
	}
}

func TestStrangerInPublicNetworkIsNoProblem(t *testing.T) {
	for name, c := range map[string]struct{ public, edited, want bool }{
		"a private network":     {false, false, true},
		"a stranger":            {true, false, false},
		"an operator named one": {true, true, true},
	} {
		controller, seen := withLog(t), &device{}
		now := controller.steady()
		seen.repeated.first, seen.repeated.last, seen.repeated.lost = now-lostFor, now, lostAnswers
		controller.noteHeld(&network.Entry{Network: &network.Network{Public: c.public}}, &network.Device{Edited: c.edited}, seen, 0)
		if got := len(controller.unconfiguredDevices()) > 0; got != c.want {
			t.Errorf("%s: reported: %t", name, got)
		}
	}
}
