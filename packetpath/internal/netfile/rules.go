package netfile

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// AsWritten returns a copy of a network whose RulesSource is the text for its file, with the names that this text gives to tags and
// capabilities. That is the stored text if it still compiles to the rules. Front ends send compiled rules, so otherwise the text is made
// from the rules. It is JSON if the language cannot express them.
func AsWritten(n *admin.Network) *admin.Network {
	written := *n
	if hasPolicy(n) {
		return &written
	}
	if len(written.Rules) == 0 { // the same effect, and an empty text would be refused as a mistake
		written.Rules = []vl2.Rule{{Type: vl2.ActionBreak}}
	}
	compiles := func(text string) bool {
		c, err := admin.ParseRules([]byte(text))
		if err != nil || c.RulesSource == "" || !sameRules(&written, &admin.Network{NetworkSettings: c.NetworkSettings}) {
			return false
		}
		written.Tags, written.Capabilities, written.RulesSource = c.Tags, c.Capabilities, endLine(c.RulesSource)
		return true
	}
	if !compiles(n.RulesSource) && !compiles(decompile(&written)) {
		file := admin.RuleFile{Rules: written.Rules, Tags: orEmpty(n.Tags), Capabilities: orEmpty(n.Capabilities)}
		written.RulesSource = endLine(file.String())
	}
	return &written
}

func orEmpty[T any](all []T) []T { return append([]T{}, all...) }

func endLine(text string) string { return strings.TrimSuffix(text, "\n") + "\n" }

// sameRules reports whether b has the rules, tags and capabilities of a. b may have names that a lacks.
func sameRules(a, b *admin.Network) bool {
	same := func(a, b []vl2.Rule) bool { return bytes.Equal(vl2.AppendRules(nil, a), vl2.AppendRules(nil, b)) }
	sameTag := func(a, b admin.NetworkTag) bool {
		sameDefault := a.Default == b.Default || a.Default != nil && b.Default != nil && *a.Default == *b.Default
		sameNames := cmp.Or(a.Name, b.Name) == b.Name && (len(a.Values) == 0 || slices.Equal(a.Values, b.Values))
		return a.ID == b.ID && sameDefault && sameNames
	}
	sameCapability := func(a, b admin.NetworkCapability) bool {
		return a.ID == b.ID && a.Default == b.Default && cmp.Or(a.Name, b.Name) == b.Name && same(a.Rules, b.Rules)
	}
	byID := func(all []admin.NetworkCapability) []admin.NetworkCapability {
		return slices.SortedFunc(slices.Values(all), func(a, b admin.NetworkCapability) int { return cmp.Compare(a.ID, b.ID) })
	}
	return same(a.Rules, b.Rules) && slices.EqualFunc(a.Tags, b.Tags, sameTag) &&
		slices.EqualFunc(byID(a.Capabilities), byID(b.Capabilities), sameCapability)
}

// decompile writes rules in the language of the rules editor. The caller compiles the result to see whether it is exact.
func decompile(n *admin.Network) string {
	var b strings.Builder
	for _, t := range n.Tags {
		fmt.Fprintf(&b, "tag %s\n  id %d\n", tagName(&t), t.ID)
		for _, v := range t.Values {
			if v.Flag {
				fmt.Fprintf(&b, "  flag %s %s\n", bitWords(uint64(v.Value), nil), v.Name)
			} else {
				fmt.Fprintf(&b, "  enum %d %s\n", v.Value, v.Name)
			}
		}
		if t.Default != nil {
			fmt.Fprintf(&b, "  default %d\n", *t.Default)
		}
		b.WriteString(";\n")
	}
	for _, c := range n.Capabilities {
		fmt.Fprintf(&b, "cap %s\n  id %d\n", cmp.Or(c.Name, fmt.Sprintf("cap%d", c.ID)), c.ID)
		if c.Default {
			b.WriteString("  default\n")
		}
		writeRules(&b, "  ", c.Rules, n.Tags)
		b.WriteString(";\n")
	}
	writeRules(&b, "", n.Rules, n.Tags)
	return b.String()
}

func tagName(t *admin.NetworkTag) string { return cmp.Or(t.Name, fmt.Sprintf("tag%d", t.ID)) }

func writeRules(b *strings.Builder, indent string, all []vl2.Rule, tags []admin.NetworkTag) {
	matches := ""
	for i := range all {
		r := &all[i]
		words := ruleWords[r.Type] + ruleArguments(r, tags)
		if r.IsAction() {
			fmt.Fprintf(b, "%s%s%s;\n", indent, words, matches)
			matches = ""
			continue
		}
		if r.Or {
			matches += " or"
		} else if matches != "" {
			matches += " and"
		}
		if r.Not {
			matches += " not"
		}
		matches += " " + words
	}
}

