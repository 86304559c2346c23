package cluster

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// The subjects that are builds of rootd. Others are only for comparison, and fail no run.
const (
	this     = "this"
	baseline = "base"
)

// figure is something that is measured once in each round, for each subject.
type figure struct {
	name           string // with its unit
	higherIsBetter bool
	periodic       bool // rare events matter, so it is summed up by the mean, not the median
}

type row struct {
	figure
	subjects []string
	samples  map[string][]float64 // by subject, in the order of the rounds
	from     string               // the benchmark
	// byRatio is set after a third measurement. Its rounds need not agree, but its ratio must be beyond [suspectDifference].
	byRatio bool
}

// table collects the samples of all figures.
type table struct {
	rows    []*row
	running string // the benchmark that adds samples
}

func (t *table) add(f figure, subject string, sample float64) {
	at := slices.IndexFunc(t.rows, func(r *row) bool { return r.figure == f })
	if at < 0 {
		at, t.rows = len(t.rows), append(t.rows, &row{figure: f, from: t.running, samples: map[string][]float64{}})
	}
	r := t.rows[at]
	if r.samples[subject] == nil {
		r.subjects = append(r.subjects, subject)
	}
	r.samples[subject] = append(r.samples[subject], sample)
}

func (r *row) value(subject string) (mean float64) {
	samples := r.samples[subject]
	if !r.periodic {
		return median(samples)
	}
	for _, sample := range samples {
		mean += sample / float64(len(samples))
	}
	return mean
}

func median(samples []float64) float64 {
	if len(samples) == 0 {
		return math.NaN()
	}
	sorted := slices.Sorted(slices.Values(samples))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// A difference is beyond the noise if it is large enough to matter, and so many rounds agree that chance is unlikely.
const (
	leastDifference = 0.05
	greatestChance  = 0.005
)

// suspectDifference makes a figure suspect even if some rounds disagree. Single rounds differ by a third, so they often do.
const suspectDifference = 0.15

// suspects returns the figures of a benchmark in which this build may be worse than the base. Among dozens of figures, chance marks one in
// many runs, and a process can be slower than its twin for all its life. So only a second measurement decides.
func (t *table) suspects(benchmark string) (names []string) {
	for _, r := range t.rows {
		if r.from == benchmark && r.isSuspect() {
			names = append(names, r.name)
		}
	}
	return names
}

// undecided returns the suspects of a benchmark whose rounds disagree too often for a verdict. Periodic figures are left out: most of their
// rounds lack the rare event, so more rounds would not agree either.
func (t *table) undecided(benchmark string) (names []string) {
	for _, r := range t.rows {
		if _, verdict := r.compare(baseline); r.from == benchmark && r.isSuspect() && verdict == "" && !r.periodic {
			names = append(names, r.name)
		}
	}
	return names
}

func (r *row) isSuspect() bool {
	ratio, verdict := r.compare(baseline)
	if r.higherIsBetter {
		ratio = 1 / ratio
	}
	return verdict == "worse" || ratio > 1+suspectDifference
}

// replace takes the samples of some figures from another table.
func (t *table) replace(names []string, from *table) {
	for i, r := range t.rows {
		at := slices.IndexFunc(from.rows, func(other *row) bool { return other.figure == r.figure })
		if at >= 0 && slices.Contains(names, r.name) {
			t.rows[i] = from.rows[at]
		}
	}
}

// judgeByRatio ends the doubt about some figures: a large difference does not pass because the machine is noisy.
func (t *table) judgeByRatio(names []string) {
	for _, r := range t.rows {
		if slices.Contains(names, r.name) {
			r.byRatio = true
		}
	}
}

// compare returns the ratio of this build to another subject, and "better", "worse" or "". Ratios are taken within each round, because the
// speed of a shared machine varies.
func (r *row) compare(other string) (ratio float64, verdict string) {
	ours, theirs := r.samples[this], r.samples[other]
	var ratios []float64
	higher, lower := 0, 0
	for round := range min(len(ours), len(theirs)) {
		switch {
		case ours[round] > theirs[round]:
			higher++
		case ours[round] < theirs[round]:
			lower++
		default:
			ratios = append(ratios, 1) // also for two zeros
			continue
		}
		ratios = append(ratios, ours[round]/theirs[round])
	}
	if ratio = median(ratios); r.periodic && higher+lower > 0 {
		ratio = r.value(this) / r.value(other)
	}
	isHigher := ratio > 1+leastDifference && chance(higher, lower) <= greatestChance
	isLower := ratio < 1-leastDifference && chance(lower, higher) <= greatestChance
	if r.byRatio {
		isHigher, isLower = ratio > 1+suspectDifference, 1/ratio > 1+suspectDifference
	}
	switch {
	case !isHigher && !isLower:
		return ratio, ""
	case isHigher == r.higherIsBetter:
		return ratio, "better"
	}
	return ratio, "worse"
}

// chance returns how likely a fair coin wins at least so many of the rounds: the sign test.
func chance(won, lost int) (sum float64) {
	rounds := won + lost
	exactly := math.Pow(0.5, float64(rounds)) // of losing none
	for losses := range lost + 1 {
		sum += exactly
		exactly *= float64(rounds-losses) / float64(losses+1)
	}
	return sum
}

func (t *table) print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "FIGURE\tTHIS BUILD\tBESIDE\tITS FIGURE\tRATIO\tBEYOND THE NOISE")
	for _, r := range t.rows {
		first := r.name + "\t" + digits(r.value(this))
		others := slices.DeleteFunc(slices.Clone(r.subjects), func(subject string) bool { return subject == this })
		if len(others) == 0 {
			fmt.Fprintf(w, "%s\t\t\t\t\n", first)
		}
		for _, other := range others {
			ratio, verdict := r.compare(other)
			fmt.Fprintf(w, "%s\t%s\t%s\t%.2f\t%s\n", first, other, digits(r.value(other)), ratio, verdict)
			first = "\t"
		}
	}
	return w.Flush()
}

func digits(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

// verdict returns an error if this build is worse than the base in any figure.
func (t *table) verdict() error {
	var worse []string
	for _, r := range t.rows {
		if _, verdict := r.compare(baseline); verdict == "worse" {
			worse = append(worse, r.name)
		}
	}
	if len(worse) > 0 {
		return fmt.Errorf("this build is worse than the base; profile these:\n  %s", strings.Join(worse, "\n  "))
	}
	return nil
}
