package cluster

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestVerdicts(t *testing.T) {
	times := func(n int, v float64) []float64 { return slices.Repeat([]float64{v}, n) }
	cost, rate := figure{name: "ms"}, figure{name: "a second", higherIsBetter: true}
	for name, c := range map[string]struct {
		figure
		ours []float64 // the base has 100 in each round
		want string
	}{
		"slower in each round":        {cost, times(8, 110), "worse"},
		"faster in each round":        {cost, times(8, 90), "better"},
		"a lower rate":                {rate, times(8, 90), "worse"},
		"a higher rate":               {rate, times(8, 110), "better"},
		"too small to matter":         {cost, times(20, 104), ""},
		"too few rounds":              {cost, times(7, 200), ""},
		"one of nine rounds differs":  {cost, append(times(8, 120), 90), ""},
		"two of fifteen differ":       {cost, append(times(13, 120), 90, 90), "worse"},
		"one round with a long stall": {cost, append(times(8, 100), 9000), ""},
		"equal":                       {cost, times(9, 100), ""},
	} {
		var all table
		for _, sample := range c.ours {
			all.add(c.figure, this, sample)
			all.add(c.figure, baseline, 100)
			all.add(c.figure, "etcd", 1)
		}
		_, verdict := all.rows[0].compare(baseline)
		if err := all.verdict(); verdict != c.want || (err != nil) != (c.want == "worse") {
			t.Errorf("%s: %q and error %v, want %q", name, verdict, err, c.want)
		}
		var printed strings.Builder
		if err := all.print(&printed); err != nil || !strings.Contains(strings.Split(printed.String(), "\n")[1], c.want) {
			t.Errorf("%s: %v\n%s", name, err, &printed)
		}
	}
}

// Two equal builds on a machine whose speed varies by half, between rounds and within them.
func TestNoiseIsRarelyWorse(t *testing.T) {
	const runs = 4000
	random, alarms := rand.New(rand.NewPCG(1, 2)), 0
	for range runs {
		var all table
		for range 9 {
			machine := 1 + random.Float64()/2
			for _, subject := range []string{this, baseline} {
				all.add(figure{name: "ms"}, subject, machine*(1+random.Float64()/2))
			}
		}
		if all.verdict() != nil {
			alarms++
		}
	}
	if alarms > runs*greatestChance {
		t.Errorf("%d of %d runs found a difference", alarms, runs)
	}
}
