package vl2

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// RuleType identifies an action or a match.
type RuleType uint8

// Actions end a set of matches.
const (
	ActionDrop     RuleType = 0
	ActionAccept   RuleType = 1
	ActionTee      RuleType = 2 // copy the frame to another device and go on
	ActionWatch    RuleType = 3 // the same, and the receiver confirms each frame
	ActionRedirect RuleType = 4 // send the frame to another device instead
	ActionBreak    RuleType = 5 // go on with the capabilities
	ActionPriority RuleType = 6 // accept
)

// Matches look at a frame or at the two devices.
const (
	MatchSource      RuleType = 24 // address of the sending device
	MatchDest        RuleType = 25
	MatchVLAN        RuleType = 26
	MatchVLANPCP     RuleType = 27
	MatchVLANDEI     RuleType = 28
	MatchMACSource   RuleType = 29
	MatchMACDest     RuleType = 30
	MatchIPv4Source  RuleType = 31
	MatchIPv4Dest    RuleType = 32
	MatchIPv6Source  RuleType = 33
	MatchIPv6Dest    RuleType = 34
	MatchTOS         RuleType = 35
	MatchProtocol    RuleType = 36
	MatchEtherType   RuleType = 37
	MatchICMP        RuleType = 38
	MatchSourcePort  RuleType = 39
	MatchDestPort    RuleType = 40
	MatchTraits      RuleType = 41
	MatchFrameSize   RuleType = 42
	MatchRandom      RuleType = 43
	MatchTagsDiffer  RuleType = 44 // the two tags differ by at most the value
	MatchTagsAnd     RuleType = 45
	MatchTagsOr      RuleType = 46
	MatchTagsXor     RuleType = 47
	MatchTagsEqual   RuleType = 48
	MatchTagSender   RuleType = 49
	MatchTagReceiver RuleType = 50
	MatchInteger     RuleType = 51 // an integer in the frame lies in a range
)

// Traits of a frame, for [MatchTraits].
const (
	TraitInbound        uint64 = 1 << 63
	TraitMulticast      uint64 = 1 << 62
	TraitBroadcast      uint64 = 1 << 61
	TraitSenderIPOwned  uint64 = 1 << 60
	TraitSenderMACOwned uint64 = 1 << 59
	// Bits 11 to 9 are the reserved bits of TCP. Bits 8 to 0 are its flags NS, CWR, ECE, URG, ACK, PSH, RST, SYN, FIN.
)

const ruleNot, ruleOr byte = 0x80, 0x40 // flags in the type byte

// Limits of clients.
const (
	MaxRules           = 1024
	MaxCapabilities    = 128
	MaxCapabilityRules = 64
	MaxTags            = 128
)

// ErrRule is wrapped by errors about rules.
var ErrRule = errors.New("bad rule")

// Rule is one entry of a rule set: a match, or the action that follows a sequence of matches. The type determines which fields are used.
type Rule struct {
	Type RuleType
	Not  bool // negate the match
	Or   bool // combine with the previous matches by OR instead of AND

	Address    vl1.Address  // source, dest; target of tee, watch, redirect
	Flags      uint32       // tee, watch, redirect
	Length     uint16       // tee, watch: bytes to copy, 0: all
	MAC        [6]byte      // MACs
	Prefix     netip.Prefix // of rules that match IP addresses; the host bits are kept
	From, To   uint64       // ranges: TOS, ports, frame size, integer
	Mask       uint64       // traits, TOS
	ID         uint32       // tags
	Value      uint32       // tags, VLANs, protocol, EtherType, ICMP type, random
	Code       uint8        // ICMP, if HasCode
	HasCode    bool
	Position   uint16 // integer: where it begins in the frame
	Bits       uint8  // integer: 1 to 64
	LittleEnd  bool   // integer
	unknown    []byte // value of an unknown type
	hasUnknown bool
}

// IsAction reports whether the rule ends a set of matches.
func (r *Rule) IsAction() bool { return r.Type < 16 }

// AppendRules appends the bytes of rules, as configurations and capabilities hold them.
func AppendRules(b []byte, rules []Rule) []byte {
	for i := range rules {
		b = rules[i].append(b)
	}
	return b
}

