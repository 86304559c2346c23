package gateway

import (
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/vl1"
)

func TestBestGateway(t *testing.T) {
	in := func(state State, seconds int64) candidate {
		return candidate{State: state, Since: seconds * 1000}
	}
	up := in(Up, 0)
	at := func(c candidate, km float64) candidate { c.km, c.isPlaced = km, true; return c }
	spare := func(c candidate) candidate { c.isSpare = true; return c }
	for _, c := range []struct {
		name          string
		first, second candidate
		want          int
	}{
		{"equals", up, up, 0},
		{"the first is down", in(Down, 0), up, 1},
		{"the first is just back", in(Back, 0), up, 1},
		{"the first was never heard", in(Unknown, 0), in(Back, 0), 1},
		{"never heard goes before down", in(Down, 0), in(Unknown, 0), 1},
		{"the second is nearer", at(up, 900), at(up, 300), 1},
		{"the second is hardly nearer", at(up, 350), at(up, 300), 0},
		{"the place of the first is unknown", up, at(up, 0), 0},
		{"the nearer one is down", at(up, 900), at(in(Down, 0), 0), 0},
		{"a spare is nearer", at(up, 900), spare(at(up, 0)), 0},
		{"only the spare is up", in(Back, 0), spare(up), 1},
		{"both were lost together", in(Down, 0), in(Down, 30), 0},
		{"the second worked longer", in(Down, 0), spare(in(Down, 3600)), 1},
		{"both are back together", in(Back, 3), in(Back, 0), 0},
		{"the second is back for longer", in(Back, 20), in(Back, 0), 1},
	} {
		if all := []candidate{c.first, c.second}; best(all) != &all[c.want] {
			t.Errorf("%s: gateway %d is not chosen", c.name, c.want)
		}
	}
}

func TestIsSettled(t *testing.T) {
	const now, since = 5000, 1000
	paris, versailles, tokyo := geo.Point{Lat: 48.86, Lon: 2.35}, geo.Point{Lat: 48.8, Lon: 2.13}, geo.Point{Lat: 35.68, Lon: 139.69}
	for _, c := range []struct {
		name     string
		gateways []vl1.Address
		first    Health
		second   geo.Point
		want     bool
	}{
		{"two that never failed", []vl1.Address{1, 2}, Health{State: Up, Since: now}, versailles, true},
		{"one has failed", []vl1.Address{1, 2}, Health{State: Down, Since: now, Failures: 1}, versailles, false},
		{"long ago", []vl1.Address{1, 2}, Health{State: Down, Since: since, Failures: 1}, versailles, true},
		{"the only one has failed", []vl1.Address{1}, Health{State: Down, Since: now, Failures: 1}, versailles, true},
		{"they are far apart", []vl1.Address{1, 2}, Health{State: Up}, tokyo, false},
	} {
		n := &network.Entry{Network: &network.Network{ID: 1, GatewayRoutes: []network.GatewayRoute{{Through: c.gateways}}}}
		sites := map[vl1.Address]Site{1: {position: paris.Unit()}, 2: {position: c.second.Unit()}}
		chooser := &Chooser{Health: &HealthTable{all: map[Key]Health{{1, 1}: c.first}}, SiteOf: func(a vl1.Address) Site { return sites[a] }}
		if got := chooser.IsSettled(n, since); got != c.want {
			t.Errorf("%s: settled: %t", c.name, got)
		}
	}
}
