package placement

import (
	"math"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

func TestSharesOfSuccessors(t *testing.T) {
	near, middle, far := candidate{id: 1, cost: 10}, candidate{id: 2, cost: 50}, candidate{id: 3, cost: 200}
	for _, c := range []*candidate{&near, &middle, &far} {
		c.weight, c.isMeasured = 1, true
	}
	large, full, unmeasured := far, near, near
	large.weight = 2
	full.isMeasured, full.isExcluded = false, true
	unmeasured.isMeasured = false
	for _, c := range []struct {
		name       string
		candidates []candidate
		stranded   int
		percents   [4]float64 // by member; 0: none
	}{
		{"no candidate", nil, 100, [4]float64{100}},
		{"nothing is known about the failed member", []candidate{far, middle, near}, 0, [4]float64{0, 100}},
		{"a small member", []candidate{far, middle, near}, SuccessorTakes, [4]float64{0, 100}},
		{"more than one can take", []candidate{far, middle, near}, SuccessorTakes * 5 / 4, [4]float64{0, 80, 20}},
		{"more than two can take", []candidate{far, middle, near}, SuccessorTakes * 5 / 2, [4]float64{0, 40, 40, 20}},
		{"millions", []candidate{far, middle, near}, 2_500_000, [4]float64{0, 33, 33, 33}},
		{"millions, and a large successor", []candidate{large, middle, near}, 2_500_000, [4]float64{0, 25, 25, 50}},
		{"millions, and a full member", []candidate{far, middle, full}, 2_500_000, [4]float64{0, 0, 50, 50}},
		{"only a full member is left", []candidate{full}, 2_500_000, [4]float64{0, 100}},
		{"an unknown distance comes last", []candidate{far, unmeasured}, 100, [4]float64{0, 0, 0, 100}},
		{"millions, and an unknown distance", []candidate{far, unmeasured}, 2_500_000, [4]float64{0, 50, 0, 50}},
	} {
		const peers = 10_000
		var percents [4]float64
		for peer := range vl1.Address(peers) {
			percents[chooseSuccessor(slices.Clone(c.candidates), c.stranded, LotOf(peer, 4))] += 100.0 / peers
		}
		if !slices.EqualFunc(percents[:], c.percents[:], func(a, b float64) bool { return math.Abs(a-b) < 2 }) {
			t.Errorf("%s: the members take %.0f %%, want %.0f", c.name, percents, c.percents)
		}
	}
}