func (r *Rule) append(b []byte) []byte {
	t := byte(r.Type)
	if r.Not {
		t |= ruleNot
	}
	if r.Or {
		t |= ruleOr
	}
	b = append(b, t, 0)
	start := len(b)
	switch {
	case r.hasUnknown:
		b = append(b, r.unknown...)
	case r.Type == ActionTee || r.Type == ActionWatch || r.Type == ActionRedirect:
		b = binary.BigEndian.AppendUint64(b, uint64(r.Address))
		b = binary.BigEndian.AppendUint32(b, r.Flags)
		b = binary.BigEndian.AppendUint16(b, r.Length)
	case r.Type == MatchSource || r.Type == MatchDest:
		b = r.Address.Append(b)
	case r.Type == MatchVLAN || r.Type == MatchEtherType:
		b = binary.BigEndian.AppendUint16(b, uint16(r.Value))
	case r.Type == MatchVLANPCP || r.Type == MatchVLANDEI || r.Type == MatchProtocol:
		b = append(b, byte(r.Value))
	case r.Type == MatchMACSource || r.Type == MatchMACDest:
		b = append(b, r.MAC[:]...)
	case r.Type >= MatchIPv4Source && r.Type <= MatchIPv6Dest:
		b = append(append(b, r.Prefix.Addr().AsSlice()...), byte(r.Prefix.Bits()))
	case r.Type == MatchTOS:
		b = append(b, byte(r.Mask), byte(r.From), byte(r.To))
	case r.Type == MatchICMP:
		flag := byte(0)
		if r.HasCode {
			flag = 1
		}
		b = append(b, byte(r.Value), r.Code, flag)
	case r.Type == MatchSourcePort || r.Type == MatchDestPort || r.Type == MatchFrameSize:
		b = binary.BigEndian.AppendUint16(b, uint16(r.From))
		b = binary.BigEndian.AppendUint16(b, uint16(r.To))
	case r.Type == MatchTraits:
		b = binary.BigEndian.AppendUint64(b, r.Mask)
	case r.Type == MatchRandom:
		b = binary.BigEndian.AppendUint32(b, r.Value)
	case r.Type >= MatchTagsDiffer && r.Type <= MatchTagReceiver:
		b = binary.BigEndian.AppendUint32(b, r.ID)
		b = binary.BigEndian.AppendUint32(b, r.Value)
	case r.Type == MatchInteger:
		b = binary.BigEndian.AppendUint64(b, r.From)
		b = binary.BigEndian.AppendUint64(b, r.To)
		b = binary.BigEndian.AppendUint16(b, r.Position)
		format := (r.Bits - 1) & 63
		if r.LittleEnd {
			format |= 0x80
		}
		b = append(b, format)
	}
	b[start-1] = byte(len(b) - start)
	return b
}

// valueLen returns the size of a rule's value, -1 if the type is not known.
func (t RuleType) valueLen() int {
	switch t {
	case ActionDrop, ActionAccept, ActionBreak, ActionPriority:
		return 0
	case ActionTee, ActionWatch, ActionRedirect:
		return 14
	case MatchSource, MatchDest, MatchIPv4Source, MatchIPv4Dest:
		return 5
	case MatchVLAN, MatchEtherType:
		return 2
	case MatchVLANPCP, MatchVLANDEI, MatchProtocol:
		return 1
	case MatchMACSource, MatchMACDest:
		return 6
	case MatchIPv6Source, MatchIPv6Dest:
		return 17
	case MatchTOS, MatchICMP:
		return 3
	case MatchSourcePort, MatchDestPort, MatchFrameSize, MatchRandom:
		return 4
	case MatchTraits, MatchTagsDiffer, MatchTagsAnd, MatchTagsOr, MatchTagsXor, MatchTagsEqual, MatchTagSender, MatchTagReceiver:
		return 8
	case MatchInteger:
		return 19
	}
	return -1
}

// CountRules returns the number of rules in valid bytes.
func CountRules(b []byte) (count int) {
	for ; len(b) >= 2; count++ {
		b = b[min(len(b), 2+int(b[1])):]
	}
	return count
}

