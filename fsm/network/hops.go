package network

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The routes to a range through gateways lead to a virtual next hop. Clients take only an IPv4 next hop that is in their subnet. So the
// state machine reserves one in the log entry that adds the route, whichever command, file or restore that is. In IPv6, package nexthop
// computes a link-local address.

// Hop is an IPv4 address that is reserved for routes through gateways.
type Hop struct {
	Target  netip.Prefix // of the routes; invalid: members probe gateways from the address
	Address netip.Addr
	Added   int64 // ms since 1970
}

const (
	// maxRetiredHops is how many next hops stay reserved after their routes are gone. Former gateways may still answer for them.
	maxRetiredHops = 4
	// hopYieldsFor is the time, in ms, in which a new hop moves away if an operator gives its address to a device or a service. A
	// network file sets the routes before the addresses of the devices.
	hopYieldsFor = 60_000
)

func (n *Network) reservedFor(target netip.Prefix) netip.Addr {
	if i := slices.IndexFunc(n.Hops, func(h Hop) bool { return h.Target == target }); i >= 0 {
		return n.Hops[i].Address
	}
	return netip.Addr{}
}

// NextHop returns the virtual next hop of the routes to a range. It is invalid if the network has none for it.
func (n *Network) NextHop(target netip.Prefix) netip.Addr {
	if target.Addr().Is6() {
		return nexthop.Of(n.ID, target)
	}
	return n.reservedFor(target)
}

// Prober returns the address from which members probe gateways, in the IP version of another address. link is where a gateway sends the
// answers. In IPv4 they are the same, and invalid if the network has no such address.
func (n *Network) Prober(like netip.Addr) (source, link netip.Addr) {
	if like.Is6() {
		return nexthop.Prober(n.ID)
	}
	source = n.reservedFor(netip.Prefix{})
	return source, source
}

// HopAt returns the hop that has an address.
func (n *Network) HopAt(ip netip.Addr) (Hop, bool) {
	if i := slices.IndexFunc(n.Hops, func(h Hop) bool { return h.Address == ip }); i >= 0 {
		return n.Hops[i], true
	}
	return Hop{}, false
}

// Purpose describes what the address is reserved for.
func (h Hop) Purpose() string {
	if !h.Target.IsValid() {
		return "the probes of gateways"
	}
	return "the next hop of the route to " + h.Target.String()
}

func (h Hop) refusal() error {
	return fmt.Errorf("%w address %s: it is reserved for %s; choose another one", ErrInvalid, h.Address, h.Purpose())
}

// hopTargets returns the targets of the hops that a network needs.
func (n *Network) hopTargets() (targets []netip.Prefix) {
	for i := range n.GatewayRoutes {
		if target := n.GatewayRoutes[i].Target; target.Addr().Is4() && !slices.Contains(targets, target) {
			targets = append(targets, target)
		}
	}
	if len(targets) == 0 {
		return nil
	}
	return append([]netip.Prefix{{}}, targets...)
}

// withHops returns a copy of a network with the hops that its routes need. A hop keeps its address while the network routes that. A
// route for which no address is free has no hop, and gets one with the next change of the network.
func (s *Set) withHops(n *Network, now int64) *Network {
	next, targets := *n, n.hopTargets()
	next.Hops = nil
	retired := 0
	for _, h := range slices.Backward(n.Hops) {
		isUsed := slices.Contains(targets, h.Target)
		if !n.isOnLink(h.Address) || !isUsed && retired == maxRetiredHops {
			continue
		}
		if !isUsed {
			retired++
		}
		next.Hops = append(next.Hops, h)
	}
	slices.Reverse(next.Hops)
	for _, target := range targets {
		if next.reservedFor(target).IsValid() {
			continue
		}
		if ip := s.freeForHop(&next, target); ip.IsValid() {
			next.Hops = append(next.Hops, Hop{target, ip, now})
		}
	}
	return &next
}

// isOnLink reports whether a machine can have an IPv4 address in a subnet of the network.
func (n *Network) isOnLink(ip netip.Addr) bool {
	isSubnet := func(r vl2.Route) bool { return !r.Via.IsValid() && r.Target.Bits() > 0 && r.Target.Contains(ip) }
	return n.Reaches(ip) && slices.ContainsFunc(n.Routes, isSubnet)
}

// freeForHop returns an address for a new hop. The search starts at a hash of the target, so that the result seldom depends on other
// changes: see [Set.WithHopsFor].
func (s *Set) freeForHop(n *Network, target netip.Prefix) netip.Addr {
	const attempts = 8
	for i := range vl1.Address(attempts) {
		ip, _ := s.free(n, vl1.Address(nexthop.Hash(n.ID, target))+i, true, false)
		if ip.IsValid() && n.isOnLink(ip) && !n.mentions(ip) && !n.UsualForRouter(ip) {
			return ip
		}
	}
	if ip := s.freeInPools(n, true); ip.IsValid() && n.isOnLink(ip) {
		return ip
	}
	return netip.Addr{}
}

// WithHopsFor returns a forecast of a network after it has got routes to some ranges. The install command of a gateway needs their next
// hops before it adds these routes.
func (s *Set) WithHopsFor(n *Network, targets []netip.Prefix) *Network {
	next := *n
	next.GatewayRoutes = slices.Clone(n.GatewayRoutes)
	for _, target := range targets {
		next.GatewayRoutes = append(next.GatewayRoutes, GatewayRoute{Target: target})
	}
	return s.get().withHops(&next, 0)
}

// ReserveHops gives the routes of all networks their hops, in the entry that raises the feature level to [NextHopLevel].
func (w *Writer) ReserveHops(index uint64, now int64) {
	w.begin(index, now)
	w.level = max(w.level, NextHopLevel)
	for _, n := range slices.Collect(w.s.Networks()) {
		w.updateHops(n.Network)
	}
}

// updateHops stores a network with the hops that it needs, if it has others. Its revision stays, because no setting changes.
func (w *Writer) updateHops(n *Network) {
	if w.level < NextHopLevel {
		return
	}
	stored, _ := w.s.Network(n.ID)
	if next := w.s.withHops(n, w.now); !slices.Equal(next.Hops, stored.Hops) {
		next.Changed = w.index
		w.putNetwork(next)
	}
}

// keptHops returns the hops of a network without the new and the retired ones whose addresses an operator wants.
func (w *Writer) keptHops(n *Network, isWanted func(netip.Addr) bool) []Hop {
	return slices.DeleteFunc(slices.Clone(n.Hops), func(h Hop) bool {
		return isWanted(h.Address) && (w.now-h.Added < hopYieldsFor || !slices.Contains(n.hopTargets(), h.Target))
	})
}

// yieldHops moves such hops away from the addresses of a device.
func (w *Writer) yieldHops(n *Network, d *Device) {
	kept := w.keptHops(n, func(ip netip.Addr) bool { return slices.Contains(d.Addresses, ip) })
	if len(kept) == len(n.Hops) {
		return
	}
	without := *n
	without.Hops = kept
	w.updateHops(&without) // the old addresses are still taken, so it finds others
}

func (w *wire) hop(h *Hop) {
	hasTarget := h.Target.IsValid()
	w.flag(&hasTarget)
	if hasTarget {
		w.prefix(&h.Target)
		if !h.Target.IsValid() {
			w.fail("the target of a next hop is not a prefix")
		}
	}
	w.ip(&h.Address)
	uvarint(w, &h.Added)
}
