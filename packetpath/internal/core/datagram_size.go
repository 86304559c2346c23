package core

import "github.com/rootd/rootd/transport/vl1"

const (
	// narrowMTU is the UDP payload that every IPv6 path carries. Routers do not fragment IPv6, and their ICMP errors may get lost.
	narrowMTU = 1280 - 40 - 8
	// maxNarrowPacket is the largest packet that such datagrams can carry.
	maxNarrowPacket = narrowMTU + (vl1.MaxPieces-1)*(narrowMTU-vl1.FragmentHeaderLen)
)

// DatagramSize returns the size at which a packet of this root is split. p is not encrypted yet.
func DatagramSize(p vl1.Packet, mayBeIPv6 bool) int {
	if !mayBeIPv6 || len(p) <= narrowMTU || len(p) > maxNarrowPacket {
		return vl1.MTU
	}
	if p.Verb() == vl1.VerbOK && vl1.Verb(p.Payload()[0]) == vl1.VerbEcho { // a large ECHO measures the path
		return vl1.MTU
	}
	return narrowMTU
}
