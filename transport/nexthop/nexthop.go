// Package nexthop computes the virtual addresses of routes through gateways.
//
// A client never changes the gateway of a route that it holds. So the route leads to a virtual next hop, as in VRRP, and the cluster tells
// each device which MAC has that address.
//
// The addresses are hashes of the network and the range. Nothing is allocated or stored, so they are the same in every member, backup and
// network file, and the install command of a gateway can have them before its route exists. They lie outside of all subnets: in the
// reserved range 240.0.0.0/5, and among the link-local addresses of IPv6. So they take no address from the devices.
package nexthop

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/transport/vl2"
)

var (
	// RangeIPv4 has all virtual addresses of IPv4.
	RangeIPv4 = netip.MustParsePrefix("240.0.0.0/5")
	rangeIPv6 = netip.MustParsePrefix("fe80::726f:6f74:0:0/96")
	// Routers forward no packet with a link-local source.
	probesIPv6 = netip.MustParsePrefix("fd72:6f6f:7464::/96")
)

// purpose keeps the hashes of different kinds of addresses apart. The values are part of the protocol.
type purpose byte

const (
	forRoute   purpose = 1
	forDeadEnd purpose = 2
	forProbes  purpose = 3
)

// Of returns the next hop of the routes to a range. The gateways of these routes answer for it.
func Of(id vl2.NetworkID, target netip.Prefix) netip.Addr {
	return derive(linkRange(target.Addr()), id, forRoute, target)
}

// DeadEnd returns an address for which nobody answers, in the IP version of another address.
func DeadEnd(id vl2.NetworkID, like netip.Addr) netip.Addr {
	return derive(linkRange(like), id, forDeadEnd, netip.Prefix{})
}

// Prober returns the address from which members test gateways, in the IP version of another address. link is where a gateway sends the
// answers; in IPv4 it is the same address.
func Prober(id vl2.NetworkID, like netip.Addr) (source, link netip.Addr) {
	link = derive(linkRange(like), id, forProbes, netip.Prefix{})
	if like.Is4() {
		return link, link
	}
	return derive(probesIPv6, id, forProbes, netip.Prefix{}), link
}

// IsVirtual reports whether an address may be a next hop or a dead end.
func IsVirtual(ip netip.Addr) bool { return linkRange(ip).Contains(ip) }

func linkRange(like netip.Addr) netip.Prefix {
	if like.Is4() {
		return RangeIPv4
	}
	return rangeIPv6
}

// derive fills the host bits of a range, which are at most 32, with a hash.
func derive(in netip.Prefix, id vl2.NetworkID, why purpose, target netip.Prefix) netip.Addr {
	var input [8 + 1 + 16 + 1]byte
	binary.BigEndian.PutUint64(input[:], uint64(id))
	input[8] = byte(why)
	if target.IsValid() {
		first := target.Addr().As16()
		copy(input[9:], first[:])
		input[25] = byte(target.Bits())
	}
	hash := sha256.Sum256(input[:])
	hostBits := in.Addr().BitLen() - in.Bits()
	b := in.Addr().As16()
	binary.BigEndian.PutUint32(b[12:], binary.BigEndian.Uint32(b[12:])|binary.BigEndian.Uint32(hash[:])>>(32-hostBits))
	return netip.AddrFrom16(b).Unmap()
}
