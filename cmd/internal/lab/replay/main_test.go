package main

import (
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

func TestWrongUsage(t *testing.T) {
	for line, want := range map[string]string{
		"7":                              `"7" is not a flag`,
		"-seeds x":                       "not a number or a range",
		"-o yaml":                        "must be table or json",
		"-jobs 0":                        "at least 1",
		"-seeds 1-2 -shrink":             "need one seed",
		"-shrink -twice":                 "-shrink excludes",
		"-test TestCalm -crowd 5":        "-test excludes",
		"-faults kill,flood":             `no fault "flood"`,
		"-faults upstream-new-address":   "only the lab and its story have",
		"-count 3 -keep 4":               "from 1 to 3",
		"-keep one":                      "not the number of a fault",
		"-crowd 2000001":                 "from 0 to 2000000",
		"-in-networks NaN":               "from 0 to 1",
		"-cores 0":                       "above 0",
		"-wait 5s":                       "at least 12s",
		"-half-cores":                    "needs -events",
		"-mesh 15s":                      "needs -events",
		"-events all -crowd 9 -mesh 1ms": "whole seconds",
		"-events all":                    "needs a -crowd",
		"-events all -crowd 9 -count 2":  "-events excludes",
		"-events flood -crowd 9":         `no event "flood"`,
		"-events join,join -crowd 9":     "join twice",
	} {
		_, err := run(t.Context(), strings.Fields(line), io.Discard, io.Discard)
		if !errors.Is(err, errUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want wrong usage with %q", line, err, want)
		}
	}
}

func TestCommandRepeatsTheScenario(t *testing.T) {
	for _, line := range []string{
		"", "-faults kill,stop -count 9 -keep 2,7 -wait 1m -users 3 -crowd 10 -in-networks 1 -cores 0.5",
		"-events drain,join -crowd 9 -half-cores -mesh 15s",
	} {
		want, err := parse(strings.Fields("-seeds 7 "+line), io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		again := strings.NewReplacer("make replay SEED=", "-seeds ", "ARGS=", "", `"`, "").Replace(want.command())
		got, err := parse(strings.Fields(again), io.Discard)
		if diff := cmp.Diff(want.Scenario, got.Scenario); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", want.command(), err, diff)
		}
	}
}

// A history fails at the last of some faults, if it has them all.
func TestShrinkLeavesTheCauses(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		history := make([]int, 1+random.IntN(60))
		for i := range history {
			history[i] = i + 1
		}
		causes := []int{len(history)}
		for range random.IntN(3) {
			causes = append(causes, 1+random.IntN(len(history)))
		}
		slices.Sort(causes)
		causes = slices.Compact(causes)
		runs := 0
		got, err := shrink(history, func(keep []int) (int, bool, error) {
			runs++
			return len(history), !slices.ContainsFunc(causes, func(c int) bool { return !slices.Contains(keep, c) }), nil
		})
		if err != nil || !slices.Equal(got, causes) || runs > 40 {
			t.Errorf("seed %d: %d faults shrank to %v in %d runs, %v; want %v", seed, len(history), got, runs, err, causes)
		}
	}
}

func TestVerdict(t *testing.T) {
	broken := []judge.Step{{Number: 2, Name: "kill", Figures: []judge.Figure{{Kind: judge.Pings, Who: "a to b", Seconds: 11}}}}
	for name, c := range map[string]struct {
		result result
		want   bool
	}{
		"passed":                            {result: result{Passed: true}, want: true},
		"a broken rule":                     {result: result{Steps: broken}},
		"a crash":                           {result: result{Error: "panic"}},
		"passed, but the second run is new": {result: result{Passed: true, Differs: "so"}},
		"fails as it must":                  {result: result{Steps: broken, MustFail: true}, want: true},
		"must fail, and passes":             {result: result{Passed: true, MustFail: true}},
		"must fail, and crashes":            {result: result{Error: "panic", MustFail: true}},
	} {
		c.result.Digest, c.result.Repeat = "abc", "make replay SEED=1"
		for _, report := range []func(io.Writer, []result) (bool, error){
			func(w io.Writer, r []result) (bool, error) { return report(w, options{}, r) },
			func(w io.Writer, r []result) (bool, error) { return reportStories(w, options{}, nil, r) },
		} {
			var out strings.Builder
			passed, err := report(&out, []result{c.result})
			namesCommand := strings.Contains(out.String(), "repeat: make replay SEED=1\n")
			if err != nil || passed != c.want || !strings.HasSuffix(out.String(), "\ndigest abc\n") || namesCommand == c.want {
				t.Errorf("%s: passed %v, %v; printed\n%s", name, passed, err, &out)
			}
		}
	}
}
