package link

import "testing"

func TestAttention(t *testing.T) {
	for _, c := range []struct {
		name  string
		signs signs
		want  attention
	}{
		{"without a hub", signs{settled: true}, probing},
		{"two other members", signs{hubHeard: true, settled: true, overdue: true}, resting},
		{"they relay", signs{hubHeard: true, settled: true, watched: true}, probing},
		{"it is their turn", signs{hubHeard: true, settled: true, inTurn: true}, probing},
		{"a probe is not answered", signs{hubHeard: true}, probing},
		{"the hub", signs{hubHeard: true, hubPair: true, settled: true}, listening},
		{"the hub is late", signs{hubHeard: true, hubPair: true, settled: true, overdue: true}, probing},
	} {
		if got := c.signs.attention(); got != c.want {
			t.Errorf("%s: attention %d, want %d", c.name, got, c.want)
		}
	}
}
