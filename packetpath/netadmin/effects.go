package netadmin

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Kinds of effects that a request can ask for by name.
const (
	effectRouteLost  = "route-lost"
	effectServerLost = "dns-server-lost"
)

// effectsOf returns what a change does to the devices of a network: what they lose, and what cannot work. It compares two states, so it
// is the same for every kind of request, and for a preview. It reads all devices only if the change concerns all of them.
func effectsOf(before, after *network.Set, c *changedNetwork) []admin.Effect {
	id, old, n, existed := c.id, c.old, c.n, c.old != nil
	if n == nil {
		return deletionEffects(old)
	}
	if !existed {
		old = &network.Entry{Network: &network.Network{ID: id}}
	}
	changed := c.remaining()
	compared, settled := slices.Values(changed), after
	if differIn(old, n, addressing) {
		settled = after.Settled(id)
		compared = settled.Devices(id)
	}
	var list effectList
	for d := range compared {
		was, known := before.Device(id, d.Address)
		if !known {
			was = &network.Device{}
		}
		list.addLostAddresses(old.Network, n.Network, was, d)
		list.addBadAddresses(old.Network, n.Network, was, d)
	}
	flaws := flawsOf(settled, n)
	var oldFlaws []flaw
	if existed && len(flaws) > 0 {
		oldFlaws = flawsOf(before, old)
	}
	for _, f := range flaws {
		if !slices.ContainsFunc(oldFlaws, func(o flaw) bool { return o.kind == f.kind && o.subject == f.subject }) {
			list.add(f.effect())
		}
	}
	if existed {
		list.addLostRoutes(old.Network, n.Network)
		list.addLostGatewayRoutes(before, old.Network, n.Network)
		list.addInterruptedRoutes(old, n)
		list.addLostServers(old.Network, n.Network)
		list.addMovedServices(old.Network, n.Network)
		list.addOpening(after, old, n)
		list.addRules(before, after, old.Network, n.Network)
	}
	list.addUnknownAudience(after, old.Network, n.Network)
	list.addServices(before, after, old, n)
	list.addPolicy(before, after, old, n, c.devices)
	if c.mayAffectTests(before, after) {
		list.addTests(c.brokenTests(before, after))
	}
	list.addNames(before, after, id, changed)
	return list.finish()
}

func deletionEffects(old *network.Entry) []admin.Effect {
	if old == nil || old.Authorized == 0 {
		return nil
	}
	text := fmt.Sprintf("the network has authorized devices, and they lose it: %d", old.Authorized)
	return []admin.Effect{{Kind: "network-deleted", Text: text, Devices: old.Authorized}}
}

// remaining returns the changed devices that exist after the change.
func (c *changedNetwork) remaining() (all []*network.Device) {
	for _, d := range c.devices {
		if d.is != nil {
			all = append(all, d.is)
		}
	}
	return all
}

// effectList collects effects. It names the first few devices of each kind, and counts the others.
type effectList struct {
	all     []admin.Effect
	devices map[string]int // by kind
}

const namedDevices = 3

func (l *effectList) add(e admin.Effect) { l.all = append(l.all, e) }

func (l *effectList) addf(kind string, subject any, format string, args ...any) {
	l.add(admin.Effect{Kind: kind, Subject: fmt.Sprint(subject), Text: fmt.Sprintf(format, args...)})
}

// addDevice calls text only for the devices that are named.
func (l *effectList) addDevice(kind string, a vl1.Address, text func() string) {
	if l.devices == nil {
		l.devices = map[string]int{}
	}
	if l.devices[kind]++; l.devices[kind] <= namedDevices {
		l.add(admin.Effect{Kind: kind, Text: text(), Device: a, Devices: 1})
	}
}

// finish adds the number of further devices to the last effect of each kind.
func (l *effectList) finish() []admin.Effect {
	for i := range slices.Backward(l.all) {
		e := &l.all[i]
		if more := l.devices[e.Kind] - namedDevices; more > 0 {
			e.Text += fmt.Sprintf(" (and %d more like it)", more)
			e.Devices += more
			delete(l.devices, e.Kind)
		}
	}
	return l.all
}

// addressesIn returns the addresses of a family that a device gets in its configuration.
func addressesIn(n *network.Network, d *network.Device, f family) (all []netip.Addr) {
	for _, p := range n.Addresses(d) {
		if familyOf(p.Addr()) == f {
			all = append(all, p.Addr())
		}
	}
	return all
}

