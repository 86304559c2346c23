package cluster

import (
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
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

// The machine's speed varies by half between rounds. Within a round, it varies by half on a quiet host, and by a factor of two on a busy
// one. Each process is also up to 8 % slower for all its life.
func TestVerdictOnANoisyMachine(t *testing.T) {
	const runs, figures = 300, 43
	random := rand.New(rand.NewPCG(1, 2))
	failures := func(cost, noise float64) (failed int) {
		benchmark := func(s *session, _ context.Context) error {
			for f := range figures {
				slowness := map[string]float64{this: 1 + 0.08*random.Float64(), baseline: 1 + 0.08*random.Float64()}
				if f == 0 {
					slowness[this] *= cost
				}
				for range s.rounds {
					machine := 1 + random.Float64()/2
					for _, subject := range []string{this, baseline} {
						s.table.add(figure{name: strconv.Itoa(f)}, subject, slowness[subject]*machine*(1+noise*random.Float64()))
					}
				}
			}
			return nil
		}
		for range runs {
			s := &session{rounds: 9, progress: io.Discard}
			if err := s.measure(t.Context(), "noise", benchmark); err != nil {
				t.Fatal(err)
			}
			if s.table.verdict() != nil {
				failed++
			}
		}
		return failed
	}
	for host, c := range map[string]struct {
		noise              float64
		falseAlarms, found int // of 100 runs: at most, and at least
	}{"quiet": {0.5, 3, 90}, "busy": {1, 5, 75}} {
		random = rand.New(rand.NewPCG(1, 2))
		if failed := failures(1, c.noise); failed > runs*c.falseAlarms/100 {
			t.Errorf("%s host: unchanged code fails %d of %d runs", host, failed, runs)
		}
		if failed := failures(4.0/3, c.noise); failed < runs*c.found/100 {
			t.Errorf("%s host: one figure that costs a third more fails only %d of %d runs", host, failed, runs)
		}
	}
}

func TestFurtherMeasurements(t *testing.T) {
	// Each list is repeated for as many rounds as there are. The base has 100 in each.
	equal, worse, undecided := []float64{100}, []float64{130}, []float64{160, 160, 90}
	mostlyWorse := []float64{160, 160, 160, 160, 90}
	for name, c := range map[string]struct {
		periodic     bool
		measurements [][]float64
		rounds       []int
		fails        bool
	}{
		"equal":                 {measurements: [][]float64{equal}, rounds: []int{9}},
		"worse once":            {measurements: [][]float64{worse, equal}, rounds: []int{9, 18}},
		"worse twice":           {measurements: [][]float64{worse, worse}, rounds: []int{9, 18}, fails: true},
		"undecided, then equal": {measurements: [][]float64{undecided, undecided, equal}, rounds: []int{9, 18, 36}},
		"undecided, then worse": {measurements: [][]float64{undecided, undecided, mostlyWorse}, rounds: []int{9, 18, 36}, fails: true},
		"undecided to the end":  {measurements: [][]float64{undecided, undecided, undecided}, rounds: []int{9, 18, 36}, fails: true},
		"rare events":           {periodic: true, measurements: [][]float64{undecided, undecided}, rounds: []int{9, 18}},
	} {
		var rounds []int
		benchmark := func(s *session, _ context.Context) error {
			samples := c.measurements[min(len(rounds), len(c.measurements)-1)]
			rounds = append(rounds, s.rounds)
			for round := range s.rounds {
				s.table.add(figure{name: "ms", periodic: c.periodic}, this, samples[round%len(samples)])
				s.table.add(figure{name: "ms", periodic: c.periodic}, baseline, 100)
			}
			return nil
		}
		s := &session{rounds: 9, progress: io.Discard}
		if err := s.measure(t.Context(), "fixed", benchmark); err != nil {
			t.Fatal(err)
		}
		if err := s.table.verdict(); (err != nil) != c.fails || !slices.Equal(rounds, c.rounds) {
			t.Errorf("%s: error %v after %v rounds, want a failure: %t, after %v", name, err, rounds, c.fails, c.rounds)
		}
	}
}
