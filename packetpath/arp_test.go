package packetpath_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// assignAddress makes a network in which a client has an address, and returns the group for ARP of that.
func (l *lab) assignAddress(owner *client) vl1.Group {
	l.Apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: lan}})
	assigned := []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	device := network.Device{Network: lan, Address: owner.ID.Address, Authorized: true, Addresses: assigned}
	l.Apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceAddresses, To: device}}})
	return vl1.Group{Network: uint64(lan), MAC: [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, ADI: 0x0a000001}
}

// A standby has taken over the address of another device, as with VRRP. An ARP request must reach both, from any member.
func TestARPFindsEachUserOfAnAddress(t *testing.T) {
	const members = 5
	for name, c := range map[string]struct {
		levelAtLike, levelAtRequest string
		before                      time.Duration // the subscription
		asksOthers                  bool
	}{
		"level 7":                    {"7", "7", 3 * time.Minute, true},
		"level 8":                    {"8", "8", 3 * time.Minute, false},
		"subscribed before finalize": {"7", "8", 3 * time.Minute, true},
		"members have just started":  {"8", "8", 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, members, nil, func(l *lab) {
				l.Apply(&fsm.Set{Key: "feature_level", Value: c.levelAtLike})
				time.Sleep(c.before)
				owner, standby := l.clientAt(0, 1, "192.0.2.1:1").attach(), l.clientAt(1, 2, "192.0.2.2:1").attach()
				group := l.assignAddress(owner)
				l.Apply(authorize(standby.ID.Address, true))
				standby.send(vl1.AppendMulticastLike(standby.Packet(vl1.VerbMulticastLike), group))
				l.Apply(&fsm.Set{Key: "feature_level", Value: c.levelAtRequest})
				want := slices.Sorted(slices.Values([]vl1.Address{owner.ID.Address, standby.ID.Address}))

				messages := func() (n uint64) {
					synctest.Wait()
					for _, member := range l.nodes {
						n += member.messagesFromMembers()
					}
					return n
				}
				for i := range members {
					asker := l.clientAt(i, 3+i, fmt.Sprintf("192.0.2.%d:1", 3+i)).attach()
					before := messages()
					if got := slices.Sorted(maps.Keys(asker.gather(group, 33))); !slices.Equal(got, want) {
						t.Errorf("member %d: %v, want %v", i+1, got, want)
					}
					if n := messages() - before; (n > 0) != c.asksOthers {
						t.Errorf("member %d: %d messages between members", i+1, n)
					}
				}
			})
		})
	}
}

func TestSubscriptionOfAStrangerStaysAtItsHomes(t *testing.T) {
	inCluster(t, 5, nil, func(l *lab) {
		l.Apply(&fsm.Set{Key: "feature_level", Value: "8"})
		group := l.assignAddress(l.clientAt(0, 1, "192.0.2.1:1").attach())
		stranger := l.clientAt(1, 2, "192.0.2.2:1").attach()
		stranger.send(vl1.AppendMulticastLike(stranger.Packet(vl1.VerbMulticastLike), group))
		synctest.Wait()
		kept := 0
		for _, member := range l.nodes {
			kept += member.Root.Stats().Groups.Pairs
		}
		if kept != 2 {
			t.Errorf("%d members keep it, want 2", kept)
		}
	})
}
