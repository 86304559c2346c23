package services

import (
	"encoding/binary"
	"net/netip"

	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// EtherTypes that networks use.
const (
	etherIPv4 = 0x0800
	etherARP  = 0x0806
	etherIPv6 = 0x86dd
)

type mac [6]byte

// frame is an Ethernet frame that a device sent. It aliases the packet.
type frame struct {
	to, from  mac // offset of the content in the packet
	etherType uint16
	start     int // of the content, in the packet
}

// networkOf returns the network that a packet refers to. It returns 0 for NETWORK_CREDENTIALS, which may refer to several.
func networkOf(verb vl1.Verb, b []byte) (id vl2.NetworkID, ok bool) {
	switch verb {
	case vl1.VerbNetworkCredentials:
		return 0, true
	case vl1.VerbError: // verb, packet ID, code
		const head = 1 + 8 + 1
		if len(b) < head+8 || vl1.ErrorCode(b[head-1]) != vl1.ErrorNeedMembership {
			return 0, false
		}
		b = b[head:]
	}
	if len(b) < 8 {
		return 0, false
	}
	return vl2.NetworkID(binary.BigEndian.Uint64(b)), true
}

// Flags of frames.
const (
	frameHasMembership = 0x01
	extCopy            = 0x0e // of EXT_FRAME: a rule made a copy of a frame to another device
	multicastLimit     = 0x02 // of MULTICAST_FRAME: optional fields that are present
	multicastSource    = 0x04
)

// decodeFrame reads a FRAME, EXT_FRAME or MULTICAST_FRAME:
//
//	FRAME            network 8 | EtherType 2 | content
//	EXT_FRAME        network 8 | flags 1 | [membership] | to 6 | from 6 | EtherType 2 | content
//	MULTICAST_FRAME  network 8 | flags 1 | [membership] | [limit 4] | [from 6] | to 6 | ADI 4 | EtherType 2 | content
func decodeFrame(verb vl1.Verb, b []byte) (f frame, ok bool) {
	r := reader{b: b, at: 8}
	if verb != vl1.VerbFrame {
		flags := byte(0)
		if p := r.next(1); p != nil {
			flags = p[0]
		}
		if flags&frameHasMembership != 0 {
			r.skipMembership()
		}
		switch {
		case verb == vl1.VerbExtFrame && flags&extCopy != 0:
			return f, false
		case verb == vl1.VerbExtFrame:
			copy(f.to[:], r.next(6))
			copy(f.from[:], r.next(6))
		default:
			if flags&multicastLimit != 0 {
				r.next(4)
			}
			if flags&multicastSource != 0 {
				copy(f.from[:], r.next(6))
			}
			copy(f.to[:], r.next(6))
			r.next(4)
		}
	}
	if p := r.next(2); p != nil {
		f.etherType = binary.BigEndian.Uint16(p)
	}
	f.start = r.at
	return f, !r.short
}

// reader takes fields from a packet.
type reader struct {
	b     []byte
	at    int
	short bool // the packet ended too early
}

func (r *reader) next(n int) []byte {
	if r.short || len(r.b)-r.at < n {
		r.short = true
		return nil
	}
	r.at += n
	return r.b[r.at-n : r.at]
}

// skipMembership skips a certificate of membership, see [vl2.AppendMembership].
func (r *reader) skipMembership() {
	if head := r.next(3); head != nil {
		r.next(24*int(binary.BigEndian.Uint16(head[1:])) + vl1.AddressLen + vl1.SignatureLen)
	}
}

// ARP for IPv4 over Ethernet.
const (
	arpSize    = 28
	arpRequest = "\x00\x01\x08\x00\x06\x04\x00\x01" // how a request begins
)

// arpReply answers an ARP request for an IPv4 address. It returns nil if b is not one. The addresses of the sender are not checked: a device
// that probes whether an address is free sends none.
func arpReply(b []byte, self mac, owned func(netip.Addr) bool) []byte {
	if len(b) < arpSize || string(b[:len(arpRequest)]) != arpRequest {
		return nil
	}
	ip := [4]byte(b[24:arpSize])
	if !owned(netip.AddrFrom4(ip)) {
		return nil
	}
	return appendARP(self, ip, b[8:18])
}

func appendARP(self mac, ip [4]byte, to []byte) []byte {
	r := append(make([]byte, 0, 28), 0, 1, 8, 0, 6, 4, 0, 2)
	return append(append(append(r, self[:]...), ip[:]...), to...)
}

// Neighbour discovery of IPv6: see RFC 4861.
const (
	ipv6Header   = 40
	solicitation = 135
	redirect     = 137
	protoICMPv6  = 58
)

// isNeighbourDiscovery reports whether an IPv6 packet is a neighbour or router discovery message.
func isNeighbourDiscovery(b []byte) bool {
	return len(b) > ipv6Header && b[6] == protoICMPv6 && b[ipv6Header] >= 133 && b[ipv6Header] <= redirect
}

// advertisement answers a neighbour solicitation for an IPv6 address. It returns nil if b is not one.
func advertisement(b []byte, self mac, owned func(netip.Addr) bool) []byte {
	if len(b) < ipv6Header+24 || b[6] != protoICMPv6 || b[ipv6Header] != solicitation || b[7] != 255 {
		return nil
	}
	target := netip.AddrFrom16([16]byte(b[48:64]))
	if !owned(target) {
		return nil
	}
	return appendAdvertisement(self, target, netip.AddrFrom16([16]byte(b[8:24])))
}

// appendAdvertisement returns a neighbour advertisement. A device that checks for duplicates has no address yet, so its answer goes to all
// nodes.
func appendAdvertisement(self mac, target, to netip.Addr) []byte {
	flags := byte(0x60) // solicited, override
	if to.IsUnspecified() {
		flags, to = 0x20, netip.IPv6LinkLocalAllNodes()
	}
	r := make([]byte, 0, ipv6Header+32)
	r = append(r, 0x60, 0, 0, 0, 0, 32, protoICMPv6, 255)
	r = append(append(r, target.AsSlice()...), to.AsSlice()...)
	r = append(r, 136, 0, 0, 0, flags, 0, 0, 0)
	r = append(append(r, target.AsSlice()...), 2, 1)
	r = append(r, self[:]...)
	sum := header.ICMPv6Checksum(header.ICMPv6ChecksumParams{
		Header: header.ICMPv6(r[ipv6Header:]), Src: target, Dst: to,
	})
	binary.BigEndian.PutUint16(r[ipv6Header+2:], sum)
	return r
}
