package network

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The Sets are earlier and later ones, from other writers, and from both sides of the start of a trail.
func TestChangedNetworksAreThoseThatDiffer(t *testing.T) {
	const networks = 20
	random, sets, w := rand.New(rand.NewPCG(1, 2)), []*Set{nil}, NewWriter(nil)
	for step := range 3 * maxTrail {
		id := vl2.NetworkID(1 + random.IntN(networks))
		switch _, exists := w.Set().Network(id); {
		case !exists || step%7 == 0:
			w.putNetwork(&Network{ID: id, Revision: uint64(step)})
		case step%11 == 0:
			w.deleteNetwork(id)
		default:
			w.putDevice(&Device{Network: id, Address: vl1.Address(1 + step)})
		}
		if step%1000 == 999 {
			w = NewWriter(sets[len(sets)-5])
		}
		sets = append(sets, w.Set())
	}
	for range 2000 {
		i := random.IntN(len(sets))
		old, next := sets[max(0, i-random.IntN(1<<random.IntN(14)))], sets[i]
		if random.IntN(4) == 0 {
			old, next = next, old
		}
		var got, want [][2]*Entry
		for was, is := range next.ChangedNetworks(old) {
			got = append(got, [2]*Entry{was, is})
		}
		for id := range vl2.NetworkID(networks + 1) {
			was, _ := old.Network(id)
			if is, _ := next.Network(id); was != is {
				want = append(want, [2]*Entry{was, is})
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("up to step %d: %v, want %v", i, got, want)
		}
	}
}
