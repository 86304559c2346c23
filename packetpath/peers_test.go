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
	l.Apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
	l.Apply(authorize(user.ID.Address, true))
	bridge := network.Device{Network: lan, Address: hub.ID.Address, Authorized: true, Bridge: true}
	l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceBridge | network.DeviceAuthorized, To: bridge}}})
}

// Members of feature level 6 read only the messages that have no reason.
func TestAPeerAtAnotherMemberIsResetBelowFeatureLevel7(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		l.rescue(nil)
		l.Apply(&fsm.Set{Key: "feature_level", Value: "6"})
		roamer, far := l.clientAt(0, 1, "192.0.2.7:40000").attach(), l.clientAt(1, 2, "192.0.2.8:40000").attach()
		l.admitHub(roamer, far)
		before := l.nodes[0].messagesFromMembers()

		roamer.roam("198.51.100.7:40000")
		far.reports()
		time.Sleep(10 * time.Second)
		if receipts := l.nodes[0].messagesFromMembers() - before; receipts > 0 || !slices.Equal(far.reasons(), []string{"hub_changed"}) {
			t.Errorf("the peer was reset for %v, and its member has sent %d messages", far.reasons(), receipts)
		}
	})
}

// No member has seen the device and its peers talk to each other, as after a restart of all members.
func TestPeersOfADeviceThatRoamsAreFoundInTheLog(t *testing.T) {
	all := []string{"hub_changed"}
	for _, c := range []struct {
		name           string
		furtherDevices int
		set            network.Fields
		device         network.Device
		want           []string // the reasons for a peer at the same member, and for one at another member
	}{
		{name: "a laptop in a small network", want: all},
		{name: "a laptop in a large network", furtherDevices: 100},
		{"a bridge in a large network", 100, network.DeviceBridge, network.Device{Bridge: true}, all},
		{"a watched server in a large network", 100, network.DeviceWatch, network.Device{WatchSeconds: 300}, all},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCluster(t, 2, nil, func(l *lab) {
				l.rescue(nil) // publishes a planet
				l.Apply(&fsm.Set{Key: "feature_level", Value: "7"})
				l.Apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
				roamer, stranger := l.clientAt(0, 1, "192.0.2.7:40000").attach(), l.clientAt(0, 2, "192.0.2.8:40000").attach()
				near, far := l.clientAt(0, 3, "192.0.2.9:40000").attach(), l.clientAt(1, 4, "192.0.2.10:40000").attach()
				l.Apply(authorize(near.ID.Address, true))
				l.Apply(authorize(far.ID.Address, true))
				for i := range c.furtherDevices {
					l.Apply(authorize(vl1.Address(0x10_0000_0000+uint64(i)), true))
				}
				device := c.device
				device.Network, device.Address, device.Authorized = lan, roamer.ID.Address, true
				l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: c.set | network.DeviceAuthorized, To: device}}})

				roamer.roam("198.51.100.7:40000")
				var answering sync.WaitGroup
				for _, peer := range []*client{near, far, stranger} {
					answering.Go(func() { peer.reports() })
				}
				answering.Wait()
				time.Sleep(10 * time.Second)
				if !slices.Equal(near.reasons(), c.want) || !slices.Equal(far.reasons(), c.want) || len(stranger.reasons()) > 0 {
					t.Errorf("the peers were reset for %v and %v, want %v; a device outside the network for %v",
						near.reasons(), far.reasons(), c.want, stranger.reasons())
				}
			})
		})
	}
}
