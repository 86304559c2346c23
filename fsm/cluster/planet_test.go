package cluster

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func TestWhoPublishesThePlanet(t *testing.T) {
	newKey := func() *vl1.SigningKey {
		k, err := vl1.GenerateSigningKey()
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	key := newKey()
	for _, c := range []struct {
		name   string
		key    *vl1.SigningKey
		change func(*fsm.State)
		want   bool
	}{
		{"with the key", key, func(*fsm.State) {}, true},
		{"planet_auto off", key, func(s *fsm.State) { s.Settings, _ = s.Settings.With("planet_auto", "off") }, false},
		{"without the key", nil, func(*fsm.State) {}, false},
		{"with another key", newKey(), func(*fsm.State) {}, false},
		{"alone", key, func(s *fsm.State) { s.Members = s.Members[:1] }, false},
		{"before the first planet", key, func(s *fsm.State) { s.Planet = nil }, false},
	} {
		s := &fsm.State{
			Settings: fsm.DefaultSettings(), Members: []fsm.Member{{ID: 1}, {ID: 2}},
			Planet: &fsm.Planet{World: &vl1.World{UpdateKey: key.Public()}},
		}
		c.change(s)
		p := &Publisher{dir: &datadir.Dir{SigningKey: c.key}}
		if got := p.automatic(s); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// TestAdoptionCurve: the curve has few points however old the planet is, and keeps the first and the last one.
func TestAdoptionCurve(t *testing.T) {
	var c adoptionCurve
	began := time.UnixMilli(1_700_000_000_000)
	var all []admin.AdoptionPoint
	for i := range 100_000 {
		all = c.with(1, admin.AdoptionPoint{Time: began.Add(time.Duration(i) * 7 * time.Second), Peers: 100_000, Adopted: i})
	}
	if len(all) < adoptionPoints/2 || len(all) > adoptionPoints+1 || all[0].Adopted != 0 || all[len(all)-1].Adopted != 99_999 {
		t.Errorf("%d points from %+v to %+v", len(all), all[0], all[len(all)-1])
	}
	for i := range all[1:] {
		if !all[i].Time.Before(all[i+1].Time) {
			t.Errorf("point %d is later than the next", i)
		}
	}
	if all = c.with(2, admin.AdoptionPoint{Time: began}); len(all) != 1 {
		t.Errorf("%d points of a new planet", len(all))
	}
}
