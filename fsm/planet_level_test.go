package fsm_test

import (
	"errors"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
)

func TestPlanetWithEmptyEndpointNeedsLevel(t *testing.T) {
	var old fsm.State
	old.Settings.FeatureLevel = 3
	for emptyEntries, want := range []error{nil, fsm.ErrFeature} {
		w := vl1.World{Type: vl1.WorldPlanet, ID: 1, Roots: []vl1.Root{{Identity: bootstrap().Root, EmptyEntries: uint32(emptyEntries)}}}
		if err := old.CheckCommand(&fsm.PublishPlanet{World: w.AppendBinary(nil)}); !errors.Is(err, want) {
			t.Errorf("CheckCommand of a planet with %d empty endpoints at level 3 = %v, want %v", emptyEntries, err, want)
		}
	}
}
