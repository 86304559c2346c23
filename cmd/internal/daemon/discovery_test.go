package daemon

import (
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm"
)

func TestTargets(t *testing.T) {
	fra, ams := fsm.Member{ID: 1, Address: "203.0.113.1:9995"}, fsm.Member{ID: 2, Address: "[2001:db8::2]:9995", Status: fsm.StatusDown}
	for _, c := range []struct {
		name    string
		members []fsm.Member
		want    []string
	}{
		{"alone", []fsm.Member{fra}, []string{"localhost:9994"}},
		{"alone, without a cluster port", []fsm.Member{{ID: 1}}, []string{"localhost:9994"}},
		{
			"several",
			[]fsm.Member{fra, ams, {ID: 3, Address: "nyc1.example.com:9995"}, {ID: 4}},
			[]string{"203.0.113.1:9994", "[2001:db8::2]:9994", "nyc1.example.com:9994"},
		},
	} {
		var got []string
		for _, group := range targetsOf(&fsm.State{Members: c.members}, 1, "localhost:9994", "9994") {
			got = append(got, group.Targets...)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: targetsOf() = %q, want %q", c.name, got, c.want)
		}
	}
}
