package swarm

import "testing"

func TestWhichFrameIsACopy(t *testing.T) {
	var a arrivals
	for _, c := range []struct {
		number uint32
		isCopy bool
	}{{0, false}, {0, true}, {2, false}, {1, false}, {2, true}, {18, false}, {1, true}, {18, true}} {
		if got := a.isCopy(c.number); got != c.isCopy {
			t.Errorf("frame %d is a copy: %t, want %t", c.number, got, c.isCopy)
		}
	}
}
