package netadmin

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// AnnouncementWatcher is implemented by a [Presence] that sees what devices announce in their networks.
type AnnouncementWatcher interface {
	// Announced returns the announcements of the last minutes. It may repeat one.
	Announced(ctx context.Context, id vl2.NetworkID) []Announcement
}

// Announcement is an IPv4 address that a device has on its interface.
type Announcement struct {
	Device  vl1.Address
	Address netip.Addr // invalid: the device runs OSPF
}

// cutOffByFirstPolicy names what devices use without the network's knowledge. That follows from observations, so it is no part of a plan.
func (svc *Service) cutOffByFirstPolicy(ctx context.Context, before, after *network.Set, id vl2.NetworkID) []admin.Effect {
	watcher, ok := svc.presence.(AnnouncementWatcher)
	old, existed := before.Network(id)
	n, exists := after.Network(id)
	if !ok || !existed || !exists || old.Policy != "" || n.Policy == "" {
		return nil
	}
	return unrecordedEffects(after, n, watcher.Announced(ctx, id))
}

func unrecordedEffects(set *network.Set, n *network.Entry, announced []Announcement) (all []admin.Effect) {
	const mostNamed = 10
	announced = slices.DeleteFunc(announced, func(a Announcement) bool {
		d := set.DeviceOrEmpty(n.ID, a.Device)
		_, isHop := n.HopAt(a.Address)
		return !d.Authorized || isHop || slices.Contains(d.Addresses, a.Address) || slices.Contains(d.Shared, a.Address)
	})
	slices.SortFunc(announced, func(a, b Announcement) int {
		return cmp.Or(a.Address.Compare(b.Address), cmp.Compare(a.Device, b.Device))
	})
	announced = slices.Compact(announced)
	for _, a := range announced[:min(len(announced), mostNamed)] {
		label := set.DeviceOrEmpty(n.ID, a.Device).Label()
		e := admin.Effect{Kind: "policy-unknown-routes", Device: a.Device, Devices: 1}
		e.Text = fmt.Sprintf("%s runs OSPF, and the policy cuts off each range that the network has no route for: "+
			`add one with rootctl network set --add-route "RANGE through DEVICE", and a sentence`, label)
		if a.Address.IsValid() {
			e.Kind, e.Subject = "policy-unknown-address", a.Address.String()
			e.Text = fmt.Sprintf("the policy cuts off %s, which %s uses but has not got from the network: "+
				"record it at each holder with rootctl network device set --add-shared-address %[1]s", a.Address, label)
		}
		all = append(all, e)
	}
	if more := len(announced) - mostNamed; more > 0 {
		text := fmt.Sprintf("the policy cuts off %d more addresses or routers that the network does not know", more)
		all = append(all, admin.Effect{Kind: "policy-unknown-address", Text: text, Devices: more})
	}
	return all
}
