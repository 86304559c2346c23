package controller

import (
	"context"
	"net/netip"

	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// ConfirmsConfiguration sends an authorized device its configuration, at whichever member serves it, and reports whether the device
// confirms it. That takes up to two seconds. It is the first step of [Controller.Why], without test packets.
func (c *Controller) ConfirmsConfiguration(ctx context.Context, id vl2.NetworkID, a vl1.Address) bool {
	state := c.view.State()
	n, exists := state.Networks.Network(id)
	if d, known := state.Networks.Device(id, a); !exists || !known || !d.HasAccess(c.date()) {
		return false
	}
	// With a service as the other end, only the sender is asked. A flow needs addresses, although no packet has them.
	in := &inquiry{Controller: c, ctx: ctx, state: state, entry: n, service: "none"}
	source, dest := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	root := c.self.Address
	flow := &why.Flow{Protocol: why.ICMP, Network: id, Root: root, Sender: a, Receiver: root}
	flow.Source, flow.Dest, flow.Hop = source, dest, dest
	seen := in.Observe(flow, false).Sender
	return seen.Seen.Has(why.Configured) && !seen.Behind
}
