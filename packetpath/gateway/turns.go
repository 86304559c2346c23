package gateway

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
)

// A switch ends the TCP connections through a gateway, so devices stay where they are among equal gateways. The log does not have the
// gateway of each device. Instead, the gateways take turns: one that returns goes behind those that have worked meanwhile.

// turnAfter returns the [Health.Turn] of a gateway after a transition.
func turnAfter(m *transition, n *network.Network, health *HealthTable) int {
	var last int
	var anotherWorks bool
	for i := range n.GatewayRoutes {
		r := &n.GatewayRoutes[i]
		if !r.HasGateway(m.Device) {
			continue
		}
		for _, a := range r.Gateways() {
			if other := health.Get(Key{n.ID, a}); a != m.Device {
				last, anotherWorks = max(last, other.Turn), anotherWorks || other.works()
			}
		}
	}
	hasReturned := m.to.State == Back && m.to.Since != m.from.Since && !m.startsFailing()
	switch {
	case m.from.State == Unknown && m.to.State == Up:
		return last // the order in the route decides, in which a new gateway is the last
	case hasReturned && anotherWorks:
		return last + 1
	}
	return m.from.Turn
}

// startsFailing reports whether a transition adds a failed check.
func (m *transition) startsFailing() bool {
	before := m.from.Failing.names()
	return slices.ContainsFunc(m.to.Failing.names(), func(name string) bool { return !slices.Contains(before, name) })
}
