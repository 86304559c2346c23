package services

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/nexthop"
	"github.com/rootd/rootd/transport/wait"
)

// This file has the frames with which members test gateways. Package gateway decides when to send them, and what their answers mean.

const (
	protoICMPv4 = 1
	icmpHeader  = 8
	usualTTL    = 64
)

// initialTTLs are those with which systems send. A packet that still has one has passed no router.
var initialTTLs = []byte{64, 128, 255}

// SendProbe sends a probe to a gateway, or drops it if the queue is full.
func (s *Services) SendProbe(p gateway.Probe) {
	if s.nodeWithHops(p.Network) == nil {
		return
	}
	select {
	case s.worker(p.Device).probes <- p:
	default:
		s.counters.inc(SendDropped)
	}
}

func (c *worker) sendProbe(p gateway.Probe) {
	c.now = wait.Millis()
	n, set := c.nodeWithHops(p.Network), c.View.State().Networks
	d, _ := c.flows.recall(set, p.Network, p.Device)
	if d == nil || n == nil {
		return
	}
	conf := n.conf.Load()
	if source, _ := conf.Prober(p.To); source.IsValid() {
		etherType, content := probeFrame(conf.Network, &p, n.mac)
		var to mac // zero: that of the gateway
		if p.Kind == gateway.CheckRedirect {
			to = n.mac
		}
		c.sendUnfiltered(n, set, d, to, etherType, content)
	}
}

// probeFrame returns the frame of a probe. self is the MAC of the root.
func probeFrame(n *network.Network, p *gateway.Probe, self mac) (etherType uint16, content []byte) {
	source, link := n.Prober(p.To)
	ttl := uint8(usualTTL)
	if p.Kind == gateway.CheckTTL {
		ttl = 1
	}
	ping := func(kind byte) []byte { return binary.BigEndian.AppendUint32([]byte{kind, 0, 0, 0}, p.Token) }
	asksForHop := p.Kind == gateway.CheckHop || p.Kind == gateway.CheckRedirect
	switch {
	case asksForHop && p.To.Is4():
		if p.Kind == gateway.CheckRedirect { // the answer repeats this address, which tells the two checks apart
			link = netip.IPv4Unspecified()
		}
		return etherARP, slices.Concat([]byte(arpRequest), self[:], link.AsSlice(), make([]byte, len(self)), p.To.AsSlice())
	case asksForHop:
		const hopLimit, sourceLinkAddress = 255, 1
		message := slices.Concat([]byte{solicitation, 0, 0, 0, 0, 0, 0, 0}, p.To.AsSlice(), []byte{sourceLinkAddress, 1}, self[:])
		return etherIPv6, icmpv6Packet(link, p.To, hopLimit, message)
	case p.To.Is4():
		return etherIPv4, icmpv4Packet(source, p.To, ttl, ping(byte(header.ICMPv4Echo)))
	}
	return etherIPv6, icmpv6Packet(source, p.To, ttl, ping(byte(header.ICMPv6EchoRequest)))
}

func icmpv4Packet(from, to netip.Addr, ttl uint8, message []byte) []byte {
	header.ICMPv4(message).SetChecksum(^checksum.Checksum(message, 0))
	ip := header.IPv4(append(make([]byte, header.IPv4MinimumSize), message...))
	ip.Encode(&header.IPv4Fields{
		TotalLength: uint16(len(ip)), TTL: ttl, Protocol: protoICMPv4, SrcAddr: from, DstAddr: to,
	})
	ip.SetChecksum(^ip.CalculateChecksum())
	return ip
}

func icmpv6Packet(from, to netip.Addr, hopLimit uint8, message []byte) []byte {
	icmp := header.ICMPv6(message)
	icmp.SetChecksum(header.ICMPv6Checksum(header.ICMPv6ChecksumParams{Header: icmp, Src: from, Dst: to}))
	ip := header.IPv6(append(make([]byte, ipv6Header), message...))
	ip.Encode(&header.IPv6Fields{
		PayloadLength: uint16(len(message)), TransportProtocol: protoICMPv6, HopLimit: hopLimit,
		SrcAddr: from, DstAddr: to,
	})
	return ip
}

