package mesh_test

import (
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/mesh"
)

func TestOutcome(t *testing.T) {
	const eventMs, none = 1_000_000, -1
	for _, c := range []struct {
		name     string
		answered []int // of 100 requests in each second, from one before the event on
		watched  int64 // seconds
		want     string
	}{
		{"too early", []int{100, 100}, 5, "no request has ended"},
		{
			"what began before the event does not count",
			[]int{0, 100, 95},
			7,
			"97.50 % of 200 first requests were answered, and 95.00 % in the worst second; 95 % from second 0 on",
		},
		{
			"a relapse counts",
			[]int{100, 10, 100, 94, 100},
			9,
			"76.00 % of 400 first requests were answered, and 10.00 % in the worst second; 95 % from second 3 on",
		},
		{
			"requests that may still be answered do not count",
			[]int{100, 100, 0},
			6,
			"100.00 % of 100 first requests were answered, and 100.00 % in the worst second; 95 % from second 0 on",
		},
		{
			"a second without requests proves nothing",
			[]int{100, 50, none},
			20,
			"50.00 % of 100 first requests were answered, and 50.00 % in the worst second; 95 % never",
		},
	} {
		halves := [2]mesh.Tally{{FromMs: eventMs}, {FromMs: eventMs}}
		for second, answered := range c.answered {
			for i := 0; i < 100 && answered != none; i++ {
				r := mesh.Request{BeganMs: eventMs + int64((second-1)*1000+10*i)}
				halves[i%2].NoteBegun(r)
				if i < answered {
					halves[i%2].NoteAnswered(r)
				}
			}
		}
		halves[0].Merge(&halves[1])
		if got := halves[0].Outcome(eventMs + 1000*c.watched).String(); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}