var ruleWords = map[vl2.RuleType]string{
	vl2.ActionDrop: "drop", vl2.ActionAccept: "accept", vl2.ActionBreak: "break",
	vl2.ActionTee: "tee", vl2.ActionWatch: "watch", vl2.ActionRedirect: "redirect",
	vl2.MatchSource: "ztsrc", vl2.MatchDest: "ztdest", vl2.MatchMACSource: "macsrc", vl2.MatchMACDest: "macdest",
	vl2.MatchVLAN: "vlan", vl2.MatchVLANPCP: "vlanpcp", vl2.MatchVLANDEI: "vlandei", vl2.MatchEtherType: "ethertype",
	vl2.MatchIPv4Source: "ipsrc", vl2.MatchIPv6Source: "ipsrc", vl2.MatchIPv4Dest: "ipdest", vl2.MatchIPv6Dest: "ipdest",
	vl2.MatchTOS: "iptos", vl2.MatchProtocol: "ipprotocol", vl2.MatchICMP: "icmp",
	vl2.MatchSourcePort: "sport", vl2.MatchDestPort: "dport",
	vl2.MatchTraits: "chr", vl2.MatchFrameSize: "framesize", vl2.MatchRandom: "random",
	vl2.MatchTagsAnd: "tand", vl2.MatchTagsOr: "tor", vl2.MatchTagsXor: "txor", vl2.MatchTagsDiffer: "tdiff",
	vl2.MatchTagsEqual: "teq", vl2.MatchTagSender: "tseq", vl2.MatchTagReceiver: "treq",
}

// The common names of numbers. Other numbers are written as such.
var (
	etherTypeWords = map[uint32]string{0x0800: "ipv4", 0x0806: "arp", 0x86dd: "ipv6"}
	protocolWords  = map[uint32]string{1: "icmp4", 6: "tcp", 17: "udp", 58: "icmp6"}
	traitWords     = map[int]string{
		0: "tcp_fin", 1: "tcp_syn", 2: "tcp_rst", 4: "tcp_ack", 59: "macauth", 60: "ipauth", 61: "broadcast", 62: "multicast", 63: "inbound",
	}
)

// ruleArguments returns the words after the name of a rule, each after a space.
func ruleArguments(r *vl2.Rule, tags []admin.NetworkTag) string {
	span := fmt.Sprintf("%d-%d", r.From, r.To)
	if r.From == r.To {
		span = fmt.Sprint(r.From)
	}
	switch r.Type {
	case vl2.ActionDrop, vl2.ActionAccept, vl2.ActionBreak:
		return ""
	case vl2.ActionTee, vl2.ActionWatch:
		return fmt.Sprintf(" %d %s", r.Length, r.Address)
	case vl2.ActionRedirect, vl2.MatchSource, vl2.MatchDest:
		return " " + r.Address.String()
	case vl2.MatchMACSource, vl2.MatchMACDest:
		return " " + net.HardwareAddr(r.MAC[:]).String()
	case vl2.MatchIPv4Source, vl2.MatchIPv4Dest, vl2.MatchIPv6Source, vl2.MatchIPv6Dest:
		return " " + r.Prefix.String()
	case vl2.MatchEtherType:
		return " " + cmp.Or(etherTypeWords[r.Value], fmt.Sprintf("0x%04x", r.Value))
	case vl2.MatchProtocol:
		return " " + cmp.Or(protocolWords[r.Value], fmt.Sprint(r.Value))
	case vl2.MatchTOS:
		return fmt.Sprintf(" 0x%02x %s", r.Mask, span)
	case vl2.MatchICMP:
		if r.HasCode {
			return fmt.Sprintf(" %d %d", r.Value, r.Code)
		}
		return fmt.Sprintf(" %d -1", r.Value)
	case vl2.MatchSourcePort, vl2.MatchDestPort, vl2.MatchFrameSize:
		return " " + span
	case vl2.MatchTraits:
		return " " + bitWords(r.Mask, traitWords)
	case vl2.MatchRandom:
		return " " + probability(r.Value)
	case vl2.MatchVLAN, vl2.MatchVLANPCP, vl2.MatchVLANDEI:
		return fmt.Sprintf(" %d", r.Value)
	}
	if i := slices.IndexFunc(tags, func(t admin.NetworkTag) bool { return t.ID == r.ID }); i >= 0 {
		return fmt.Sprintf(" %s %d", tagName(&tags[i]), r.Value)
	}
	return fmt.Sprintf(" %d %d", r.ID, r.Value)
}

func bitWords(mask uint64, names map[int]string) string {
	var all []string
	for bit := range 64 {
		if mask>>bit&1 != 0 {
			all = append(all, cmp.Or(names[bit], strconv.Itoa(bit)))
		}
	}
	return strings.Join(all, ",")
}

// probability returns the shortest decimal that compiles to the value.
func probability(value uint32) (text string) {
	middle := min((float64(value)+0.5)/math.MaxUint32, 1)
	for digits := range 12 {
		text = strconv.FormatFloat(middle, 'f', digits, 64)
		if p, _ := strconv.ParseFloat(text, 64); uint32(p*math.MaxUint32) == value {
			break
		}
	}
	return text
}
