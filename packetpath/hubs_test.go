package packetpath_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// reasons returns why the client's member has reset it, the latest reason first.
func (c *client) reasons() (all []string) {
	for _, r := range slices.DeleteFunc(c.at.Root.Resets(c.ID.Address), func(r admin.Reset) bool { return !r.Sent }) {
		all = append(all, r.Reason)
	}
	return all
}

// admitHub makes a network with a bridge and its user.
func (l *lab) admitHub(hub, user *client) {
	l.Apply(&fsm.Network{Change: network.Change{Op: network.NetworkCreate, To: network.Network{ID: lan}}})
	l.Apply(authorize(user.ID.Address, true))
	bridge := network.Device{Network: lan, Address: hub.ID.Address, Authorized: true, Bridge: true}
	l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceBridge | network.DeviceAuthorized, To: bridge}}})
}

// No member has seen the hub and its users talk to each other, as after a restart of all members.
func TestUsersOfAHubAreFoundInTheLog(t *testing.T) {
	for _, c := range []struct {
		name, level string
		set         network.Fields
		device      network.Device
		near, far   []string // the reasons for the users at the hub's member, and at the other one
	}{
		{name: "a laptop", level: "7"},
		{"a bridge", "7", network.DeviceBridge, network.Device{Bridge: true}, []string{"hub_changed"}, []string{"hub_changed"}},
		{"a watched server", "7", network.DeviceWatch, network.Device{WatchSeconds: 300}, []string{"hub_changed"}, []string{"hub_changed"}},
		{"before the finalization", "6", network.DeviceBridge, network.Device{Bridge: true}, []string{"hub_changed"}, []string{"passed_on"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCluster(t, 2, nil, func(l *lab) {
				l.rescue(nil) // publishes a planet
				l.Apply(&fsm.Set{Key: "feature_level", Value: c.level})
				l.Apply(&fsm.Network{Change: network.Change{Op: network.NetworkCreate, To: network.Network{ID: lan}}})
				hub, stranger := l.clientAt(0, 1, "192.0.2.7:40000").attach(), l.clientAt(0, 2, "192.0.2.8:40000").attach()
				near, far := l.clientAt(0, 3, "192.0.2.9:40000").attach(), l.clientAt(1, 4, "192.0.2.10:40000").attach()
				l.Apply(authorize(near.ID.Address, true))
				l.Apply(authorize(far.ID.Address, true))
				device := c.device
				device.Network, device.Address, device.Authorized = lan, hub.ID.Address, true
				l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: c.set | network.DeviceAuthorized, To: device}}})

				hub.roam("198.51.100.7:40000")
				var answering sync.WaitGroup
				for _, user := range []*client{near, far, stranger} {
					answering.Go(func() { user.reports() })
				}
				answering.Wait()
				time.Sleep(10 * time.Second)
				if !slices.Equal(near.reasons(), c.near) || !slices.Equal(far.reasons(), c.far) || len(stranger.reasons()) > 0 {
					t.Errorf("the users were reset for %v and %v, want %v and %v; a device outside the network for %v",
						near.reasons(), far.reasons(), c.near, c.far, stranger.reasons())
				}
			})
		})
	}
}

// A member that has restarted does not know who talks to whom. In a small network it need not.
func TestSmallNetworkStandsInForLostPartners(t *testing.T) {
	for _, c := range []struct {
		name           string
		hasRestarted   bool
		furtherDevices int
		resets         int // after two roams
	}{
		{name: "the member knows the partners"},
		{name: "it has lost them", hasRestarted: true, resets: 1},
		{name: "the network is large", hasRestarted: true, furtherDevices: 100},
	} {
		t.Run(c.name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				l.rescue(nil) // publishes a planet
				l.Apply(&fsm.Network{Change: network.Change{Op: network.NetworkCreate, To: network.Network{ID: lan}}})
				laptop, other := l.client(1, "192.0.2.7:40000").attach(), l.client(2, "192.0.2.8:40000").attach()
				l.Apply(authorize(laptop.ID.Address, true))
				l.Apply(authorize(other.ID.Address, true))
				for i := range c.furtherDevices {
					l.Apply(authorize(vl1.Address(0x10_0000_0000+uint64(i)), true))
				}
				if c.hasRestarted {
					l.nodes[0].restart()
					laptop.reports()
					other.reports()
				}
				for _, address := range []string{"198.51.100.7:40000", "203.0.113.7:40000"} {
					time.Sleep(time.Minute)
					laptop = laptop.roam(address)
					other.reports()
					time.Sleep(5 * time.Second)
					other.reports()
				}
				if got := other.reasons(); len(got) != c.resets {
					t.Errorf("the other device was reset for %v, want %d times", got, c.resets)
				}
			})
		})
	}
}
