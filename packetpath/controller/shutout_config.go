package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A client keeps its configuration after a refusal, and other clients forget revocations. So a device that is shut out must hold a closed
// configuration: it has no certificate, and its rules drop every frame. An unchanged client stores it, and then stays out whatever the
// others know. Only the revocation stops a client that ignores it.

// leavers has the last record of each device that is shut out, for as long as its certificates are accepted. Only the follower changes it.
type leavers struct {
	all sync.Map // deviceKey to *network.Device
}

func (l *leavers) find(k deviceKey) (was *network.Device, ok bool) {
	v, _ := l.all.Load(k)
	was, ok = v.(*network.Device)
	return was, ok
}

// noteLeavers stores the records of the devices that have just been listed. old is the state before that. A device that was forgotten before
// this member started gets a record without addresses.
func (f *follower) noteLeavers(old *network.Set) {
	for id, list := range f.shutOut {
		for _, r := range list.added {
			if was := old.DeviceOrEmpty(id, r.device); was.Authorized {
				f.leavers.all.Store(deviceKey{id, r.device}, was)
			} else {
				f.leavers.all.LoadOrStore(deviceKey{id, r.device}, was)
			}
		}
	}
}

func (f *follower) expireLeavers() {
	for k := range f.leavers.all.Range {
		if !f.shutOut.has(k.(deviceKey)) {
			f.leavers.all.Delete(k)
		}
	}
}

// closeIfOpen plans the closed configuration for a refused device whose request names another one. The device was offline when it was
// shut out, or a member that was cut off has served it since.
func (w *worker) closeIfOpen(q *packetpath.NetworkRequest, seen *device) {
	k := deviceKey{q.Network, q.Device.Address}
	was, isListed := w.leavers.find(k)
	if isListed && (!was.HasKey || was.Key == q.Device.Key) && seen.held() != closedEdition {
		w.deliveries.toDevice(k, reasonRefusal, 0, time.Now())
	}
}

// pushShutOut sends the closed configuration, until the device confirms it. The refusal follows, because a configuration makes the client
// show the network as "OK".
func (w *worker) pushShutOut(ctx context.Context, a *attempt, state *fsm.State, signer *vl1.SecretIdentity) {
	needsConfirmation := w.pushClosed(a, state, signer)
	w.count(ctx, a, w.pushRefusal(state, a.deviceKey), &w.counters.ShutOut)
	if needsConfirmation {
		w.deliveries.sent(a, 0, time.Now())
	} else {
		w.deliveries.end(a)
	}
}

func (w *worker) pushClosed(a *attempt, state *fsm.State, signer *vl1.SecretIdentity) (sent bool) {
	n, exists := state.Networks.Network(a.network)
	was, isListed := w.leavers.find(a.deviceKey)
	if !exists || !isListed || n.Public || state.Networks.DeviceOrEmpty(n.ID, a.device).Authorized {
		return false
	}
	seen := w.devices.get(a.deviceKey)
	config, ok := closedConfig(n, was, seen.routes.Load())
	if !ok {
		return false
	}
	config.Time = w.issue(seen, was, 0)
	seen.offer(config.Time, closedEdition)
	w.deliveries.carries(a, closedEdition)
	sent = true
	vl2.Chunks(n.ID, uint64(a.update), vl2.AppendConfig(w.space.config, &config), signer, func(chunk []byte) {
		sent = w.out.Push(signer.Address, a.device, vl1.VerbNetworkConfig, chunk) && sent
	})
	return sent
}

// closedConfig keeps the addresses, the routes and the DNS servers of a device. Otherwise the traffic of an exit node's user would go to
// the internet directly. So there is no such configuration for a device whose routes or addresses are unknown.
func closedConfig(n *network.Entry, was *network.Device, held *routeState) (c vl2.Config, ok bool) {
	var routes []vl2.Route
	switch {
	case len(n.Addresses(was)) == 0 && gateway.HasRoutes(n.Network):
		return c, false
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
