package controller

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A device in a LAN must not get the route to it. The public address of a gateway is no proof: a provider's NAT or a guest network shares
// it. An address in its subnet is none either: many homes have the same. Both together are. A client lists the addresses of its interfaces
// every two minutes, but only to nodes that it trusts. So a device at the site of a gateway gets the root's certificate with each configuration.

const (
	maxOnsite        = 100_000
	maxAddresses     = 32
	addressListQueue = 256
	// addressesFor is how long a list counts. Clients in low-bandwidth mode send one only every 32 minutes, and keep their routes meanwhile.
	addressesFor = 10 * time.Minute

	// A client also answers a relayed packet with its list, if it has sent none for 15 s. So the ECHOs of its standby, every 25 s, may get
	// all lists. The member that needs one then sends such ECHOs, too, often enough to hit the ten seconds in between.
	listOverdue = 90 * time.Second
	promptEvery = 7 * time.Second
	promptFor   = time.Minute // phones send no list at all
)

// lanTable has the addresses of the devices at the sites of gateways. Any goroutine may use it.
type lanTable struct {
	isUsed  atomic.Bool // so the packet path copies nothing in other clusters
	mu      sync.Mutex  // guards the map and its values
	devices map[vl1.Address]*onsite
}

// onsite is a device at the site of a gateway.
type onsite struct {
	networks  []vl2.NetworkID
	where     gateway.Site // when it was asked
	asked     time.Time
	addresses []netip.Addr // of its interfaces, ascending
	told      time.Time
	isNew     bool // its configurations are older than the addresses

	listDue, prompted time.Time
}

// expect makes the table take the addresses of a device. It reports whether there is room.
func (t *lanTable) expect(k deviceKey, where gateway.Site) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.devices[k.device]
	if d == nil {
		if len(t.devices) >= maxOnsite {
			return false
		}
		if t.devices == nil {
			t.devices = map[vl1.Address]*onsite{}
		}
		d = &onsite{where: where, listDue: time.Now().Add(promptEvery)}
		t.devices[k.device] = d
		t.isUsed.Store(true)
	}
	if d.asked = time.Now(); !slices.Contains(d.networks, k.network) {
		d.networks = append(d.networks, k.network)
	}
	return true
}

// pushedAddresses is the start of a packet in which a device lists its addresses.
type pushedAddresses struct {
	device vl1.Address
	size   int
	start  [vl1.MTU]byte
}

// Addressed implements [packetpath.ReportReceiver].
func (c *Controller) Addressed(device vl1.Address, p vl1.Packet) {
	if !c.lans.isUsed.Load() {
		return
	}
	list := pushedAddresses{device: device}
	list.size = copy(list.start[:], p)
	select {
	case c.addressLists <- list:
	default: // another one follows
	}
}

// take notes the addresses of a device, if it is at the site of a gateway.
func (t *lanTable) take(list *pushedAddresses) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.devices[list.device]
	if d == nil {
		return
	}
	var pathRoom [4 * maxAddresses]vl1.DirectPath
	var addressRoom [maxAddresses]netip.Addr
	paths, _ := vl1.DecodePushDirectPaths(list.start[:list.size], pathRoom[:0]) // the paths before a fault or the cut are good
	addresses := addressRoom[:0]
	for _, path := range paths {
		if ip := path.Endpoint.Addr(); len(addresses) < maxAddresses && !slices.Contains(addresses, ip) {
			addresses = append(addresses, ip)
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	d.told, d.listDue = time.Now(), time.Now().Add(listOverdue)
	if !slices.Equal(addresses, d.addresses) {
		d.addresses, d.isNew = append(d.addresses[:0], addresses...), true
	}
}

// toPrompt returns the devices that get an ECHO now, because their list is overdue.
func (t *lanTable) toPrompt(now time.Time) (all []vl1.Address) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for a, d := range t.devices {
		if late := now.Sub(d.listDue); late >= 0 && late < promptFor && now.Sub(d.prompted) >= promptEvery {
			d.prompted, all = now, append(all, a)
		}
	}
	return all
}

