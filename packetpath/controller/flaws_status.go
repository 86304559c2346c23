package controller

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"weak"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// NetworkFlaws implements [admin.Previews].
func (c *Controller) NetworkFlaws(_ context.Context, id vl2.NetworkID) ([]admin.Effect, error) {
	set := c.view.State().Networks
	n, ok := set.Network(id)
	if !ok {
		return nil, notFound(id)
	}
	return orEmpty(brokenIn(set, n)), nil
}

// brokenIn returns what cannot work in a network as it is now. It reads all devices.
func brokenIn(set *network.Set, n *network.Entry) []admin.Effect {
	var list effectList
	for _, f := range flawsOf(set, n) {
		if f.weight == broken {
			list.add(f.effect())
		}
	}
	withoutPool := slices.DeleteFunc(slices.Clone(families[:]), func(f family) bool { return len(f.pools(n.Pools)) > 0 })
	for d := range set.Devices(n.ID) {
		if !d.Authorized {
			continue
		}
		for _, f := range withoutPool { // [Controller.Problems] reports pools that give no addresses
			if lacks(n.Network, d, f) && len(addressesIn(n.Network, d, f)) == 0 {
				list.addDevice("no-address", d.Address, func() string {
					return fmt.Sprintf("%s has no %s address: %s", deviceText(d), f, f.whyNoAddress(n.Network))
				})
			}
		}
		for _, ip := range d.Addresses {
			if why := addressFlaw(n.Network, ip); why != "" && !leftOver(n.Network, d, ip) {
				list.addBadAddress(d, ip, why)
			}
		}
	}
	return list.finish()
}

// leftOver reports whether an address may be from an earlier subnet. The device keeps it in case the route returns, and uses another one.
func leftOver(n *network.Network, d *network.Device, ip netip.Addr) bool {
	if _, routed := n.Subnet(ip); routed || neverUsed(ip) != "" {
		return false
	}
	getsAnother := !d.NoAutoAssign && familyOf(ip).assignedIn(n) && familyOf(ip).hasUsablePool(n)
	return getsAnother || len(n.Addresses(d)) > 0
}

// flawNotices are the sentences of [Controller.Flaws] for one state.
type flawNotices struct {
	of    weak.Pointer[network.Set] // it must not keep an old state in memory
	texts []string
}

// Flaws returns the first few settings of networks that cannot work, one sentence each. Front ends cannot show warnings, so this is where
// their users learn of them. Unlike [Controller.Problems], flaws do not stop an upgrade.
func (c *Controller) Flaws() []string {
	const most = 5
	set := c.view.State().Networks
	if last := c.flaws.Load(); last != nil && last.of == weak.Make(set) {
		return slices.Clone(last.texts)
	}
	var texts []string
	for n := range set.Networks() {
		for _, e := range brokenIn(set, n) {
			texts = append(texts, fmt.Sprintf("network %s (%s): %s", n.ID, n.Name, e.Text))
		}
		if len(texts) > most {
			texts = append(texts[:most], "more settings of networks cannot work: rootctl network show NETWORK lists them")
			break
		}
	}
	c.flaws.Store(&flawNotices{weak.Make(set), texts})
	return slices.Clone(texts)
}
