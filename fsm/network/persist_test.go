package network

import (
	"bytes"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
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

// Next hops appear only in snapshots, so the tests of commands do not cover them.
func TestHopHasOneEncoding(t *testing.T) {
	encode := func(h *Hop) []byte {
		w := wire{put: true}
		w.hop(h)
		return w.b
	}
	sample := Hop{Target: netip.MustParsePrefix("192.168.7.0/24"), Address: netip.MustParseAddr("10.1.0.254"), Added: 1}
	for changed := range testenv.OneByteChanges(encode(&sample)) {
		var decoded Hop
		r := wire{b: changed}
		r.hop(&decoded)
		if r.end() == nil && !bytes.Equal(encode(&decoded), changed) {
			t.Fatalf("read %x, wrote %x", changed, encode(&decoded))
		}
	}
}
