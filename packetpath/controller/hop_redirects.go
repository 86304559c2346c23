package controller

import (
	"encoding/binary"
	"hash/crc32"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// From [gateway.RedirectLevel] on, rules in the configuration of a device bind each next hop to the chosen gateway:
//
//	a question for the MAC of the hop      goes to that gateway, too, so it needs no member
//	an answer from any other device        is dropped
//	a packet to another gateway's MAC      goes to the chosen one, so the system of the device need not notice a switch
//
// The hop has the MAC of a gateway, and no fixed one of its own. A client shows its tags only to a device whose MAC it sends to, so a
// gateway would judge redirected frames by old tags. And only a gateway that was set up for it takes frames for another MAC.
//
// No gateway is the target of a rule in its own configuration: its client would then take every match of a tag for true.

// Places of the last four bytes of an address in a frame.
const (
	arpSenderAt       = 14
	arpTargetAt       = 24
	discoveryTargetAt = 60
)

var (
	acceptFrame = vl2.Rule{Type: vl2.ActionAccept}
	dropFrame   = vl2.Rule{Type: vl2.ActionDrop}
	isInbound   = vl2.Rule{Type: vl2.MatchTraits, Mask: vl2.TraitInbound}
	isOutbound  = negated(isInbound)
	isUnicast   = negated(vl2.Rule{Type: vl2.MatchTraits, Mask: vl2.TraitMulticast})
	isARP       = vl2.Rule{Type: vl2.MatchEtherType, Value: etherARP}

	linkLocalRanges = []netip.Prefix{netip.MustParsePrefix("169.254.0.0/16"), netip.MustParsePrefix("fe80::/10")}
)

func negated(r vl2.Rule) vl2.Rule {
	r.Not = true
	return r
}

func goesToMAC(id vl2.NetworkID, device vl1.Address) vl2.Rule {
	return vl2.Rule{Type: vl2.MatchMACDest, MAC: [6]byte(id.MAC(device))}
}

func goesToRange(p netip.Prefix) vl2.Rule {
	if p.Addr().Is4() {
		return vl2.Rule{Type: vl2.MatchIPv4Dest, Prefix: p}
	}
	return vl2.Rule{Type: vl2.MatchIPv6Dest, Prefix: p}
}

// hasAddressAt matches the last four bytes of an address. Clients add 8 minus the bytes of a number to its position.
func hasAddressAt(offset uint16, ip netip.Addr) vl2.Rule {
	b := ip.As16()
	value := uint64(binary.BigEndian.Uint32(b[12:]))
	return vl2.Rule{Type: vl2.MatchInteger, Position: offset - 4, Bits: 32, From: value, To: value}
}

// hopRules builds the rules that bind the next hops of one device.
type hopRules struct {
	network *network.Network
	root    vl1.Address
	routes  []vl2.Route    // of the configuration
	own     []netip.Prefix // the addresses of the device
}

// of returns the rules of each next hop that the routes use. Those of default routes come first, because not all may fit.
func (h *hopRules) of(bindings []gateway.Binding) (all [][]vl2.Rule) {
	for i := range bindings {
		b := &bindings[i]
		if !slices.ContainsFunc(h.routes, func(r vl2.Route) bool { return r.Target == b.Target && r.Via == b.Hop }) {
			continue
		}
		rules := slices.Concat(answerRules(b), questionRules(b), h.packetRules(b))
		if b.Target.Bits() == 0 {
			all = slices.Insert(all, 0, rules)
		} else {
			all = append(all, rules)
		}
	}
	return all
}

// answerRules let only the chosen gateway name the MAC of a next hop. An earlier rule has accepted the frames of the root.
func answerRules(b *gateway.Binding) []vl2.Rule {
	fromOthers := negated(vl2.Rule{Type: vl2.MatchSource, Address: b.Gateway})
	if b.Hop.Is4() {
		return []vl2.Rule{isARP, hasAddressAt(arpSenderAt, b.Hop), fromOthers, dropFrame}
	}
	return []vl2.Rule{
		{Type: vl2.MatchICMP, Value: neighbourAdvertisement},
		hasAddressAt(discoveryTargetAt, b.Hop),
		{Type: vl2.MatchIPv6Source, Prefix: hostPrefix(b.Hop), Or: true}, // a solicitation changes the MAC of its source
		fromOthers,
		dropFrame,
	}
}

// questionRules bring the questions for the MAC of a next hop to the chosen gateway. A broadcast also goes on to the root, which answers
// for a gateway that does not. A unicast question must not reach the former gateway, whose answer would confirm the old MAC.
func questionRules(b *gateway.Binding) []vl2.Rule {
	if b.Gateway == 0 {
		return nil
	}
	asks := []vl2.Rule{isARP, hasAddressAt(arpTargetAt, b.Hop), isOutbound}
	if b.Hop.Is6() {
		asks = []vl2.Rule{{Type: vl2.MatchICMP, Value: neighbourSolicitation}, hasAddressAt(discoveryTargetAt, b.Hop), isOutbound}
	}
	return slices.Concat(
		asks, []vl2.Rule{isUnicast, {Type: vl2.ActionRedirect, Address: b.Gateway}},
		asks, []vl2.Rule{{Type: vl2.ActionTee, Address: b.Gateway}},
		asks, []vl2.Rule{acceptFrame}, // a later tee of the network would replace this one
	)
}

// packetRules take the packets of a route away from the gateways that are not chosen. They leave alone what goes to other devices, such
// as the packets of a route that was added by hand.
func (h *hopRules) packetRules(b *gateway.Binding) (rules []vl2.Rule) {
	action, others := vl2.Rule{Type: vl2.ActionRedirect, Address: b.Gateway}, b.Others(h.network)
	switch {
	case b.Gateway == 0:
		action = dropFrame
	case !b.TakesRedirects:
		return nil
	case b.Hop.Is6(): // the apps for Android take the sender of an advertisement for its subject
		others = append(others, h.root)
	}
	if len(others) == 0 {
		return nil
	}
	for i, a := range others {
		match := goesToMAC(h.network.ID, a)
		match.Or = i > 0
		rules = append(rules, match)
	}
	rules = append(rules, isOutbound, goesToRange(b.Target))
	for _, narrower := range h.rangesWithin(b.Target) {
		rules = append(rules, negated(goesToRange(narrower)))
	}
	return append(rules, action)
}

// rangesWithin returns the parts of a range to which the device has another way.
func (h *hopRules) rangesWithin(target netip.Prefix) []netip.Prefix {
	all := slices.Clone(linkLocalRanges)
	for _, r := range h.routes {
		all = append(all, r.Target)
	}
	for _, own := range h.own {
		all = append(all, own.Masked())
	}
	all = slices.DeleteFunc(all, func(p netip.Prefix) bool { return p.Bits() <= target.Bits() || !target.Overlaps(p) })
	slices.SortFunc(all, netip.Prefix.Compare) // a range comes before those inside it
	var outermost []netip.Prefix
	for _, p := range all {
		if len(outermost) == 0 || !outermost[len(outermost)-1].Overlaps(p) {
			outermost = append(outermost, p)
		}
	}
	return outermost
}

// foreignMACRules keep a gateway from taking the frames for any MAC but those from which devices redirect to it.
func foreignMACRules(n *network.Network, served []gateway.Hop, device, root vl1.Address) []vl2.Rule {
	taken := []vl1.Address{device, root}
	for _, hop := range served {
		taken = append(taken, gateway.GatewaysTo(n, hop.Target)...)
	}
	slices.Sort(taken)
	rules := []vl2.Rule{isInbound, isUnicast}
	for _, a := range slices.Compact(taken) {
		rules = append(rules, negated(goesToMAC(n.ID, a)))
	}
	return append(rules, dropFrame)
}

// digestOfBindings changes when a device needs other rules for its next hops. It is 0 if there are none.
func digestOfBindings(bindings []gateway.Binding) uint32 {
	if len(bindings) == 0 {
		return 0
	}
	b := make([]byte, 0, 256)
	for i := range bindings {
		b, _ = bindings[i].Hop.AppendBinary(b) // it never fails
		b = binary.BigEndian.AppendUint64(b, uint64(bindings[i].Gateway))
		if bindings[i].TakesRedirects {
			b = append(b, 1)
		}
	}
	return max(crc32.ChecksumIEEE(b), 1)
}

// heldBindings is what a member knows of the rules for next hops that a device holds. Any goroutine may use it.
type heldBindings struct {
	// The upper half is the digest of the last ones that were sent: see [digestOfBindings]. The lower half is that of the ID of their push,
	// until the device has confirmed it.
	state atomic.Uint64
}

// answered notes the rules of an answer. If that is lost, the device asks again.
func (h *heldBindings) answered(digest uint32) { h.pushed(digest, 0) }

func (h *heldBindings) pushed(digest, update uint32) {
	h.state.Store(uint64(digest)<<32 | uint64(update))
}

func (h *heldBindings) confirmed(update uint32) {
	if state := h.state.Load(); uint32(state) == update {
		h.state.CompareAndSwap(state, state-uint64(update))
	}
}

func (h *heldBindings) forget() { h.state.Store(0) }

// suffice reports whether the device needs no push for the rules with a digest.
func (h *heldBindings) suffice(digest uint32) bool {
	return digest == 0 || h.state.Load() == uint64(digest)<<32
}
