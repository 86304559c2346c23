package controller

import (
	"testing"

	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
)

// TestSpread: all devices of a large network are notified, in turns. After another change, each is notified again, but not more often than
// needed.
func TestSpread(t *testing.T) {
	const devices = 1000
	set, id, _ := lan(t, logtest.Identity(t), devices)
	s := newSpreader()
	s.add(id, 1, nil)
	told := map[vl1.Address]int{}
	tell := func(turns int) {
		for ; turns != 0 && !s.idle(); turns-- {
			list := s.take(set)
			if len(list) > turn {
				t.Fatalf("%d devices in one turn", len(list))
			}
			for _, p := range list {
				told[p.device]++
			}
		}
	}
	tell(5)
	first := len(told)
	s.add(id, 2, nil)
	tell(-1)
	for a := range vl1.Address(devices) {
		want := 1
		if int(a) < first {
			want = 2
		}
		if got := told[a+1]; got != want {
			t.Fatalf("device %d was told %d times, want %d", a+1, got, want)
		}
	}
	if first != 5*turn {
		t.Errorf("%d devices after five turns", first)
	}
	s.add(id, 3, set) // it is deleted
	if list := s.take(nil); len(list) != turn || list[0].refuse != vl1.ErrorNotFound {
		t.Errorf("a deleted network: %+v", list[:min(1, len(list))])
	}
}