// addLostAddresses names the addresses that an authorized device loses or does not get. An address that the change replaces with another
// one in the device's own settings is not lost.
func (l *effectList) addLostAddresses(old, n *network.Network, was, d *network.Device) {
	if !d.Authorized {
		return
	}
	for _, f := range families {
		var lost []netip.Addr
		has := addressesIn(n, d, f)
		if was.Authorized {
			lost = slices.DeleteFunc(addressesIn(old, was, f), func(ip netip.Addr) bool {
				replaced := len(has) > 0 && slices.Contains(was.Addresses, ip) && !slices.Contains(d.Addresses, ip)
				return replaced || slices.Contains(has, ip)
			})
		}
		switch {
		case len(lost) > 0 && len(has) == 0:
			l.addDevice("address-lost", d.Address, func() string {
				return fmt.Sprintf("%s loses %s, and has no %s address then", d.Label(), addressList(lost), f)
			})
		case len(lost) > 0:
			l.addChangedAddress(d, lost, has)
		case !lacks(n, d, f) || lacks(old, was, f):
		case !was.Authorized || f.hasUsablePool(n): // otherwise the flaw of the pools says it for all devices
			l.addDevice("no-address", d.Address, func() string {
				return fmt.Sprintf("%s gets no %s address: %s", d.Label(), f, f.whyNoAddress(n))
			})
		}
	}
}

func (l *effectList) addChangedAddress(d *network.Device, lost, has []netip.Addr) {
	l.addDevice("address-changed", d.Address, func() string {
		return fmt.Sprintf("%s loses %s, and has %s then", d.Label(), addressList(lost), addressList(has))
	})
}

// addBadAddresses names the addresses of a device that cannot work, if that is new.
func (l *effectList) addBadAddresses(old, n *network.Network, was, d *network.Device) {
	for _, ip := range d.Addresses {
		_, routed := n.Subnet(ip)
		if slices.Contains(was.Addresses, ip) && (!routed || addressFlaw(old, ip) != "") {
			continue // it is lost, or it did not work before either
		}
		if why := addressFlaw(n, ip); why != "" {
			l.addBadAddress(d, ip, why)
		}
	}
}

func (l *effectList) addBadAddress(d *network.Device, ip netip.Addr, why string) {
	l.addDevice("address-unusable", d.Address, func() string { return fmt.Sprintf("%s cannot use %s: %s", d.Label(), ip, why) })
}

// addLostRoutes names the ranges behind gateways that no route covers any more.
func (l *effectList) addLostRoutes(old, n *network.Network) {
	for _, r := range old.Routes {
		kept := hasWayTo(n, r.Target, nil) || slices.ContainsFunc(n.Routes, func(to vl2.Route) bool { return to.Target == r.Target })
		if r.Via.IsValid() && !kept {
			l.addf(effectRouteLost, r.Target, "devices lose the route to %s via %s", r.Target, r.Via)
		}
	}
}

// addLostServers names the DNS servers that devices lose without a replacement. Another server does not replace the network's own DNS
// service, because it does not know the names of the devices.
func (l *effectList) addLostServers(old, n *network.Network) {
	for _, ip := range old.DNSServers {
		s, isService := n.Service(ip)
		switch {
		case slices.Contains(n.DNSServers, ip):
		case len(n.DNSServers) == 0:
			l.addf(effectServerLost, ip, "devices lose their DNS server %s", ip)
		case isService && s.Names && !slices.ContainsFunc(s.Addresses, func(a netip.Addr) bool { return slices.Contains(n.DNSServers, a) }):
			l.addf(effectServerLost, ip, "devices no longer ask service %s at %s, which knows their names", s.Name, ip)
		}
	}
}

// addMovedServices names the services that new routes push away from their address.
func (l *effectList) addMovedServices(old, n *network.Network) {
	for i := range old.Services {
		s, kept := n.ServiceNamed(old.Services[i].Name)
		for _, ip := range old.Services[i].Addresses {
			switch {
			case !kept || !old.Reaches(ip) || n.Reaches(ip):
			case slices.ContainsFunc(s.Addresses, n.Reaches):
				l.addf("service-moved", ip, "service %s loses %s, and answers at %s then", s.Name, ip, addressList(s.Addresses))
			default:
				l.addf("service-lost", ip, "devices no longer reach service %s: no route covers %s", s.Name, ip)
			}
		}
	}
}

// addOpening names the devices that get into a network because it becomes public.
func (l *effectList) addOpening(set *network.Set, old, n *network.Entry) {
	if old.Public || !n.Public {
		return
	}
	var out []*network.Device
	for d := range set.Devices(n.ID) {
		if !d.Authorized {
			out = append(out, d)
		}
	}
	const kind, text = "not-kept-out", " is not authorized, but a public network does not keep it out"
	named := min(len(out), namedDevices)
	for _, d := range out[:named] {
		l.add(admin.Effect{Kind: kind, Text: d.Label() + text, Device: d.Address, Devices: 1})
	}
	l.all = append(l.all, aboutDevices(kind, "it does not keep these out either", out[named:])...)
}

// addNames names the DNS names that lead to something else than before, or than they should.
func (l *effectList) addNames(before, after *network.Set, id vl2.NetworkID, changed []*network.Device) {
	for _, text := range names.NetworkConflicts(before, after, id) {
		l.add(admin.Effect{Kind: "name-moved", Text: text})
	}
	conflicts := names.DeviceConflicts(before, after, id, each(changed, func(d *network.Device) vl1.Address { return d.Address }))
	for _, d := range changed {
		for _, text := range conflicts[d.Address] {
			l.addDevice("name-in-use", d.Address, func() string { return text })
		}
	}
}
