package snapshot

import (
	"cmp"
	"iter"
	"strconv"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

// CompareNetworks returns what differs between the networks of two states. It lists up to limit networks and as many devices; 0: all.
func CompareNetworks(old, next *network.Set, limit int) *admin.NetworksDiff {
	c := &comparison{limit: limit}
	c.Networks.Listed, c.Devices.Listed = []admin.NetworkDiff{}, []admin.DeviceDiff{}
	for x, y := range merge(old.Networks(), next.Networks(), func(a, b *network.Entry) bool { return a.ID < b.ID }) {
		n := cmp.Or(y, x)
		c.network(x, y, n)
		for d, e := range merge(old.Devices(n.ID), next.Devices(n.ID), func(a, b *network.Device) bool { return a.Address < b.Address }) {
			c.device(n, unlessPending(d), unlessPending(e), x == nil || y == nil)
		}
	}
	return &c.NetworksDiff
}

type comparison struct {
	admin.NetworksDiff
	limit int
}

// merge yields the elements of two ascending sequences in pairs. One of a pair is nil if the other sequence has no such element.
func merge[T any](a, b iter.Seq[*T], less func(a, b *T) bool) iter.Seq2[*T, *T] {
	return func(yield func(a, b *T) bool) {
		next, stop := iter.Pull(b)
		defer stop()
		y, _ := next()
		for x := range a {
			for ; y != nil && less(y, x); y, _ = next() {
				if !yield(nil, y) {
					return
				}
			}
			if y == nil || less(x, y) {
				if !yield(x, nil) {
					return
				}
				continue
			}
			if !yield(x, y) {
				return
			}
			y, _ = next()
		}
		for ; y != nil; y, _ = next() {
			if !yield(nil, y) {
				return
			}
		}
	}
}

// unlessPending returns nil for a device that waits for authorization: such devices come and go.
func unlessPending(d *network.Device) *network.Device {
	if d != nil && d.Pending() {
		return nil
	}
	return d
}

func (c *comparison) room(listed int) bool {
	if c.limit == 0 || listed < c.limit {
		return true
	}
	c.Truncated = true
	return false
}

func (c *comparison) network(old, next, n *network.Entry) {
	d, all := admin.NetworkDiff{ID: n.ID, Name: n.Name}, &c.Networks
	switch {
	case old == nil:
		d.What, d.Changes = "created", changes{{What: "authorized devices", New: strconv.Itoa(next.Authorized)}}
		all.Created++
	case next == nil:
		d.What, d.Changes = "deleted", changes{{What: "authorized devices", Old: strconv.Itoa(old.Authorized)}}
		all.Deleted++
	default:
		if d.Changes = networkChanges(old.Network, next.Network); len(d.Changes) == 0 {
			all.Unchanged++
			return
		}
		d.What = "changed"
		all.Changed++
	}
	if c.room(len(all.Listed)) {
		all.Listed = append(all.Listed, d)
	}
}

// device compares a device. With whole, the network was created or deleted as a whole, and its devices are not listed.
func (c *comparison) device(n *network.Entry, old, next *network.Device, whole bool) {
	if old == nil && next == nil {
		return
	}
	all, what := &c.Devices, "changed"
	var differences changes
	if !whole {
		differences = deviceChanges(n.Network, old, next)
	}
	switch {
	case old == nil:
		what = "added"
		all.Added++
	case next == nil:
		what = "removed"
		all.Removed++
	case len(differences) == 0:
		all.Unchanged++
		return
	default:
		all.Changed++
	}
	was, is := old != nil && old.Authorized, next != nil && next.Authorized
	if is && !was {
		all.Authorized++
	}
	if was && !is {
		all.ShutOut++
	}
	if whole || !c.room(len(all.Listed)) {
		return
	}
	d := cmp.Or(next, old)
	all.Listed = append(all.Listed, admin.DeviceDiff{
		Network: n.ID, NetworkName: n.Name, Address: d.Address, Name: d.Name, What: what, Changes: differences,
	})
}

type changes []admin.Difference

func (c *changes) add(d network.Difference) {
	*c = append(*c, admin.Difference{What: d.Field, Old: d.BriefBefore, New: d.BriefAfter})
}

func networkChanges(old, next *network.Network) (c changes) {
	rulesDiffer := false
	for _, d := range network.DiffNetworks(old, next) {
		rulesDiffer = rulesDiffer || d.Field == network.FieldRules
		if d.Field != network.FieldRulesText || !rulesDiffer {
			c.add(d)
		}
	}
	return c
}

// deviceChanges compares two states of a device. nil means that the device does not exist.
func deviceChanges(n *network.Network, old, next *network.Device) (c changes) {
	for _, d := range network.DiffDevices(n, old, next) {
		switch {
		case next == nil && d.Field != network.FieldState: // the settings of a removed device do not matter
		case old == nil && d.Field == network.FieldName: // the name has a column of its own
		case d.Field == network.FieldIdentity && (d.Before == "" || d.After == ""): // a device gets its identity when it first connects
		case d.Field == network.FieldState:
			d.BriefBefore, d.BriefAfter = stateInJSON(d.BriefBefore), stateInJSON(d.BriefAfter)
			c.add(d)
		default:
			c.add(d)
		}
	}
	return c
}

// stateInJSON returns the value that released versions have for a state of a device.
func stateInJSON(state string) string {
	if state == admin.DeviceBlocked {
		return "shut out"
	}
	return state
}
