package controller

import (
	"context"
	"maps"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Devices count as online when they ask for their configuration, and they do that only once a minute. After a start or a takeover, working
// devices would be listed as offline until then. Contact with the root does not show that a device is still in a network. So the member
// asks each device for its certificate of membership, which only a device in the network presents.

const (
	rollCallEvery = time.Second
	rollCallFor   = 70 * time.Second // by then, each device has asked by itself
)

// rollCall asks the silent devices of networks that are new at this member, until ctx ends.
func (c *Controller) rollCall(ctx context.Context, root *packetpath.Root) {
	var old *network.Set
	until := map[vl2.NetworkID]time.Time{}
	for pause := rollCallEvery; wait.For(ctx, pause); {
		nets, began := c.view.State().Networks, time.Now()
		if nets != old {
			for n := range nets.Networks() {
				if _, known := old.Network(n.ID); !known {
					until[n.ID] = began.Add(rollCallFor)
				}
			}
			old = nets
		}
		maps.DeleteFunc(until, func(_ vl2.NetworkID, end time.Time) bool { return began.After(end) })
		for id := range until {
			c.callDevices(ctx, root, nets, id)
		}
		pause = max(rollCallEvery, 20*time.Since(began)) // at most 5 % of a processor, however many devices there are
	}
}

// callDevices asks each device once that is attached here and has not asked for the network.
func (c *Controller) callDevices(ctx context.Context, root *packetpath.Root, nets *network.Set, id vl2.NetworkID) {
	for d := range nets.Devices(id) {
		if !d.Authorized || !d.HasKey || !root.Reaches(d.Address) {
			continue
		}
		if seen := c.devices.get(deviceKey{id, d.Address}); seen.asked.Load() != 0 || seen.called.Swap(true) {
			continue
		}
		select {
		case c.bulk <- push{network: id, device: d.Address, rollCall: true}:
		case <-ctx.Done():
			return
		}
	}
}

// call asks a device for its certificate.
func (w *worker) call(p *push) {
	w.expectCertificates()
	if !w.out.PushRefusal(p.device, p.network, vl1.ErrorNeedMembership) {
		w.devices.get(deviceKey{p.network, p.device}).called.Store(false)
	}
}

// answeredCall records that a device is in its network, unless it has asked already.
func (c *Controller) answeredCall(seen *device, record *network.Device) {
	if !seen.called.Load() || !seen.asked.CompareAndSwap(0, time.Now().UnixMilli()) {
		return
	}
	seen.in.Store(record.Authorized)
	if peer, ok := c.root.Load().Peer(record.Address); ok {
		seen.version.Store(uint64(peer.Major)<<32 | uint64(peer.Minor)<<16 | uint64(peer.Revision))
	}
}
