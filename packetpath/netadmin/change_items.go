package netadmin

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// This file turns requests that add and remove single items into changes of whole lists. The log takes such a change only while the lists
// are still the same, and the controller plans it again otherwise. So two requests at once both take effect.

// Names in the Set of a change that have no field in the log.
const (
	setAdd       = "add"
	setRemove    = "remove"
	setDNSDomain = "dns.domain"
)

func isItemSetting(name string) bool { return name == setAdd || name == setRemove }

// marked returns the items that a change has under a name, or none if its Set lacks the name.
func marked[T any](set []string, name string, items *T) *T {
	if items == nil || !slices.Contains(set, name) {
		return new(T)
	}
	return items
}

// edited returns a list without the elements that match one to remove, and with those to add that it lacks.
func edited[T comparable](list, add, remove []T, matches func(have, unwanted T) bool) []T {
	list = slices.DeleteFunc(slices.Clone(list), func(have T) bool {
		return slices.ContainsFunc(remove, func(unwanted T) bool { return matches(have, unwanted) })
	})
	for _, item := range add {
		if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}

// absent returns the elements to remove that match nothing in the list.
func absent[T any](list, remove []T, matches func(have, unwanted T) bool) []T {
	return slices.DeleteFunc(slices.Clone(remove), func(unwanted T) bool {
		return slices.ContainsFunc(list, func(have T) bool { return matches(have, unwanted) })
	})
}

func equal[T comparable](a, b T) bool { return a == b }

func sameRoute(have, unwanted admin.NetworkRoute) bool {
	return have.Target == unwanted.Target.Masked() && (have.Via == unwanted.Via || !unwanted.Via.IsValid())
}

func sameTag(a, b admin.DeviceTag) bool { return a.ID == b.ID }

// withWholeLists returns a change that sets the lists of n with the items added and removed, and the fields of n that it has read.
func withWholeLists(n *network.Network, change *admin.Change) (*admin.Change, network.Fields) {
	add, remove := marked(change.Set, setAdd, change.Add), marked(change.Set, setRemove, change.Remove)
	c, read := *change, network.Fields(0)
	c.Set = slices.DeleteFunc(slices.Clone(c.Set), func(name string) bool { return isItemSetting(name) || name == setDNSDomain })
	if len(add.Routes)+len(remove.Routes) > 0 {
		if !slices.Contains(c.Set, "routes") {
			c.Routes, read = routesFromLog(n), read|network.NetworkRoutes
		}
		masked := each(add.Routes, func(r admin.NetworkRoute) admin.NetworkRoute { r.Target = r.Target.Masked(); return r })
		c.Routes = edited(c.Routes, masked, remove.Routes, sameRoute)
		c.Mark(&c.Routes)
	}
	if len(add.GatewayRoutes)+len(remove.GatewayRoutes) > 0 || len(remove.Routes) > 0 && len(n.GatewayRoutes) > 0 {
		if !slices.Contains(c.Set, setGatewayRoutes) {
			c.GatewayRoutes, read = gatewayRoutesFromLog(n), read|network.NetworkGatewayRoutes
		}
		c.GatewayRoutes = editedGatewayRoutes(c.GatewayRoutes, add, remove)
		c.Mark(&c.GatewayRoutes)
	}
	if len(add.Pools)+len(remove.Pools) > 0 {
		if !slices.Contains(c.Set, "pools") {
			c.Pools, read = poolsFromLog(n), read|network.NetworkPools
		}
		c.Pools = edited(c.Pools, add.Pools, remove.Pools, equal)
		c.Mark(&c.Pools)
	}
	if len(add.Watches)+len(remove.Watches) > 0 {
		if !slices.Contains(c.Set, "watches") {
			c.Watches, read = watchesFromLog(n), read|network.NetworkWatches
		}
		c.Watches = edited(c.Watches, add.Watches, slices.Concat(add.Watches, remove.Watches), sameWatchedTag)
		c.Mark(&c.Watches)
	}
	if newDomain := slices.Contains(change.Set, setDNSDomain); newDomain || len(add.DNSServers)+len(remove.DNSServers) > 0 {
		if !slices.Contains(c.Set, "dns") {
			c.DNS.Servers, read = n.DNSServers, read|network.NetworkDNS
			if !newDomain {
				c.DNS.Domain = n.DNSDomain
			}
		}
		c.DNS.Servers = edited(c.DNS.Servers, add.DNSServers, remove.DNSServers, equal)
		c.Mark(&c.DNS)
	}
	return &c, read
}

// notThere is the effect of removing an item that does not exist. A second run of a command does that, but so does a typing error.
func notThere(owner, what string, item any) admin.Effect {
	text := fmt.Sprintf("%s has no %s %v, so it is not removed", owner, what, item)
	return admin.Effect{Kind: "not-there", Subject: fmt.Sprint(item), Text: text, Minor: true}
}

// reviewRemovals drops the effects that a change of network old asks for by name, and adds those of removals that remove nothing.
func reviewRemovals(effects []admin.Effect, old *network.Network, change *admin.Change) []admin.Effect {
	remove := marked(change.Set, setRemove, change.Remove)
	effects = slices.DeleteFunc(effects, func(e admin.Effect) bool {
		namesRoute := func(r admin.NetworkRoute) bool { return r.Target.Masked().String() == e.Subject }
		namesServer := func(ip netip.Addr) bool { return ip.String() == e.Subject }
		return e.Kind == effectRouteLost && slices.ContainsFunc(remove.Routes, namesRoute) ||
			e.Kind == effectServerLost && slices.ContainsFunc(remove.DNSServers, namesServer)
	})
	for _, r := range absent(routesFromLog(old), remove.Routes, sameRoute) {
		if r.Via.IsValid() || !old.HasGatewayRoute(r.Target.Masked()) {
			effects = append(effects, notThere("the network", "route", r))
		}
	}
	for _, r := range absent(gatewayRoutesFromLog(old), remove.GatewayRoutes, hasGatewayRoute) {
		effects = append(effects, notThere("the network", "route", &r))
	}
	for _, p := range absent(poolsFromLog(old), remove.Pools, equal) {
		effects = append(effects, notThere("the network", "pool", p))
	}
	for _, w := range absent(watchesFromLog(old), remove.Watches, sameWatchedTag) {
		effects = append(effects, notThere("the network", "watch of tag", tagNamesOf(old).TagText(w.Tag)))
	}
	for _, ip := range absent(old.DNSServers, remove.DNSServers, equal) {
		effects = append(effects, notThere("the network", "DNS server", ip))
	}
	return effects
}

func tagsOf(d *network.Device) []admin.DeviceTag {
	return each(d.Tags, func(t vl2.Tag) admin.DeviceTag { return admin.DeviceTag(t) })
}

// deviceWithWholeLists is [withWholeLists] for a device.
func deviceWithWholeLists(d *network.Device, change *admin.DeviceChange) admin.DeviceChange {
	add, remove := marked(change.Set, setAdd, change.Add), marked(change.Set, setRemove, change.Remove)
	c := *change
	c.Set = slices.DeleteFunc(slices.Clone(c.Set), isItemSetting)
	if !slices.Contains(c.Set, "addresses") {
		c.Addresses = d.Addresses
	}
	if !slices.Contains(c.Set, "tags") {
		c.Tags = tagsOf(d)
	}
	if !slices.Contains(c.Set, "capabilities") {
		c.Capabilities = d.Capabilities
	}
	if len(add.Addresses)+len(remove.Addresses) > 0 {
		c.Addresses = edited(c.Addresses, add.Addresses, remove.Addresses, equal)
		c.Mark(&c.Addresses)
	}
	if len(add.SharedAddresses)+len(remove.SharedAddresses) > 0 {
		if !slices.Contains(c.Set, "shared_addresses") {
			c.SharedAddresses = d.Shared
		}
		c.SharedAddresses = edited(c.SharedAddresses, add.SharedAddresses, remove.SharedAddresses, equal)
		c.Mark(&c.SharedAddresses)
	}
	if len(add.Tags)+len(remove.Tags) > 0 {
		c.Tags = edited(c.Tags, add.Tags, slices.Concat(add.Tags, remove.Tags), sameTag)
		c.Mark(&c.Tags)
	}
	if len(add.Capabilities)+len(remove.Capabilities) > 0 {
		c.Capabilities = edited(c.Capabilities, add.Capabilities, remove.Capabilities, equal)
		c.Mark(&c.Capabilities)
	}
	return c
}

// devicesWithWholeLists returns the changes without items, and the revisions of the devices that it has read for that.
func devicesWithWholeLists(set *network.Set, q *admin.DeviceChanges) (all []admin.DeviceChange, read map[vl1.Address]uint64) {
	all = q.Devices
	for i := range q.Devices {
		if !slices.ContainsFunc(q.Devices[i].Set, isItemSetting) {
			continue
		}
		if read == nil {
			all, read = slices.Clone(all), map[vl1.Address]uint64{}
		}
		d := set.DeviceOrEmpty(q.Network, all[i].Address)
		all[i], read[d.Address] = deviceWithWholeLists(d, &all[i]), d.Revision
	}
	return all, read
}

// reviewDeviceLists names what only the request shows: removals that remove nothing, and what a new list drops in passing.
func reviewDeviceLists(before, after *network.Set, q *admin.DeviceChanges) []admin.Effect {
	n, ok := after.Network(q.Network)
	if !ok {
		return nil
	}
	var list effectList
	for i := range q.Devices {
		c := &q.Devices[i]
		if was, known := before.Device(n.ID, c.Address); known || c.Remove != nil {
			was = cmp.Or(was, new(network.Device))
			d := after.DeviceOrEmpty(n.ID, c.Address)
			list.addIdleRemovals(was, d, marked(c.Set, setRemove, c.Remove))
			list.addDropped(n.Network, was, d, c)
		}
	}
	return list.finish()
}

func (l *effectList) addIdleRemovals(was, d *network.Device, remove *admin.DeviceItems) {
	add := func(e admin.Effect) {
		e.Device, e.Devices = d.Address, 1
		l.add(e)
	}
	for _, ip := range remove.Addresses {
		switch {
		case !slices.Contains(was.Addresses, ip):
			add(notThere(d.Label(), "address", ip))
		case slices.Contains(d.Addresses, ip):
			text := fmt.Sprintf("%s gets %s again from the pools: give it another address, or turn auto-assign off", d.Label(), ip)
			add(admin.Effect{Kind: "address-returns", Subject: ip.String(), Text: text})
		}
	}
	for _, t := range absent(tagsOf(was), remove.Tags, sameTag) {
		add(notThere(d.Label(), "value of its own for tag", t.ID))
	}
	for _, id := range absent(was.Capabilities, remove.Capabilities, equal) {
		add(notThere(d.Label(), "capability", id))
	}
}

// addDropped names what a device loses because a list with a new item replaces its old list. Its author may have meant to add the item.
func (l *effectList) addDropped(n *network.Network, was, d *network.Device, c *admin.DeviceChange) {
	if slices.Contains(c.Set, "addresses") && len(c.Addresses) > 0 && d.Authorized {
		for _, f := range families {
			given := slices.ContainsFunc(c.Addresses, func(ip netip.Addr) bool { return familyOf(ip) == f })
			has := addressesIn(n, d, f)
			if lost := absent(has, addressesIn(n, was, f), equal); !given && len(lost) > 0 && len(has) > 0 {
				l.addChangedAddress(d, lost, has)
			}
		}
	}
	described := sync.OnceValue(func() *admin.Network { return &admin.Network{NetworkSettings: describeSettings(n)} })
	if slices.Contains(c.Set, "tags") && len(absent(tagsOf(was), c.Tags, sameTag)) > 0 {
		for _, t := range absent(c.Tags, tagsOf(was), sameTag) {
			l.addDevice("tag-lost", d.Address, func() string { return d.Label() + " loses tag " + described().TagText(t) })
		}
	}
	if slices.Contains(c.Set, "capabilities") && len(absent(was.Capabilities, c.Capabilities, equal)) > 0 {
		for _, id := range absent(c.Capabilities, was.Capabilities, equal) {
			l.addDevice("capability-lost", d.Address, func() string { return d.Label() + " loses " + capabilityText(described(), id) })
		}
	}
}
