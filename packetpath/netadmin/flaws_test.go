package netadmin

import (
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestTooManyBridges(t *testing.T) {
	for bridges, want := range map[int]bool{vl2.MaxSpecialists: false, vl2.MaxSpecialists + 1: true} {
		n := &network.Entry{Network: new(network.Network), Bridges: make([]vl1.Address, bridges)}
		if got := slices.ContainsFunc(flawsOf(nil, n), func(f flaw) bool { return f.kind == "too-many-bridges" }); got != want {
			t.Errorf("%d bridges are too many: %t", bridges, got)
		}
	}
}