// DecodeRules reads rules. Those of unknown type are kept as they are: clients skip them.
func DecodeRules(b []byte) ([]Rule, error) {
	var rules []Rule
	for len(b) > 0 {
		if len(b) < 2 || len(b) < 2+int(b[1]) {
			return nil, fmt.Errorf("%w: cut off in rule %d", ErrRule, len(rules)+1)
		}
		n := int(b[1])
		r := Rule{Type: RuleType(b[0] & 0x3f), Not: b[0]&ruleNot != 0, Or: b[0]&ruleOr != 0}
		if err := r.decode(b[2 : 2+n]); err != nil {
			return nil, fmt.Errorf("rule %d: %w", len(rules)+1, err)
		}
		rules = append(rules, r)
		b = b[2+n:]
	}
	return rules, nil
}

func (r *Rule) decode(v []byte) error {
	want := r.Type.valueLen()
	if want < 0 {
		r.unknown, r.hasUnknown = append([]byte(nil), v...), true
		return nil
	}
	if len(v) != want {
		return fmt.Errorf("%w: type %d with %d bytes, not %d", ErrRule, r.Type, len(v), want)
	}
	be := binary.BigEndian
	switch {
	case r.Type == ActionTee || r.Type == ActionWatch || r.Type == ActionRedirect:
		r.Address, r.Flags, r.Length = vl1.Address(be.Uint64(v)), be.Uint32(v[8:]), be.Uint16(v[12:])
		if r.Address >= 1<<40 {
			return fmt.Errorf("%w: target is not an address", ErrRule)
		}
	case r.Type == MatchSource || r.Type == MatchDest:
		r.Address = vl1.AddressFrom(v)
	case r.Type == MatchVLAN || r.Type == MatchEtherType:
		r.Value = uint32(be.Uint16(v))
	case r.Type == MatchVLANPCP || r.Type == MatchVLANDEI || r.Type == MatchProtocol:
		r.Value = uint32(v[0])
	case r.Type == MatchMACSource || r.Type == MatchMACDest:
		copy(r.MAC[:], v)
	case r.Type >= MatchIPv4Source && r.Type <= MatchIPv6Dest:
		a, _ := netip.AddrFromSlice(v[:len(v)-1])
		if r.Prefix = netip.PrefixFrom(a, int(v[len(v)-1])); !r.Prefix.IsValid() {
			return fmt.Errorf("%w: prefix length %d", ErrRule, v[len(v)-1])
		}
	case r.Type == MatchTOS:
		r.Mask, r.From, r.To = uint64(v[0]), uint64(v[1]), uint64(v[2])
	case r.Type == MatchICMP:
		r.Value, r.Code, r.HasCode = uint32(v[0]), v[1], v[2]&1 != 0
	case r.Type == MatchSourcePort || r.Type == MatchDestPort || r.Type == MatchFrameSize:
		r.From, r.To = uint64(be.Uint16(v)), uint64(be.Uint16(v[2:]))
	case r.Type == MatchTraits:
		r.Mask = be.Uint64(v)
	case r.Type == MatchRandom:
		r.Value = be.Uint32(v)
	case r.Type >= MatchTagsDiffer && r.Type <= MatchTagReceiver:
		r.ID, r.Value = be.Uint32(v), be.Uint32(v[4:])
	case r.Type == MatchInteger:
		r.From, r.To, r.Position, r.Bits, r.LittleEnd = be.Uint64(v), be.Uint64(v[8:]), be.Uint16(v[16:]), v[18]&63+1, v[18]&0x80 != 0
	}
	return nil
}

// AcceptAll returns the rule set that lets every frame pass.
func AcceptAll() []Rule { return []Rule{{Type: ActionAccept}} }

// DefaultRules returns the rules of a new network: only IPv4, ARP and IPv6 pass.
func DefaultRules() []Rule {
	return []Rule{
		{Type: MatchEtherType, Value: 0x0800, Not: true},
		{Type: MatchEtherType, Value: 0x0806, Not: true},
		{Type: MatchEtherType, Value: 0x86dd, Not: true},
		{Type: ActionDrop},
		{Type: ActionAccept},
	}
}
