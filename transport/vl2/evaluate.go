package vl2

import (
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Frame holds the fields of an Ethernet frame that rules can match.
type Frame struct {
	From, To         vl1.Address
	FromTags, ToTags map[uint32]uint32
	MACFrom, MACTo   [6]byte
	EtherType        uint16
	Source, Dest     netip.Addr // invalid: it is not an IP packet
	TOS, Protocol    uint8
	HasPorts         bool
	SourcePort       uint16
	DestPort         uint16
	ICMPType         uint8
	ICMPCode         uint8
	Size             int
	Traits           uint64 // without TraitInbound, which Evaluate adds
	Content          []byte // what follows the Ethernet header; nil: matches of an integer are not decided
}

// Verdict is what a set of rules does with a frame.
type Verdict struct {
	Action RuleType // accept, drop, redirect or break; break also if no rule decides
	Rule   int      // index of the action that decides; -1: none
}

// Evaluate applies rules to a frame as the sender does, or as the receiver does if inbound is true. It assumes that both devices have each
// other's tags, and that random matches are true.
func Evaluate(rules []Rule, f *Frame, inbound bool) Verdict {
	state := true
	for i := range rules {
		r := &rules[i]
		if !r.IsAction() {
			matches, concerned := f.match(r, inbound)
			if matches = concerned && matches != r.Not; r.Or {
				state = state || matches
			} else {
				state = state && matches
			}
			continue
		}
		if state {
			switch r.Type {
			case ActionAccept, ActionPriority:
				return Verdict{ActionAccept, i}
			case ActionDrop, ActionBreak, ActionRedirect:
				return Verdict{r.Type, i}
			}
		}
		state = true
	}
	return Verdict{ActionBreak, -1}
}

// match evaluates one match. Some are false for frames that they do not apply to, even when negated.
func (f *Frame) match(r *Rule, inbound bool) (matches, concerned bool) {
	in := func(n uint64) bool { return n >= r.From && n <= r.To }
	isIP := f.Source.IsValid() && f.Dest.IsValid()
	switch r.Type {
	case MatchSource:
		return f.From == r.Address, true
	case MatchDest:
		return f.To == r.Address, true
	case MatchVLAN, MatchVLANPCP, MatchVLANDEI:
		return r.Value == 0, true
	case MatchMACSource:
		return f.MACFrom == r.MAC, true
	case MatchMACDest:
		return f.MACTo == r.MAC, true
	case MatchIPv4Source, MatchIPv6Source:
		return r.contains(f.Source), isIP && f.Source.Is4() == r.Prefix.Addr().Is4()
	case MatchIPv4Dest, MatchIPv6Dest:
		return r.contains(f.Dest), isIP && f.Dest.Is4() == r.Prefix.Addr().Is4()
	case MatchTOS:
		return in(uint64(f.TOS) & r.Mask), isIP
	case MatchProtocol:
		return uint32(f.Protocol) == r.Value, isIP
	case MatchEtherType:
		return uint32(f.EtherType) == r.Value, true
	case MatchICMP:
		about := isIP && (f.Protocol == 1 || f.Protocol == 58) && uint32(f.ICMPType) == r.Value
		if !r.HasCode {
			return !r.Not, about
		}
		return f.ICMPCode == r.Code, about
	case MatchSourcePort:
		return f.hasPort(f.SourcePort) && in(uint64(f.SourcePort)), isIP
	case MatchDestPort:
		return f.hasPort(f.DestPort) && in(uint64(f.DestPort)), isIP
	case MatchTraits:
		traits := f.Traits
		if inbound {
			traits |= TraitInbound
		}
		return traits&r.Mask != 0, true
	case MatchFrameSize:
		return in(uint64(f.Size)), true
	case MatchRandom:
		return r.Value > 0, true
	case MatchInteger:
		return f.Content != nil && in(r.integerIn(f.Content)), true
	}
	return f.compareTags(r)
}

// integerIn returns the integer that a rule compares, as clients read it. They look for a big-endian one at the end of eight bytes, and
// take one that lies outside the frame for 0.
func (r *Rule) integerIn(content []byte) (n uint64) {
	bits := uint((r.Bits-1)&63) + 1
	size, at := int(bits+7)/8, int(r.Position)
	if !r.LittleEnd {
		at += 8 - size
	}
	if at+size > len(content) {
		return 0
	}
	for _, b := range content[at : at+size] {
		if r.LittleEnd {
			n = n>>8 | uint64(b)<<56
		} else {
			n = n<<8 | uint64(b)
		}
	}
	if r.LittleEnd {
		return n >> (64 - bits)
	}
	return n << (64 - bits) >> (64 - bits)
}

// MatchesNoAddress reports whether the rule has an IPv6 range with bits after its prefix, such as fd00::1/64. Clients ignore such bits in
// IPv4, but not in IPv6.
func (r *Rule) MatchesNoAddress() bool { return r.Prefix.Addr().Is6() && r.Prefix != r.Prefix.Masked() }

func (r *Rule) contains(ip netip.Addr) bool { return r.Prefix.Contains(ip) && !r.MatchesNoAddress() }

// hasPort is false for port 0 in IPv6, which clients take for no port.
func (f *Frame) hasPort(port uint16) bool { return f.HasPorts && (port != 0 || f.Source.Is4()) }

func (f *Frame) compareTags(r *Rule) (matches, concerned bool) {
	from, ok := f.FromTags[r.ID]
	to, also := f.ToTags[r.ID]
	switch r.Type {
	case MatchTagSender:
		return from == r.Value, ok
	case MatchTagReceiver:
		return to == r.Value, also
	case MatchTagsDiffer:
		return max(from, to)-min(from, to) <= r.Value, ok && also
	case MatchTagsAnd:
		return from&to == r.Value, ok && also
	case MatchTagsOr:
		return from|to == r.Value, ok && also
	case MatchTagsXor:
		return from^to == r.Value, ok && also
	case MatchTagsEqual:
		return from == r.Value && to == r.Value, ok && also
	}
	return false, true // unknown type
}
