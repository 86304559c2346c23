package judge

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestViolations(t *testing.T) {
	const silent = "no status reported a problem"
	reported := []string{"member a1 is down"}
	for name, c := range map[string]struct {
		figure  Figure
		stalled float64
		status  []string
		want    []string
	}{
		"at the limit":            {figure: Figure{Kind: Pings, Seconds: 10}},
		"over it, and reported":   {figure: Figure{Kind: Pings, Seconds: 10.1}, status: reported, want: []string{"x: no pings for 10.1 s"}},
		"over it, in silence":     {figure: Figure{Kind: Names, Seconds: 30, Open: true}, want: []string{"x: no names for >30.0 s", silent}},
		"the client is slow":      {figure: Figure{Kind: Pings, Seconds: 40, Allowed: 30}},
		"the root is slow, too":   {figure: Figure{Kind: Pings, Seconds: 41, Allowed: 30}, status: reported, want: []string{"x: no pings for 41.0 s"}},
		"the machine stalls":      {figure: Figure{Kind: Pings, Seconds: 14}, stalled: 4},
		"a short leak":            {figure: Figure{Kind: Leak, Seconds: 2}},
		"no limit excuses a leak": {figure: Figure{Kind: Leak, Seconds: 3, Allowed: 30}, want: []string{"x: got in for 3.0 s"}},
		"no stall excuses a leak": {figure: Figure{Kind: Leak, Seconds: 3}, stalled: 4, want: []string{"x: got in for 3.0 s"}},
		"a leak needs no status":  {figure: Figure{Kind: Leak, Seconds: 2.1}, want: []string{"x: got in for 2.1 s"}},
	} {
		c.figure.Who = "x"
		s := Step{Figures: []Figure{{Kind: Pings, Who: "y"}, c.figure}, Stalled: c.stalled, Status: c.status}
		if diff := cmp.Diff(c.want, s.Violations()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestFaultWithoutEffectFails(t *testing.T) {
	s := Step{Figures: []Figure{{Kind: Pings, Who: "x"}}, Ineffective: []string{"kill a1"}}
	if got, want := s.Violations(), []string{"kill a1: took no effect"}; !cmp.Equal(got, want) {
		t.Errorf("violations %q, want %q", got, want)
	}
}

func TestTable(t *testing.T) {
	pings := func(who string, seconds float64) Figure { return Figure{Kind: Pings, Who: who, Seconds: seconds} }
	steps := []Step{
		{Seed: 1, Number: 1, Name: "move", Figures: []Figure{{Kind: Pings, Who: "x", Seconds: 20, Limit: "new-lan"}, {Kind: Names, Who: "x", Seconds: 0.2}}},
		{Seed: 1, Number: 2, Name: "kill", Figures: []Figure{pings("x", 1), pings("y", 3)}},
		{Seed: 2, Number: 1, Name: "kill", Figures: []Figure{pings("x", 12)}, Status: []string{"member a1 is down"}},
		{Seed: 2, Number: 2, Name: "kill", Figures: []Figure{{Kind: Pings, Who: "y", Seconds: 30, Open: true}}},
		{Seed: 2, Number: 3, Name: "kill", Figures: []Figure{pings("x", 2)}},
		{Seed: 2, Number: 4, Name: "shut-out", Figures: []Figure{{Kind: Leak, Who: "z", Seconds: 3}}},
		{Seed: 2, Number: 5, Name: "without figures"},
	}
	const want = `FAULT     JUDGED BY  COUNT  MEDIAN S  WORST S  OVER LIMIT  SILENT  WORST FOR
kill      pings      4      7.5       >30.0    2           1       y, seed 2 #2
move      pings      1      20.0      20.0     1           1       x, seed 1 #1
move      names      1      0.2       0.2      0           0       -
shut-out  got in     1      3.0       3.0      1           0       z, seed 2 #4
move has met the known limit new-lan
`
	var got strings.Builder
	WriteTable(&got, Rows(steps))
	if diff := cmp.Diff(want, got.String()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
