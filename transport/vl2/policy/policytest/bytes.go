package policytest

import (
	"encoding/binary"
	"slices"
)

// Numbers of IP protocols.
const (
	protocolICMP, protocolTCP, protocolUDP, protocolFragment = 1, 6, 17, 44
	protocolGRE, protocolICMPv6, protocolSCTP                = 47, 58, 132
)

// Bytes returns the EtherType and the content of the frame, which ends with a number. Its checksums and lengths are wrong, so that
// kernels ignore it.
func (p *Packet) Bytes(number uint64) (etherType uint16, content []byte) {
	const size = 96
	content = make([]byte, size)
	binary.BigEndian.PutUint64(content[size-8:], number)
	source, destination, noMAC := p.Source.Addr().AsSlice(), p.Destination.Addr().AsSlice(), make([]byte, 6)
	if p.Kind == ARP { // with an unknown kind of hardware and operation
		copy(content, slices.Concat([]byte{0, 99, 8, 0, 6, 4, 0, 99}, noMAC, source, noMAC, destination))
		return 0x0806, content
	}
	protocol, header := p.transport()
	isFirst, isLater := p.Kind == FirstTCP || p.Kind == FirstUDP, p.Kind == LaterTCP || p.Kind == LaterUDP
	if p.Source.Addr().Is4() {
		ip := []byte{0x45, 0, 0, size, 0, 0, 0, 0, 64, protocol, 0, 0}
		if isFirst {
			ip[6] = 0x20
		} else if isLater {
			ip[7] = 1
		}
		copy(content, slices.Concat(ip, source, destination, header))
		return 0x0800, content
	}
	if isFirst || isLater {
		fragment := []byte{protocol, 0, 0, 1, 0, 0, 0, 0}
		if isLater {
			fragment[3] = 8
		}
		protocol, header = protocolFragment, append(fragment, header...)
	}
	copy(content, slices.Concat([]byte{0x60, 0, 0, 0, 0xff, 0xff, protocol, 64}, source, destination, header))
	return 0x86dd, content
}

func (p *Packet) transport() (protocol byte, header []byte) {
	ports := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, p.Source.Port()), p.Destination.Port())
	switch flags := (map[Kind]byte{SYN: 0x02, SYNACK: 0x12, ACK: 0x10, RST: 0x04, FirstTCP: 0x10, LaterTCP: 0x10})[p.Kind]; {
	case flags != 0:
		return protocolTCP, append(ports, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, flags)
	case p.Kind == UDP, p.Kind == FirstUDP, p.Kind == LaterUDP:
		return protocolUDP, ports
	case p.Kind == GRE:
		return protocolGRE, ports
	case p.Kind == SCTP:
		return protocolSCTP, ports
	case p.Source.Addr().Is4():
		return protocolICMP, map[Kind][]byte{Ping: {8}, PingAnswer: {0}, TooBig: {3, 4}, Redirect: {5}}[p.Kind]
	}
	return protocolICMPv6, map[Kind][]byte{Ping: {128}, PingAnswer: {129}, TooBig: {2}, Redirect: {137}, Solicitation: {135}}[p.Kind]
}
