// Package nexthop computes the virtual IPv6 addresses of routes through gateways.
//
// A client never changes the gateway of a route that it holds. So the route leads to a virtual next hop, as in VRRP, and the cluster tells
// each device which MAC has that address. In IPv6 the next hop is link-local, and a hash of the network and the range. In IPv4 it must be
// in the subnet, so package network reserves it.
package nexthop

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/transport/vl2"
)

// The addresses end in 32 bits of a hash.
var (
	linkLocal = netip.MustParseAddr("fe80::726f:6f74:0:0")
	routable  = netip.MustParseAddr("fd72:6f6f:7464::") // routers forward no packet with a link-local source
)

// Of returns the next hop of the routes to an IPv6 range. The gateways of these routes answer for it.
func Of(id vl2.NetworkID, target netip.Prefix) netip.Addr {
	return endingIn(linkLocal, Hash(id, target))
}

// Routable returns the second address of that next hop. Clients on macOS and the BSDs cannot add a route via a link-local address,
// because they do not name the interface.
func Routable(id vl2.NetworkID, target netip.Prefix) netip.Addr {
	return endingIn(routable, Hash(id, target))
}

// SubnetOf returns the range to which a device needs a route without a gateway, so that it can use a routable next hop.
func SubnetOf(hop netip.Addr) netip.Prefix {
	const bits = 120 // narrow, so that the subnets of two networks differ
	return netip.PrefixFrom(hop, bits).Masked()
}

// Prober returns the IPv6 address from which members test gateways. link is where a gateway sends the answers.
func Prober(id vl2.NetworkID) (source, link netip.Addr) {
	hash := Hash(id, netip.Prefix{})
	return endingIn(routable, hash), endingIn(linkLocal, hash)
}

// Hash returns the number from which the next hop of a range is derived.
func Hash(id vl2.NetworkID, target netip.Prefix) uint32 {
	var input [8 + 16 + 1]byte
	binary.BigEndian.PutUint64(input[:], uint64(id))
	first := target.Addr().As16()
	copy(input[8:], first[:])
	input[24] = byte(target.Bits())
	hash := sha256.Sum256(input[:])
	return binary.BigEndian.Uint32(hash[:])
}

func endingIn(prefix netip.Addr, hash uint32) netip.Addr {
	b := prefix.As16()
	binary.BigEndian.PutUint32(b[12:], hash)
	return netip.AddrFrom16(b)
}
