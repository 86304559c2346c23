package controller

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A client keeps its configuration after a refusal, and the revocations of bulk work take minutes. So a device that bulk work shuts out
// also gets a closed configuration: it has no certificate, and its rules drop every frame. That stops an unchanged client at once. Only
// the revocation stops one that ignores it, or that misses it.

// refuse tells a device that it is no longer in its network. was is its former record, or nil.
func (f *follower) refuse(k deviceKey, was *network.Device) {
	if was == nil || !was.Authorized || !was.HasKey || !f.shutOut.isInBulk(k) || !f.reaches(k) {
		f.toDevice(k, reasonRefusal)
		return
	}
	since := f.changedAt()
	f.messages.send(f.ctx, func(w *worker) {
		w.pushClosed(was)
		w.out.Flush() // another worker may send the refusal, and a configuration after it would show the network as "OK"
		w.deliveries.toDevice(k, reasonRefusal, since, time.Now())
	})
}

// isInBulk reports whether the revocation of a device is a part of bulk work.
func (s shutOut) isInBulk(k deviceKey) bool {
	list := s[k.network]
	return list != nil && list.byDevice[k.device] != nil && list.byDevice[k.device].rank != rankSingle
}

func (w *worker) pushClosed(was *network.Device) {
	nets, signer := w.view.State().Networks, w.signer(was.Network)
	n, exists := nets.Network(was.Network)
	if signer == nil || !exists || n.Public || nets.DeviceOrEmpty(n.ID, was.Address).Authorized {
		return
	}
	seen := w.devices.get(deviceKey{n.ID, was.Address})
	config, ok := closedConfig(n, was, seen.routes.Load())
	if !ok {
		return
	}
	config.Time = w.issue(seen, was, 0)
	update := uint64(rand.Uint32()) // a client ignores an update whose ID it has seen
	vl2.Chunks(n.ID, update, vl2.AppendConfig(w.space.config, &config), signer, func(chunk []byte) {
		w.out.Push(signer.Address, was.Address, vl1.VerbNetworkConfig, chunk)
	})
}

// closedConfig keeps the addresses, the routes and the DNS servers of a device. Otherwise the traffic of an exit node's user would go to
// the internet directly. So there is no such configuration for a device whose routes are unknown.
func closedConfig(n *network.Entry, was *network.Device, held *routeState) (c vl2.Config, ok bool) {
	var routes []vl2.Route
	switch {
	case held != nil && held.digest != 0 && !held.interim && !held.unknown:
		routes = held.routes
	case gateway.HasRoutes(n.Network) && held != noGateways:
		return c, false
	default:
		routes, held = slices.DeleteFunc(slices.Clone(n.Routes), gateway.HasGateway), noGateways
	}
	return vl2.Config{
		Network: n.ID, Device: was.Address, Revision: held.revision(n.Network), Name: n.Name, MTU: uint64(n.EffectiveMTU()),
		Routes: routes, Addresses: n.Addresses(was), DNSDomain: n.DNSDomain, DNSServers: n.DNSServers,
		Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}}),
	}, true
}
