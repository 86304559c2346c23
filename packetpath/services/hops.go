package services

import (
	"context"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// The root answers ARP and neighbour discovery for the next hop of a route with the MAC of a gateway, as VRRP does. These frames and the
// probes of gateways are not subject to the rules of the network: the configuration of each device lets them pass.

// GatewayController is implemented by a [Controller] that chooses and monitors gateways.
type GatewayController interface {
	// Bindings returns the gateways behind the next hops of a device.
	Bindings(id vl2.NetworkID, device vl1.Address) []gateway.Binding
	// ProbeAnswered takes the answer to a probe: see [gateway.Monitor.Answered].
	ProbeAnswered(k gateway.Key, token uint32, isForwarded bool)
}

// virtualAddresses returns the next hops of a network, and the addresses from which the root probes its gateways.
func virtualAddresses(n *network.Network, hops []gateway.Hop) (all []netip.Addr) {
	for _, hop := range hops {
		source, link := n.Prober(hop.Address)
		all = append(all, hop.Address, hop.Routable, source, link)
	}
	all = slices.DeleteFunc(all, func(ip netip.Addr) bool { return !ip.IsValid() })
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// nodeWithHops returns the node of a network that has next hops, or nil.
func (s *Services) nodeWithHops(id vl2.NetworkID) *node {
	if nodes := s.nodes.Load(); nodes != nil && (*nodes)[id] != nil && len((*nodes)[id].conf.Load().virtual) > 0 {
		return (*nodes)[id]
	}
	return nil
}

// AnnounceHops tells a device which MACs have its next hops. It waits for room in the queue, because a switch concerns all devices at once.
func (s *Services) AnnounceHops(ctx context.Context, id vl2.NetworkID, device vl1.Address) {
	if n := s.nodeWithHops(id); n != nil {
		select {
		case s.worker(device).announcements <- outdated{n, device}:
		case <-ctx.Done():
		}
	}
}

// announceHops uses gratuitous ARP, because Linux ignores an ordinary reply within a second after the last one.
func (c *worker) announceHops(o outdated) {
	c.now = wait.Millis()
	n, set := o.node, c.View.State().Networks
	d, record := c.flows.recall(set, n.id, o.device)
	if d == nil {
		return
	}
	for _, binding := range c.gateways.Bindings(n.id, o.device) {
		owner := mac(n.id.MAC(binding.Gateway))
		if binding.Gateway == 0 { // the packets must not go on to the last gateway; with its own MAC, they never leave the device
			owner = mac(n.id.MAC(record.Address))
		}
		if hop := binding.Hop; hop.Is4() {
			c.sendUnfiltered(n, set, d, mac{}, etherARP, appendARP(owner, hop.As4(), append(owner[:], hop.AsSlice()...)))
		} else {
			c.sendUnfiltered(n, set, d, mac{}, etherIPv6, appendAdvertisement(owner, hop, netip.IPv6Unspecified()))
		}
	}
}

// answerForVirtual answers a request for the MAC of a next hop, or of the source of probes. It reports whether the frame is such a request.
func (c *worker) answerForVirtual(n *node, set *network.Set, d *device, behind mac, etherType uint16, b []byte) bool {
	conf, ip := n.conf.Load(), askedFor(etherType, b)
	if !ip.IsValid() || !slices.Contains(conf.virtual, ip) {
		return false
	}
	owner := n.mac
	if _, link := conf.Prober(ip); ip != link || !conf.HasGateway(d.id.Address) {
		bindings := c.gateways.Bindings(n.id, d.id.Address)
		i := slices.IndexFunc(bindings, func(binding gateway.Binding) bool { return binding.Hop == ip && binding.Gateway != 0 })
		if i < 0 {
			c.counters.inc(Ignored)
			return true
		}
		owner = mac(n.id.MAC(bindings[i].Gateway))
	}
	reply := arpReply
	if etherType == etherIPv6 {
		reply = advertisement
	}
	if answer := reply(b, owner, netip.Addr.IsValid); answer != nil {
		c.counters.inc(Answered)
		c.sendUnfiltered(n, set, d, behind, etherType, answer)
	}
	return true
}

// askedFor returns the address that an ARP request or a neighbour solicitation is about. It is invalid for other frames.
func askedFor(etherType uint16, b []byte) netip.Addr {
	switch {
	case etherType == etherARP && len(b) >= arpSize && string(b[:len(arpRequest)]) == arpRequest:
		return netip.AddrFrom4([4]byte(b[24:]))
	case etherType == etherIPv6 && len(b) >= ipv6Header+24 && b[6] == protoICMPv6 && b[ipv6Header] == solicitation:
		return netip.AddrFrom16([16]byte(b[48:]))
	}
	return netip.Addr{}
}
