package controller

import (
	"context"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The answer to a change shows when its devices were last seen. Most changes are about one device, and the log knows which member has it.
// So the others need not be asked, and a member that is slow or dead does not delay the answer.

// seenWithoutAsking returns what this member knows of a device. isComplete reports that no other member can know more: the device is
// online here, or has never come to the root.
func (c *Controller) seenWithoutAsking(id vl2.NetworkID, a vl1.Address) (_ map[vl1.Address]observation, isComplete bool) {
	member, hasCome := c.memberOf(a)
	d := c.devices.find(deviceKey{id, a})
	switch {
	case c.cluster == nil:
		return nil, false
	case d == nil:
		return nil, !hasCome
	}
	here := observation{asked: d.asked.Load() + c.view.State().Offsets.Date, version: d.version.Load(), member: c.cluster.Name()}
	return map[vl1.Address]observation{a: here}, member == c.cluster.ID() && c.isOnline(here)
}

// seenOfSome is [Controller.seen] for a list of devices. For a single one, it asks its member first.
func (c *Controller) seenOfSome(ctx context.Context, n *network.Entry, devices []vl1.Address) map[vl1.Address]observation {
	first, last := slices.Min(devices), slices.Max(devices)
	if member, _ := c.memberOf(first); first == last && member != 0 {
		if seen, _ := c.seenBy(ctx, member, n, first, last); c.isOnline(seen[first]) {
			return seen
		}
	}
	return c.seen(ctx, n, first, last) // it is offline, or has moved since its last request
}

// memberOf returns the member that has a device in the log, or 0. hasCome reports whether the root or its upstream knows the device.
func (c *Controller) memberOf(a vl1.Address) (member table.MemberID, hasCome bool) {
	var words table.Words
	if !c.view.PeerHot(a, &words) {
		return 0, c.upstream != nil && c.upstream(a) != nil
	}
	for _, v6 := range [2]bool{false, true} {
		if member, ok := c.view.State().AttachedIn(&words, v6); ok {
			return member, true
		}
	}
	return 0, true
}

func (c *Controller) isOnline(o observation) bool { return c.date()-o.asked < onlineFor }
