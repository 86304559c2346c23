package vl2

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// ruleNames are the types as the controller's API names them.
var ruleNames = [64]string{
	ActionDrop: "ACTION_DROP", ActionAccept: "ACTION_ACCEPT", ActionTee: "ACTION_TEE", ActionWatch: "ACTION_WATCH",
	ActionRedirect: "ACTION_REDIRECT", ActionBreak: "ACTION_BREAK", ActionPriority: "ACTION_PRIORITY",
	MatchSource: "MATCH_SOURCE_ZEROTIER_ADDRESS", MatchDest: "MATCH_DEST_ZEROTIER_ADDRESS",
	MatchVLAN: "MATCH_VLAN_ID", MatchVLANPCP: "MATCH_VLAN_PCP", MatchVLANDEI: "MATCH_VLAN_DEI",
	MatchMACSource: "MATCH_MAC_SOURCE", MatchMACDest: "MATCH_MAC_DEST",
	MatchIPv4Source: "MATCH_IPV4_SOURCE", MatchIPv4Dest: "MATCH_IPV4_DEST",
	MatchIPv6Source: "MATCH_IPV6_SOURCE", MatchIPv6Dest: "MATCH_IPV6_DEST",
	MatchTOS: "MATCH_IP_TOS", MatchProtocol: "MATCH_IP_PROTOCOL", MatchEtherType: "MATCH_ETHERTYPE", MatchICMP: "MATCH_ICMP",
	MatchSourcePort: "MATCH_IP_SOURCE_PORT_RANGE", MatchDestPort: "MATCH_IP_DEST_PORT_RANGE",
	MatchTraits: "MATCH_CHARACTERISTICS", MatchFrameSize: "MATCH_FRAME_SIZE_RANGE", MatchRandom: "MATCH_RANDOM",
	MatchTagsDiffer: "MATCH_TAGS_DIFFERENCE", MatchTagsAnd: "MATCH_TAGS_BITWISE_AND", MatchTagsOr: "MATCH_TAGS_BITWISE_OR",
	MatchTagsXor: "MATCH_TAGS_BITWISE_XOR", MatchTagsEqual: "MATCH_TAGS_EQUAL",
	MatchTagSender: "MATCH_TAG_SENDER", MatchTagReceiver: "MATCH_TAG_RECEIVER", MatchInteger: "INTEGER_RANGE",
}

// String returns the type as the controller's API names it, or its number.
func (t RuleType) String() string {
	if int(t) < len(ruleNames) && ruleNames[t] != "" {
		return ruleNames[t]
	}
	return "RULE_" + strconv.Itoa(int(t))
}

// MarshalJSON implements [json.Marshaler] with the form of the controller's API.
func (r Rule) MarshalJSON() ([]byte, error) {
	m := map[string]any{"type": r.Type.String()}
	if !r.IsAction() {
		m["not"], m["or"] = r.Not, r.Or
	}
	switch {
	case r.hasUnknown:
		m["value"] = hex.EncodeToString(r.unknown)
	case r.Type == ActionTee || r.Type == ActionWatch:
		m["address"], m["flags"], m["length"] = r.Address, r.Flags, r.Length
	case r.Type == ActionRedirect:
		m["address"], m["flags"] = r.Address, r.Flags
	case r.Type == MatchSource || r.Type == MatchDest:
		m["zt"] = r.Address
	case r.Type == MatchMACSource || r.Type == MatchMACDest:
		m["mac"] = net.HardwareAddr(r.MAC[:]).String()
	case r.Type >= MatchIPv4Source && r.Type <= MatchIPv6Dest:
		m["ip"] = r.Prefix
	case r.Type == MatchTOS:
		m["mask"], m["start"], m["end"] = r.Mask, r.From, r.To
	case r.Type == MatchICMP:
		if m["icmpType"], m["icmpCode"] = r.Value, nil; r.HasCode {
			m["icmpCode"] = r.Code
		}
	case r.Type == MatchSourcePort || r.Type == MatchDestPort || r.Type == MatchFrameSize:
		m["start"], m["end"] = r.From, r.To
	case r.Type == MatchTraits:
		m["mask"] = fmt.Sprintf("%016x", r.Mask)
	case r.Type >= MatchTagsDiffer && r.Type <= MatchTagReceiver:
		m["id"], m["value"] = r.ID, r.Value
	case r.Type == MatchInteger:
		m["start"], m["end"] = fmt.Sprintf("%016x", r.From), fmt.Sprintf("%016x", r.To)
		m["idx"], m["little"], m["bits"] = r.Position, r.LittleEnd, r.Bits
	case valueFields[r.Type] != "":
		m[valueFields[r.Type]] = r.Value
	}
	return json.Marshal(m)
}