// probeAnswer is what a frame of a gateway shows about a probe.
type probeAnswer struct {
	token       uint32
	isForwarded bool // it comes from a host behind the gateway
}

// decodeProbeAnswer reads the answer to a probe. ok is false for other frames.
func decodeProbeAnswer(n *network.Network, etherType uint16, b []byte) (answer probeAnswer, ok bool) {
	if etherType == etherARP {
		if len(b) < arpSize || b[7] != byte(header.ARPReply) {
			return answer, false
		}
		return answerForHop(n, netip.AddrFrom4([4]byte(b[14:])), [4]byte(b[24:]) == [4]byte{})
	}
	p, ok := decodeICMP(etherType, b)
	if !ok {
		return answer, false
	}
	if etherType == etherIPv6 && p.message[0] == byte(header.ICMPv6NeighborAdvert) && len(p.message) >= icmpHeader+16 {
		return answerForHop(n, netip.AddrFrom16([16]byte(p.message[icmpHeader:])), false)
	}
	if source, _ := n.Prober(p.to); p.to != source {
		return answer, false
	}
	echoReply, timeExceeded := byte(header.ICMPv4EchoReply), byte(header.ICMPv4TimeExceeded)
	if etherType == etherIPv6 {
		echoReply, timeExceeded = byte(header.ICMPv6EchoReply), byte(header.ICMPv6TimeExceeded)
	}
	isForwarded := !slices.Contains(initialTTLs, p.ttl)
	switch p.message[0] {
	case echoReply:
		return probeAnswer{binary.BigEndian.Uint32(p.message[4:]), isForwarded}, true
	case timeExceeded: // from a router behind the gateway, it would mean that the probe has run in a loop
		if probe, isQuoted := decodeICMP(etherType, p.message[icmpHeader:]); isQuoted && !isForwarded {
			return probeAnswer{token: binary.BigEndian.Uint32(probe.message[4:])}, true
		}
	}
	return answer, false
}

// answerForHop returns the answer of a gateway that has named its MAC for an address. ok is false if that is no next hop.
func answerForHop(n *network.Network, ip netip.Addr, isToNobody bool) (answer probeAnswer, ok bool) {
	for i := range n.GatewayRoutes {
		target := n.GatewayRoutes[i].Target
		isHop := n.NextHop(target) == ip
		switch {
		case isHop && !isToNobody:
			return probeAnswer{token: gateway.HopToken(target)}, true
		case isHop, ip.Is6() && nexthop.Routable(n.ID, target) == ip:
			return probeAnswer{token: gateway.RedirectToken(target)}, true
		}
	}
	return answer, false
}

// icmpPacket is an IP packet with an ICMP message. It aliases the frame.
type icmpPacket struct {
	to      netip.Addr
	ttl     uint8
	message []byte // at least its header
}

// decodeICMP reads a packet without options or extension headers.
func decodeICMP(etherType uint16, b []byte) (p icmpPacket, ok bool) {
	const plainIPv4 = 0x45 // the version, and the size of the header
	switch {
	case etherType == etherIPv4 && len(b) >= header.IPv4MinimumSize+icmpHeader && b[0] == plainIPv4 && b[9] == protoICMPv4:
		return icmpPacket{netip.AddrFrom4([4]byte(b[16:])), b[8], b[header.IPv4MinimumSize:]}, true
	case etherType == etherIPv6 && len(b) >= ipv6Header+icmpHeader && b[6] == protoICMPv6:
		return icmpPacket{netip.AddrFrom16([16]byte(b[24:])), b[7], b[ipv6Header:]}, true
	}
	return p, false
}
