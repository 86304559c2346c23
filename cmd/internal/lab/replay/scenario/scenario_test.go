package scenario

import (
	"slices"
	"testing"
)

func TestDealingKeepsTheOrder(t *testing.T) {
	for _, kinds := range [][]string{{"pause", "kill", "pause"}, {"stop", "stop", "stop"}, {"stop", "pause", "kill"}} {
		for seed := range uint64(20) {
			s := Scenario{Seed: seed}
			only, err := s.Dealing(kinds)
			if err != nil {
				t.Fatal(err)
			}
			history, err := only.History()
			var dealt []string
			for _, f := range history {
				dealt = append(dealt, f.Name)
			}
			if err != nil || !slices.Equal(dealt, kinds) {
				t.Errorf("seed %d deals %v, want %v; error: %v", seed, dealt, kinds, err)
			}
		}
	}
}
