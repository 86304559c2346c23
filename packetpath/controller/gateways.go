package controller

import (
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// chooser returns what chooses the gateways of devices in a state.
func (c *Controller) chooser(state *fsm.State) *gateway.Chooser {
	siteOf := func(device vl1.Address) gateway.Site { return gateway.SiteOf(state, device) }
	return &gateway.Chooser{
		Networks: state.Networks, Health: c.health.Of(state), Level: state.Feature(), SiteOf: siteOf, IsInLAN: c.lans.isIn,
		RemovalOf: c.removalOf,
	}
}

// routesOf returns the routes that a device should have, and whether they depend on the addresses of its interfaces.
func (c *Controller) routesOf(state *fsm.State, n *network.Entry, d *network.Device) (routes []vl2.Route, isOnsite bool) {
	routes = n.Routes
	if gateway.HasRoutes(n.Network) { // the other networks allocate nothing
		routes, isOnsite = c.chooser(state).Routes(n, d)
	}
	routes, needsAddresses := c.keepOwnSubnets(state, deviceKey{n.ID, d.Address}, routes)
	return routes, isOnsite || needsAddresses
}

// OffersExitNode reports whether a device gets a default route. Clients use it only after their owner has allowed that.
func (c *Controller) OffersExitNode(id vl2.NetworkID, a vl1.Address) bool {
	state := c.view.State()
	n, ok := state.Networks.Network(id)
	if !ok {
		return false
	}
	d := state.Networks.DeviceOrEmpty(id, a)
	routes, _ := c.routesOf(state, n, d)
	return slices.ContainsFunc(routes, func(r vl2.Route) bool {
		return r.Target.Bits() == 0 && gateway.HasGateway(r) && !slices.Contains(d.Addresses, r.Via)
	})
}

// monitoredDevices implements [gateway.Devices].
type monitoredDevices struct {
	*packetpath.Root
	*packetpath.Messenger
	controller *Controller
}

func (m monitoredDevices) IsForeign(device vl1.Address) bool {
	return m.controller.presence.Foreign(device) != nil
}

func (m monitoredDevices) AskForCertificate(k gateway.Key) bool {
	return m.PushRefusal(k.Device, k.Network, vl1.ErrorNeedMembership)
}

func (m monitoredDevices) SendProbe(p gateway.Probe) {
	if m.controller.frames != nil {
		m.controller.frames.SendProbe(p)
	}
}

func (m monitoredDevices) ExpectCertificates() { m.controller.expectCertificates() }
