package recovery

import (
	"slices"
	"testing"
)

func TestHistoryKeepsTheLatestEvents(t *testing.T) {
	var h History
	const events = historySize + 2
	for ms := range int64(events) {
		h.Add(Entry{Device: 7, Ms: ms, Reason: Roamed, WasSent: ms > 0})
	}
	h.Add(Entry{Device: 8, Ms: events})
	var times []int64
	for _, e := range h.Last(7, 4) {
		times = append(times, events-e.Ms)
	}
	if want := []int64{1, 2, 3, 4}; !slices.Equal(times, want) {
		t.Errorf("the last events are %v ms old, want %v", times, want)
	}
	if kept, counted := len(h.Last(7, events)), h.Counts()["roamed"]; kept != historySize-1 || counted != events-1 {
		t.Errorf("%d events are kept and %d counted, want %d and %d", kept, counted, historySize-1, events-1)
	}
}
