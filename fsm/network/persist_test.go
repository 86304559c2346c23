package network

import (
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

// A snapshot with a duplicate controller, or with too many, is rejected.
func TestControllersInSnapshots(t *testing.T) {
	controllers := func(addresses ...vl1.Address) (s Set) {
		for _, a := range addresses {
			s.controllers = append(s.controllers, Controller{Identity: vl1.Identity{Address: a}, Sealed: make([]byte, sealedLen)})
		}
		return s
	}
	many := make([]vl1.Address, MaxControllers+1)
	for i := range many {
		many[i] = vl1.Address(i + 1)
	}
	for name, row := range map[string]struct {
		set Set
		ok  bool
	}{
		"in order": {controllers(1, 2), true}, "twice": {controllers(1, 1), false}, "out of order": {controllers(2, 1), false},
		"most": {controllers(many[1:]...), true}, "too many": {controllers(many...), false},
	} {
		w := wire{put: true}
		w.rest(&row.set)
		r := wire{b: w.b}
		r.rest(new(Set))
		if err := r.end(); (err == nil) != row.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}