// isIn reports whether a device has told of an address in a range, at the place where it is now.
func (t *lanTable) isIn(device vl1.Address, where gateway.Site, target netip.Prefix) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.devices[device]
	return d != nil && d.where.IsBeside(where) && slices.ContainsFunc(d.addresses, target.Contains)
}

// mayBeIn is [lanTable.isIn], but also true for a device that has not told its addresses.
func (t *lanTable) mayBeIn(device vl1.Address, where gateway.Site, target netip.Prefix) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.devices[device]
	return d == nil || len(d.addresses) == 0 || !d.where.IsBeside(where) || slices.ContainsFunc(d.addresses, target.Contains)
}

// removalOf returns how a device removes routes.
func (c *Controller) removalOf(k gateway.Key) gateway.Removal {
	if seen := c.devices.find(deviceKey{k.Network, k.Device}); seen != nil {
		return seen.software().removal
	}
	return gateway.RemovalUnknown
}

// keepOwnSubnets returns the routes for a device that should have the wanted ones, and whether that depends on its addresses. A Mac keeps
// a route as it is while its own LAN may have the same range, wherever that is: see [gateway.RemovalByRange].
func (c *Controller) keepOwnSubnets(state *fsm.State, k deviceKey, wanted []vl2.Route) (routes []vl2.Route, needsAddresses bool) {
	seen := c.devices.find(k)
	if seen == nil || seen.software().removal != gateway.RemovalByRange || state.Feature() < network.RangesLevel {
		return wanted, false
	}
	var held []vl2.Route
	if last := seen.routes.Load(); last != nil {
		held = last.routes
	}
	here := gateway.SiteOf(state, k.device)
	routes = gateway.KeepOwnSubnets(held, wanted, func(target netip.Prefix) bool { return c.lans.mayBeIn(k.device, here, target) })
	return routes, slices.ContainsFunc(routes, gateway.MayBeOwnSubnet)
}

// changed returns the devices that have new addresses, or have left the site. It forgets the latter.
func (t *lanTable) changed(state *fsm.State, now time.Time) (all []deviceKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for a, d := range t.devices {
		isOld := now.Sub(d.asked) > addressesFor || len(d.addresses) > 0 && now.Sub(d.told) > addressesFor
		isGone := isOld || !d.where.IsBeside(gateway.SiteOf(state, a))
		if d.isNew || isGone && len(d.addresses) > 0 {
			for _, id := range d.networks {
				all = append(all, deviceKey{id, a})
			}
		}
		if d.isNew = false; isGone {
			delete(t.devices, a)
		}
	}
	t.isUsed.Store(len(t.devices) > 0)
	return all
}

// checkLANs pushes the routes of the devices that may have entered a LAN, or left it, and asks for lists that are overdue.
func (f *follower) checkLANs(state *fsm.State, now time.Time) {
	if !f.lans.isUsed.Load() || now.Sub(f.lansChecked) < time.Second {
		return
	}
	f.lansChecked = now
	for _, k := range f.lans.changed(state, now) {
		f.deliveries.toDevice(k, reasonLAN, 0, now)
	}
	if devices := f.lans.toPrompt(now); len(devices) > 0 {
		f.messages.send(f.ctx, func(w *worker) {
			for _, device := range devices {
				w.out.Probe(device)
			}
		})
	}
}

// askForAddresses makes a device at the site of a gateway list its addresses.
func (w *worker) askForAddresses(state *fsm.State, n *network.Entry, device vl1.Address) {
	// A client takes credentials once a second, and revocations come first.
	isBusy := w.root.Load().GotCredentials(device)
	if !w.lans.expect(deviceKey{n.ID, device}, gateway.SiteOf(state, device)) || isBusy {
		return
	}
	if creds, _ := w.Credentials(n.Network, nil); creds != nil {
		membership := []*vl2.Credentials{{Membership: creds.Membership}}
		w.out.Push(w.self.Address, device, vl1.VerbNetworkCredentials, vl2.AppendCredentials(nil, membership))
	}
}
