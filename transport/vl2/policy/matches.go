package policy

import (
	"math"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl2"
)

// Matches and actions without variables.
var (
	accept     = vl2.Rule{Type: vl2.ActionAccept}
	drop       = vl2.Rule{Type: vl2.ActionDrop}
	ownsSource = vl2.Rule{Type: vl2.MatchTraits, Mask: vl2.TraitSenderIPOwned}
	multicast  = vl2.Rule{Type: vl2.MatchTraits, Mask: vl2.TraitMulticast}
	// continuesTCP is true for every segment but one that can open a connection. Only TCP has these traits.
	continuesTCP = vl2.Rule{Type: vl2.MatchTraits, Mask: 1<<4 | 1<<2} // ACK or RST
	isTCP        = vl2.Rule{Type: vl2.MatchProtocol, Value: 6}
	isUDP        = vl2.Rule{Type: vl2.MatchProtocol, Value: 17}
	// toClientPort keeps what looks like an answer away from the ports of the usual servers.
	toClientPort = vl2.Rule{Type: vl2.MatchDestPort, From: 1024, To: math.MaxUint16}

	// A match of a type applies to ICMP and ICMPv6. Each of these has no other meaning in the other one.
	pings       = icmp(8, 128)
	pingAnswers = icmp(0, 129)
	icmpErrors  = icmp(1, 2, 3, 11) // unreachable, too big, time exceeded
)

const (
	etherIPv4, etherARP, etherIPv6 = 0x0800, 0x0806, 0x86dd
	solicitation, advertisement    = 135, 136
)

func icmp(types ...uint32) (all []vl2.Rule) {
	for _, t := range types {
		all = append(all, vl2.Rule{Type: vl2.MatchICMP, Value: t})
	}
	return all
}

func etherType(number uint32) vl2.Rule { return vl2.Rule{Type: vl2.MatchEtherType, Value: number} }

func not(r vl2.Rule) vl2.Rule {
	r.Not = true
	return r
}

func either(matches ...vl2.Rule) []vl2.Rule {
	joined := slices.Clone(matches)
	for i := range joined {
		joined[i].Or = i > 0
	}
	return joined
}

// end has the matches for one end of a frame.
type end struct{ tag, address, ipv4, ipv6, port vl2.RuleType }

var (
	sender   = end{vl2.MatchTagSender, vl2.MatchSource, vl2.MatchIPv4Source, vl2.MatchIPv6Source, vl2.MatchSourcePort}
	receiver = end{vl2.MatchTagReceiver, vl2.MatchDest, vl2.MatchIPv4Dest, vl2.MatchIPv6Dest, vl2.MatchDestPort}
)

func (e end) has(m mark) vl2.Rule { return vl2.Rule{Type: e.tag, ID: m.ID, Value: m.Value} }

func (e end) in(p netip.Prefix) vl2.Rule {
	if p.Addr().Is4() {
		return vl2.Rule{Type: e.ipv4, Prefix: p}
	}
	return vl2.Rule{Type: e.ipv6, Prefix: p}
}

// Places in the header of an IP packet.
const (
	ipv4Fragment, ipv4Source, ipv4Destination, ipv4Payload = 6, 12, 16, 20
	ipv6NextHeader, ipv6Payload                            = 6, 40
)

const (
	protocolICMP, protocolUDP, protocolFragment, protocolICMPv6 = 1, 17, 44, 58
	protocolSCTP, protocolUDPLite                               = 132, 136
)

// numberAt matches the last bits of the big-endian number that begins at an offset. Clients add 8 minus its bytes to the position.
func numberAt(offset uint16, bits uint8, from, to uint64) vl2.Rule {
	bytes := uint16(bits+7) / 8
	return vl2.Rule{Type: vl2.MatchInteger, Position: offset + bytes - 8, Bits: bits, From: from, To: to}
}

// byteAt matches one byte. It is little-endian, because big-endian numbers cannot lie at the start of a frame.
func byteAt(offset uint16, value uint64) vl2.Rule {
	return vl2.Rule{Type: vl2.MatchInteger, Position: offset, Bits: 8, LittleEnd: true, From: value, To: value}
}

func protocol(number uint32) vl2.Rule { return vl2.Rule{Type: vl2.MatchProtocol, Value: number} }

func or(r vl2.Rule) vl2.Rule {
	r.Or = true
	return r
}

var (
	outbound        = not(vl2.Rule{Type: vl2.MatchTraits, Mask: vl2.TraitInbound})
	isSolicitation  = vl2.Rule{Type: vl2.MatchICMP, Value: solicitation}
	isAdvertisement = vl2.Rule{Type: vl2.MatchICMP, Value: advertisement}
	icmpv6IsFirst   = byteAt(ipv6NextHeader, protocolICMPv6)
	isLaterFragment = numberAt(ipv4Fragment, 13, 1, 1<<13-1)
	isAnyFragment   = numberAt(ipv4Fragment, 14, 1, 1<<14-1) // with the flag "more fragments"
	hasPort         = vl2.Rule{Type: vl2.MatchDestPort, From: 1, To: math.MaxUint16}
)

// The frames that [program.section] drops between its permits.
var (
	// Clients read ports and flags at fixed places, also in a later fragment. And the flags of TCP can be sent in a second fragment, which
	// replaces those that the client has seen (RFC 1858, RFC 3128).
	unreadableFragments = allOf(ipv4, isTCP, isAnyFragment, or(isLaterFragment), etherType(etherIPv4))
	// Fragments in IPv6 are among these, because clients do not look behind their header.
	otherProtocols = allOf(0, not(hasPort), not(protocol(protocolICMP)), not(protocol(protocolICMPv6)),
		or(protocol(protocolSCTP)), or(protocol(protocolUDPLite)))
	// Clients from 1.14 on cannot negate the match of an ICMP type. So these read the type of a ping behind a header without options.
	otherICMPv4 = allOf(0, not(byteAt(0, 0x45)), or(not(byteAt(ipv4Payload, 8))), protocol(protocolICMP))
	otherICMPv6 = allOf(0, not(icmpv6IsFirst), or(not(byteAt(ipv6Payload, 128))), protocol(protocolICMPv6))
	notAnswers  = allOf(0, not(isUDP), or(not(toClientPort)), not(continuesTCP))
)

// answerFragmentsIPv6 are the later fragments of any datagram, and the first ones of a UDP answer and of the answer to a ping.
var answerFragmentsIPv6 = func() []term {
	const offset, header = ipv6Payload + 2, ipv6Payload + 8
	fragment := func(matches ...vl2.Rule) term {
		return term{ipv6, append(list(etherType(etherIPv6), byteAt(ipv6NextHeader, protocolFragment)), matches...)}
	}
	return []term{
		fragment(numberAt(offset, 16, 8, math.MaxUint16)),
		fragment(byteAt(ipv6Payload, protocolUDP), numberAt(header+2, 16, toClientPort.From, toClientPort.To)),
		fragment(byteAt(ipv6Payload, protocolICMPv6), byteAt(header, 129)),
	}
}()
