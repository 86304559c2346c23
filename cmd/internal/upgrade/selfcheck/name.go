package selfcheck

import (
	"encoding/binary"
	"net/netip"

	"github.com/miekg/dns"
	"gvisor.dev/gvisor/pkg/tcpip/header"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	dnsPort    = 53
	clientPort = 50053
	headers    = header.IPv4MinimumSize + header.UDPMinimumSize
)

// name asks the network's DNS server for the address of the first client.
func (c *Checker) name() error {
	query := new(dns.Msg).SetQuestion(dns.Fqdn(c.Network.Name), dns.TypeA)
	text, err := query.Pack()
	if err != nil {
		return err
	}
	frame := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, uint64(c.Network.ID)), uint16(header.IPv4ProtocolNumber))
	return c.ask(vl1.VerbFrame, append(frame, datagram(c.Network.Address, c.Network.Server, text)...), func(p vl1.Packet) bool {
		f, err := vl1.DecodeFrame(p)
		var answer dns.Msg
		if p.Verb() != vl1.VerbFrame || err != nil || len(f.Payload) < headers || answer.Unpack(f.Payload[headers:]) != nil {
			return false
		}
		if answer.Id != query.Id || len(answer.Answer) != 1 {
			return false
		}
		record, ok := answer.Answer[0].(*dns.A)
		return ok && record.A.Equal(c.Network.Address.AsSlice())
	})
}

// datagram returns an IPv4 packet to a DNS server. UDP over IPv4 needs no checksum.
func datagram(from, to netip.Addr, payload []byte) []byte {
	b := append(make([]byte, headers), payload...)
	ip := header.IPv4(b)
	ip.Encode(&header.IPv4Fields{
		TotalLength: uint16(len(b)), TTL: 64, Protocol: uint8(header.UDPProtocolNumber),
		SrcAddr: from, DstAddr: to,
	})
	ip.SetChecksum(^ip.CalculateChecksum())
	header.UDP(ip.Payload()).Encode(&header.UDPFields{SrcPort: clientPort, DstPort: dnsPort, Length: uint16(len(ip.Payload()))})
	return b
}
