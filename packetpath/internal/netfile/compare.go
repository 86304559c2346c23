package netfile

import (
	"github.com/rootd/rootd/transport/admin"
)

// Comparison lists the differences between two states of a network, as its file would show them.
type Comparison struct {
	Differences   []admin.FileDifference
	before, after *admin.Network // as written
}

// Compare begins with the settings and the services. before is nil for a new network.
func Compare(before, after *admin.Network) *Comparison {
	c := &Comparison{Differences: []admin.FileDifference{}, before: defaults(), after: AsWritten(after)}
	if before != nil {
		c.before = AsWritten(before)
	}
	c.add(admin.FileDifference{Kind: "network", ID: after.ID.String(), Name: after.Name}, before != nil, true,
		compareKeys(networkKeys, c.before, c.after))
	for _, s := range c.before.Services {
		if _, stays := after.Service(s.Name); !stays {
			c.add(admin.FileDifference{Kind: "service", ID: s.Name}, true, false, nil)
		}
	}
	for _, s := range after.Services {
		old, existed := c.before.Service(s.Name)
		if !existed {
			old = new(admin.NetworkService)
		}
		c.add(admin.FileDifference{Kind: "service", ID: s.Name}, existed, true, compareKeys(serviceKeys, old, &s))
	}
	return c
}

// Device adds the differences of a device. One of the two states may be nil.
func (c *Comparison) Device(before, after *admin.Device) {
	if after == nil {
		c.add(admin.FileDifference{Kind: "device", ID: before.Address.String(), Name: before.Name}, true, false, nil)
		return
	}
	old := &device{in: c.before}
	if before != nil {
		old.Device = *before
	}
	c.add(admin.FileDifference{Kind: "device", ID: after.Address.String(), Name: after.Name}, before != nil && !before.Waiting, true,
		compareKeys(deviceKeys, old, &device{*after, c.after}))
}

func (c *Comparison) add(d admin.FileDifference, existed, exists bool, settings []admin.SettingDifference) {
	switch d.Settings = settings; {
	case !existed:
		d.Action = admin.ActionAdd
	case !exists:
		d.Action = admin.ActionRemove
	case len(settings) > 0:
		d.Action = admin.ActionChange
	default:
		return
	}
	c.Differences = append(c.Differences, d)
}

func compareKeys[T any](keys []key[T], before, after *T) (all []admin.SettingDifference) {
	for _, k := range keys {
		if from, to := k.get(before), k.get(after); !equal(from, to) {
			all = append(all, admin.SettingDifference{Key: k.name, From: from, To: to})
		}
	}
	return all
}
