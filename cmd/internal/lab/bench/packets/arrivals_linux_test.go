package packets

import (
	"strings"
	"testing"
	"time"
)

func TestArrivalResult(t *testing.T) {
	for name, c := range map[string]struct {
		served []int // of 1,000, after each second
		want   arrivalResult
	}{
		"the last ones do not lower the rate": {[]int{500, 960, 990, 990, 1000}, arrivalResult{Served: 480, Most: 2, All: 5}},
		"most never come":                     {[]int{500, 600, 400, 400}, arrivalResult{Served: 100}},
	} {
		var got arrivalResult
		for i, served := range c.served {
			got.note(served, 1000, time.Duration(i+1)*time.Second)
		}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestJudgeArrivals(t *testing.T) {
	run := func(server string, starts int, served, all float64) *mixResult {
		return &mixResult{Mix: "network", Server: server, Arrival: &arrivalResult{Starts: starts, Served: served, All: all}}
	}
	for name, c := range map[string]struct {
		results []*mixResult
		want    string // in the error; "": none
	}{
		"flat":                    {[]*mixResult{run("a", 2000, 1900, 9), run("a", 16_000, 1550, 9)}, ""},
		"below the capacity":      {[]*mixResult{run("a", 500, 490, 9), run("a", 2000, 1900, 9)}, ""},
		"less with more starts":   {[]*mixResult{run("a", 2000, 1900, 9), run("a", 16_000, 1500, 9)}, "but 1900 with fewer starts"},
		"some are never served":   {[]*mixResult{run("a", 2000, 1900, 0)}, "never served"},
		"another build is better": {[]*mixResult{run("b", 2000, 1900, 0), run("a", 4000, 1000, 9)}, ""},
	} {
		err := judgeArrivals(c.results, "a")
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
