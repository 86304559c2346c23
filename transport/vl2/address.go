package vl2

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/rootd/rootd/transport/vl1"
)

// NetworkID names a network: the address of its controller (40 bits), then a number.
type NetworkID uint64

// ErrNetworkID is wrapped by errors about text that is not a network ID.
var ErrNetworkID = errors.New("not a network ID (16 hexadecimal digits)")

// ParseNetworkID reads 16 hexadecimal digits, in either case.
func ParseNetworkID(s string) (NetworkID, error) {
	n, err := strconv.ParseUint(s, 16, 64)
	if err != nil || len(s) != 16 {
		return 0, fmt.Errorf("%q: %w", s, ErrNetworkID)
	}
	return NetworkID(n), nil
}

// MakeNetworkID returns the ID of a controller's network. Only the low 24 bits of number count.
func MakeNetworkID(controller vl1.Address, number uint32) NetworkID {
	return NetworkID(uint64(controller)<<24 | uint64(number&0xffffff))
}

// Controller returns the address of the network's controller.
func (n NetworkID) Controller() vl1.Address { return vl1.Address(n >> 24) }

func (n NetworkID) String() string               { return fmt.Sprintf("%016x", uint64(n)) }
func (n NetworkID) MarshalText() ([]byte, error) { return []byte(n.String()), nil }

func (n *NetworkID) UnmarshalText(b []byte) (err error) {
	*n, err = ParseNetworkID(string(b))
	return err
}

// RFC4193 returns the private IPv6 address that is computed from the network ID and a device's address. Its subnet is a /88.
func (n NetworkID) RFC4193(device vl1.Address) netip.Prefix {
	var b [16]byte
	b[0] = 0xfd
	binary.BigEndian.PutUint64(b[1:], uint64(n))
	b[9], b[10] = 0x99, 0x93
	device.Put(b[11:])
	return netip.PrefixFrom(netip.AddrFrom16(b), 88)
}

// SixPlane returns the IPv6 address of a device that owns a whole /80 in the network. Its subnet is a /40.
func (n NetworkID) SixPlane(device vl1.Address) netip.Prefix {
	var b [16]byte
	b[0] = 0xfc
	binary.BigEndian.PutUint32(b[1:], uint32(n)^uint32(n>>32))
	device.Put(b[5:])
	b[15] = 1
	return netip.PrefixFrom(netip.AddrFrom16(b), 40)
}

// Primary maps all addresses in a device's [NetworkID.SixPlane] /80 to one address. It returns other addresses unchanged.
func (n NetworkID) Primary(ip netip.Addr) netip.Addr {
	if device, ok := n.AddressOf(ip); ok && ip.As16()[0] == 0xfc {
		return n.SixPlane(device).Addr()
	}
	return ip
}

// MAC returns the hardware address of a device in the network.
func (n NetworkID) MAC(device vl1.Address) net.HardwareAddr {
	mac := n.mac(device)
	return mac[:] // this function is inlined, so the caller can keep it on its stack
}

func (n NetworkID) mac(device vl1.Address) (mac [6]byte) {
	first := byte(n)&0xfe | 0x02 // locally administered, not multicast
	if first == 0x52 {           // used by KVM, libvirt and others
		first = 0x32
	}
	mac[0] = first
	device.Put(mac[1:])
	for i := 1; i < 6; i++ {
		mac[i] ^= byte(n >> (8 * i))
	}
	return mac
}

// AddressOf returns the device that a computed IPv6 address belongs to. See [NetworkID.RFC4193] and [NetworkID.SixPlane].
func (n NetworkID) AddressOf(ip netip.Addr) (device vl1.Address, ok bool) {
	if !ip.Is6() {
		return 0, false
	}
	b := ip.As16()
	switch b[0] {
	case 0xfd:
		device = vl1.AddressFrom(b[11:])
		return device, n.RFC4193(device).Addr() == ip
	case 0xfc:
		device = vl1.AddressFrom(b[5:])
		return device, n.SixPlane(device).Addr().As16() == [16]byte(append(b[:10:10], 0, 0, 0, 0, 0, 1))
	}
	return 0, false
}

// OwnerOf is [NetworkID.AddressOf], and also takes the other addresses in the /80 that 6PLANE gives a device.
func (n NetworkID) OwnerOf(ip netip.Addr) (device vl1.Address, ok bool) {
	device, ok = n.AddressOf(ip)
	return device, ok || n.SixPlane(0).Contains(ip)
}