// valueFields are the JSON fields of the rule types whose only value is one number.
var valueFields = map[RuleType]string{
	MatchVLAN: "vlanId", MatchVLANPCP: "vlanPcp", MatchVLANDEI: "vlanDei",
	MatchProtocol: "ipProtocol", MatchEtherType: "etherType", MatchRandom: "probability",
}

// UnmarshalJSON implements [json.Unmarshaler]. Numbers, booleans and texts are read as loosely as the controller's API does; an unknown
// type or an invalid address is an error.
func (r *Rule) UnmarshalJSON(b []byte) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var m map[string]any
	if err := d.Decode(&m); err != nil {
		return fmt.Errorf("%w: %w", ErrRule, err)
	}
	name, _ := m["type"].(string)
	t := slices.Index(ruleNames[:], name)
	if t < 0 || name == "" {
		return fmt.Errorf("%w: unknown type %q", ErrRule, name)
	}
	*r = Rule{Type: RuleType(t)}
	if !r.IsAction() {
		r.Not, r.Or = loose.Bool(m["not"], false), loose.Bool(m["or"], false)
	}
	return r.fields(m)
}

func (r *Rule) fields(m map[string]any) (err error) {
	number := func(key string) uint64 { return loose.Uint(m[key], 0) }
	switch {
	case r.Type == ActionTee || r.Type == ActionWatch || r.Type == ActionRedirect:
		r.Flags = uint32(number("flags"))
		if r.Type != ActionRedirect {
			r.Length = uint16(number("length"))
		}
		r.Address, err = addressField(m, "address")
	case r.Type == MatchSource || r.Type == MatchDest:
		r.Address, err = addressField(m, "zt")
	case r.Type == MatchMACSource || r.Type == MatchMACDest:
		var mac net.HardwareAddr
		if mac, err = net.ParseMAC(loose.String(m["mac"], "")); err != nil || len(mac) != len(r.MAC) {
			return fmt.Errorf("%w: %s: mac: %q is not a MAC address such as aa:bb:cc:dd:ee:ff", ErrRule, r.Type, loose.String(m["mac"], ""))
		}
		copy(r.MAC[:], mac)
	case r.Type >= MatchIPv4Source && r.Type <= MatchIPv6Dest:
		r.Prefix, err = prefixField(r.Type, loose.String(m["ip"], ""))
	case r.Type == MatchTOS:
		r.Mask, r.From = number("mask")&0xff, number("start")&0xff
		r.To = loose.Uint(m["end"], r.From) & 0xff
	case r.Type == MatchICMP:
		r.Value = uint32(number("icmpType") & 0xff)
		if r.HasCode = m["icmpCode"] != nil; r.HasCode {
			r.Code = uint8(number("icmpCode"))
		}
	case r.Type == MatchSourcePort || r.Type == MatchDestPort || r.Type == MatchFrameSize:
		r.From = number("start") & 0xffff
		r.To = loose.Uint(m["end"], r.From) & 0xffff
	case r.Type == MatchTraits:
		if s, ok := m["mask"].(string); ok {
			r.Mask, err = hexField(r.Type, "mask", s)
		} else {
			r.Mask = number("mask")
		}
	case r.Type >= MatchTagsDiffer && r.Type <= MatchTagReceiver:
		r.ID, r.Value = uint32(number("id")), uint32(number("value"))
	case r.Type == MatchInteger:
		if r.From, err = hexField(r.Type, "start", loose.String(m["start"], "0")); err != nil {
			return err
		}
		r.To, err = hexField(r.Type, "end", loose.String(m["end"], "0"))
		r.Position, r.LittleEnd = uint16(number("idx")), loose.Bool(m["little"], false)
		r.Bits = uint8(max(1, min(64, loose.Uint(m["bits"], 64))))
	case valueFields[r.Type] != "":
		r.Value = uint32(number(valueFields[r.Type]) & (1<<(8*r.Type.valueLen()) - 1))
	}
	return err
}

func addressField(m map[string]any, key string) (vl1.Address, error) {
	s := loose.String(m[key], "")
	n, err := strconv.ParseUint(s, 16, 40)
	if err != nil {
		return 0, fmt.Errorf("%w: %s: %q is not a ZeroTier address", ErrRule, key, s)
	}
	return vl1.Address(n), nil
}

func hexField(t RuleType, key, s string) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(s, "0x"), 16, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %s: %s: %q is not a hexadecimal number", ErrRule, t, key, s)
	}
	return n, nil
}

func prefixField(t RuleType, s string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(s)
	if err != nil {
		var a netip.Addr
		if a, err = netip.ParseAddr(s); err == nil {
			p = netip.PrefixFrom(a, a.BitLen())
		}
	}
	if v4 := t == MatchIPv4Source || t == MatchIPv4Dest; err != nil || v4 != p.Addr().Is4() {
		return p, fmt.Errorf("%w: %s: ip: %q is not a prefix such as 10.1.0.0/16", ErrRule, t, s)
	}
	return p, nil
}
