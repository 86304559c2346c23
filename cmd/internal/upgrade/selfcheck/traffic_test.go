package selfcheck_test

import (
	"slices"
	"testing"

	"github.com/rootd/rootd/cmd/internal/upgrade/selfcheck"
)

func TestMeter(t *testing.T) {
	type traffic = selfcheck.Traffic
	good, bad := traffic{In: 600, Out: 590}, traffic{In: 600, Out: 35}
	for name, c := range map[string]struct {
		before  traffic
		samples []traffic
		fails   int // number of the first sample with a verdict; 0: none
	}{
		"drops most":            {good, []traffic{good, bad, bad, bad}, 4},
		"bursts":                {good, []traffic{bad, bad, good, bad, bad, good}, 0},
		"clients grew quiet":    {traffic{In: 1e6, Out: 1e6}, []traffic{good, good, good}, 0},
		"as bad as before":      {bad, []traffic{bad, bad, bad}, 0},
		"multicasts ended":      {traffic{In: 600, Out: 6000}, []traffic{good, good, good}, 0},
		"too little to compare": {traffic{In: 9, Out: 9}, []traffic{bad, bad, bad}, 0},
		"little, but for long":  {good, slices.Repeat([]traffic{{In: 100}}, 9), 9},
	} {
		m, total, fails := selfcheck.Meter{Before: c.before}, traffic{}, 0
		for i, s := range c.samples {
			if total = (traffic{In: total.In + s.In, Out: total.Out + s.Out}); m.Add(total) != nil && fails == 0 {
				fails = i + 1
			}
		}
		if fails != c.fails {
			t.Errorf("%s: fails at sample %d, want %d", name, fails, c.fails)
		}
	}
}
