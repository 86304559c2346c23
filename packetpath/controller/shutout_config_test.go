package controller

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl2"
)

// A device that lost its default route would send its traffic past the exit node.
func TestClosedConfigurationKeepsRoutes(t *testing.T) {
	set, id, to := lan(t, logtest.Identity(t), 1)
	plain, _ := set.Network(id)
	exit := vl2.Route{Target: netip.MustParsePrefix("0.0.0.0/0"), Via: netip.MustParseAddr("10.0.0.9")}
	all := append(slices.Clone(plain.Routes), exit)
	withExit := &network.Entry{Network: &network.Network{ID: id, Routes: all}}
	for name, c := range map[string]struct {
		n    *network.Entry
		held *routeState
		want []vl2.Route // nil: no configuration
	}{
		"no gateways":                 {plain, noGateways, plain.Routes},
		"no gateways, nothing known":  {plain, nil, plain.Routes},
		"a user of the exit node":     {withExit, holding(all), all},
		"the route has just been cut": {plain, holding(all), all},
		"not a user":                  {withExit, noGateways, plain.Routes},
		"nothing known":               {withExit, nil, nil},
		"it may hold any":             {withExit, &routeState{routes: all, digest: digestOf(all), unknown: true}, nil},
		"between two gateways":        {withExit, &routeState{routes: plain.Routes, digest: 1, interim: true}, nil},
	} {
		config, ok := closedConfig(c.n, to.record, c.held)
		if ok != (c.want != nil) || !slices.Equal(config.Routes, c.want) {
			t.Errorf("%s: sent %t, with %v, want %v", name, ok, config.Routes, c.want)
		}
		rules, _ := vl2.DecodeRules(config.Rules)
		isClosed := len(config.Membership) == 0 && len(rules) == 1 && rules[0].Type == vl2.ActionDrop
		if ok && (!isClosed || !slices.Equal(config.Addresses, c.n.Addresses(to.record))) {
			t.Errorf("%s: %+v", name, config)
		}
	}
}
