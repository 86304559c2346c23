package homes

import (
	"net/netip"
	"slices"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

// IPv4 is a packet that a machine sends or gets in its virtual network.
type IPv4 []byte

// ParseIPv4 reports whether a frame holds a whole IPv4 packet.
func ParseIPv4(frame []byte) (IPv4, bool) { return frame, header.IPv4(frame).IsValid(len(frame)) }

func newIPv4(from, to netip.Addr, protocol tcpip.TransportProtocolNumber, payload []byte) IPv4 {
	const ttl = 64
	p := header.IPv4(append(make([]byte, header.IPv4MinimumSize), payload...))
	p.Encode(&header.IPv4Fields{
		TotalLength: uint16(len(p)), TTL: ttl, Protocol: uint8(protocol),
		SrcAddr: from, DstAddr: to,
	})
	p.SetChecksum(^p.CalculateChecksum())
	return IPv4(p)
}

// UDP returns a datagram without a checksum.
func UDP(from, to netip.AddrPort, payload []byte) IPv4 {
	u := header.UDP(append(make([]byte, header.UDPMinimumSize), payload...))
	u.Encode(&header.UDPFields{SrcPort: from.Port(), DstPort: to.Port(), Length: uint16(len(u))})
	return newIPv4(from.Addr(), to.Addr(), header.UDPProtocolNumber, u)
}

// Ping returns an echo request without data.
func Ping(from, to netip.Addr) IPv4 {
	return newICMP(from, to, header.ICMPv4Echo, make([]byte, header.ICMPv4MinimumSize))
}

func newICMP(from, to netip.Addr, kind header.ICMPv4Type, message header.ICMPv4) IPv4 {
	message.SetType(kind)
	message.SetChecksum(header.ICMPv4Checksum(message, 0))
	return newIPv4(from, to, header.ICMPv4ProtocolNumber, message)
}

// Pong returns the answer if p is an echo request.
func (p IPv4) Pong() (pong IPv4, isPing bool) {
	if !p.isICMP(header.ICMPv4Echo) {
		return nil, false
	}
	ip := header.IPv4(p)
	return newICMP(p.Destination(), netip.AddrFrom4(ip.SourceAddress().As4()), header.ICMPv4EchoReply, slices.Clone(ip.Payload())), true
}

// IsPong reports whether p is an echo reply.
func (p IPv4) IsPong() bool { return p.isICMP(header.ICMPv4EchoReply) }

func (p IPv4) isICMP(kind header.ICMPv4Type) bool {
	message := p.payload(header.ICMPv4ProtocolNumber, header.ICMPv4MinimumSize)
	return message != nil && header.ICMPv4(message).Type() == kind
}

// UDPPayload returns nil unless p is a datagram.
func (p IPv4) UDPPayload() []byte {
	if datagram := p.payload(header.UDPProtocolNumber, header.UDPMinimumSize); datagram != nil {
		return header.UDP(datagram).Payload()
	}
	return nil
}

// payload returns nil for another protocol, or if the payload is too short for the header of the protocol.
func (p IPv4) payload(protocol tcpip.TransportProtocolNumber, least int) []byte {
	if ip := header.IPv4(p); ip.TransportProtocol() == protocol && len(ip.Payload()) >= least {
		return ip.Payload()
	}
	return nil
}

// Destination returns the address that p is for.
func (p IPv4) Destination() netip.Addr {
	return netip.AddrFrom4(header.IPv4(p).DestinationAddress().As4())
}
