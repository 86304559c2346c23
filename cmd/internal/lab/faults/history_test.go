package faults

import (
	"slices"
	"testing"
)

func TestHistory(t *testing.T) {
	deck := All()
	kinds := func(seed uint64, count int) (names []string) {
		for i, f := range History(seed, deck, count) {
			if f.Number != i+1 {
				t.Errorf("fault %d has the number %d", i+1, f.Number)
			}
			names = append(names, f.Name)
		}
		return names
	}
	long := kinds(1, 2*len(deck))
	for round := range slices.Chunk(long, len(deck)) {
		if different := slices.Compact(slices.Sorted(slices.Values(round))); len(different) != len(deck) {
			t.Errorf("a round has %d of %d kinds: %v", len(different), len(deck), round)
		}
	}
	if short := kinds(1, 5); !slices.Equal(short, long[:5]) {
		t.Errorf("5 faults are %v, but a longer history begins with %v", short, long[:5])
	}
	if slices.Equal(kinds(2, len(long)), long) {
		t.Error("two seeds have the same history")
	}
}
