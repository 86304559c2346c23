package controller

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// A device shows its tags to another one once after each configuration. The other one ignores them if it has got some in the last second,
// as after two quick changes. A new right would then wait for the next configuration, up to a minute. So one with new tags is sent twice.
const (
	tagsAgainAfter = 1500 // ms
	// tagsAfterRoutes is for a further one. A client stands still for seconds while it removes routes, and then reads all that has come.
	tagsAfterRoutes = 12_000
)

// repeat is a configuration to push again.
type repeat struct {
	due     int64 // see [wait.Millis]
	network vl2.NetworkID
	device  vl1.Address // 0: all
}

func (f *follower) repeatNetwork(was, n *network.Entry) {
	differs := func(set network.Fields) bool { return was.BasisOf(set) != n.BasisOf(set) }
	if was.Network == n.Network || n.Policy == "" || !differs(netadmin.PolicyMeaning) {
		return
	}
	f.addRepeat(repeat{due: wait.Millis() + tagsAgainAfter, network: n.ID})
	if differs(network.NetworkRoutes | network.NetworkGatewayRoutes) {
		f.addRepeat(repeat{due: wait.Millis() + tagsAfterRoutes, network: n.ID})
	}
}

func (f *follower) addRepeat(r repeat) {
	at := len(f.repeats)
	for at > 0 && f.repeats[at-1].due > r.due {
		at--
	}
	f.repeats = slices.Insert(f.repeats, at, r)
}

// repeatDevice takes nil for a device that is new.
func (f *follower) repeatDevice(set *network.Set, was, d *network.Device) {
	if n, ok := set.Network(d.Network); ok && reach.ChangesTags(n.Network, was, d) {
		f.addRepeat(repeat{wait.Millis() + tagsAgainAfter, d.Network, d.Address})
	}
}

func (f *follower) pushAgain(now int64) {
	for len(f.repeats) > 0 && f.repeats[0].due <= now {
		r := f.repeats[0]
		if f.repeats = f.repeats[1:]; r.device == 0 {
			f.spreader.add(r.network, 0, nil)
		} else if f.root.Reaches(r.device) {
			f.enqueue(push{network: r.network, device: r.device})
		}
	}
}
