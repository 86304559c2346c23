package vl2

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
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
