package upstream

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

type ids = []table.MemberID

func TestNextMember(t *testing.T) {
	for _, c := range []struct {
		name      string
		available ids
		of, want  table.MemberID
	}{
		{"the next one", ids{1, 3, 5}, 3, 5},
		{"the last is followed by the first", ids{1, 3, 5}, 5, 1},
		{"a member that is not available", ids{1, 3, 5}, 4, 1},
		{"the only one", ids{3}, 3, 3},
		{"none is available", nil, 3, 3},
	} {
		if got := (&members{available: c.available}).after(c.of); got != c.want {
			t.Errorf("%s: member %d, want %d", c.name, got, c.want)
		}
	}
}

func TestSuccessor(t *testing.T) {
	for _, c := range []struct {
		name          string
		available     ids
		standby, want table.MemberID
	}{
		{"the standby", ids{1, 2, 3}, 2, 2},
		{"the standby is gone", ids{3}, 2, 3},
		{"no standby", ids{3}, 0, 3},
		{"none is available", nil, 2, 0},
	} {
		if got := (&members{available: c.available}).successor(0x1122334455, c.standby); got != c.want {
			t.Errorf("%s: member %d, want %d", c.name, got, c.want)
		}
	}
}

// Without a standby, the devices of a failed member are spread evenly. If another member fails, only its devices get a new successor.
func TestSuccessorsAreSpreadAndStable(t *testing.T) {
	const devices = 3000
	all, fewer := &members{available: ids{1, 2, 3}}, &members{available: ids{1, 3}}
	share := map[table.MemberID]int{}
	for i := range vl1.Address(devices) {
		device := i * 0x9e3779b97f & (1<<40 - 1)
		first := all.successor(device, 0)
		share[first]++
		if second := fewer.successor(device, 0); first != 2 && second != first {
			t.Fatalf("device %v goes to member %d, and without member 2 to member %d", device, first, second)
		}
	}
	for _, id := range all.available {
		if share[id] < devices/4 {
			t.Errorf("member %d gets %d of %d devices", id, share[id], devices)
		}
	}
}

func TestWorthAMove(t *testing.T) {
	on := fsm.Steering{Mode: fsm.SteeringOn, Margin: 10 * time.Millisecond, MarginPercent: 20}
	off := on
	off.Mode = fsm.SteeringOff
	for _, c := range []struct {
		name        string
		steering    fsm.Steering
		here, there int64
		want        bool
	}{
		{"more than the margin", on, 30, 19, true},
		{"exactly the margin", on, 30, 20, false},
		{"more than the share of a long round trip", on, 200, 159, true},
		{"exactly that share", on, 200, 160, false},
		{"farther", on, 30, 90, false},
		{"steering is off", off, 200, 10, false},
	} {
		if got := isWorthAMove(&c.steering, c.here, c.there); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}

func TestOneLateAnswerDoesNotCount(t *testing.T) {
	for _, c := range []struct {
		name                string
		earlier, last, want int64
	}{
		{"the first sample", 0, 80, 80},
		{"the last answer was late", 10, 80, 10},
		{"the one before was late", 80, 10, 10},
		{"the path has become slower", 80, 90, 80},
	} {
		if got := (&path{earlierRTT: c.earlier, rtt: c.last}).shorterRTT(); got != c.want {
			t.Errorf("%s: %d ms, want %d", c.name, got, c.want)
		}
	}
}
