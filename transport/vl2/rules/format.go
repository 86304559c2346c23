package rules

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
)

// Format returns the text of a program. The language cannot express every rule and name, so compile the text to see whether it is exact.
func (p *Program) Format() string {
	var parts []string
	for i := range p.Tags {
		parts = append(parts, p.Tags[i].format())
	}
	for i := range p.Capabilities {
		k := &p.Capabilities[i]
		head := fmt.Sprintf("cap %s\n  id %d\n", k.Name, k.ID)
		if k.Default {
			head += "  default\n"
		}
		parts = append(parts, head+strings.Join(p.formatRules(k.Rules, "  "), "")+";\n")
	}
	return strings.Join(append(parts, p.formatRules(p.Rules, "")...), "\n")
}

func (t *Tag) format() string {
	var b strings.Builder
	fmt.Fprintf(&b, "tag %s\n  id %d\n", t.Name, t.ID)
	for _, v := range t.Values {
		if v.Flag {
			fmt.Fprintf(&b, "  flag %s %s\n", formatBits(uint64(v.Value), nil), v.Name)
		} else {
			fmt.Fprintf(&b, "  enum %d %s\n", v.Value, v.Name)
		}
	}
	if t.HasDefault {
		fmt.Fprintf(&b, "  default %s\n", t.formatValue(t.Default))
	}
	return b.String() + ";\n"
}

func (t *Tag) formatValue(value uint32) string {
	if i := slices.IndexFunc(t.Values, func(v Value) bool { return v.Value == value }); i >= 0 {
		return t.Values[i].Name
	}
	return fmt.Sprint(value)
}

// formatRules returns each action with its matches.
func (p *Program) formatRules(rules []vl2.Rule, indent string) (blocks []string) {
	var conditions []string
	for i := range rules {
		r := &rules[i]
		if !r.IsAction() {
			conditions = append(conditions, operators(r, len(conditions) == 0)+p.formatMatch(r))
			continue
		}
		words := append([]string{indent + formatAction(r)}, conditions...)
		if len(conditions) < 2 {
			blocks = append(blocks, strings.Join(words, " ")+";\n")
		} else {
			blocks = append(blocks, strings.Join(words, "\n  "+indent)+"\n"+indent+";\n")
		}
		conditions = nil
	}
	return blocks
}

// operators returns the words before a match.
func operators(r *vl2.Rule, isFirst bool) (words string) {
	switch {
	case r.Or:
		words = "or "
	case !isFirst:
		words = "and "
	}
	if r.Not {
		words += "not "
	}
	return words
}

func formatAction(r *vl2.Rule) string {
	name := nameOf(actions, r.Type)
	switch r.Type {
	case vl2.ActionTee, vl2.ActionWatch:
		return fmt.Sprint(name, " ", r.Length, " ", r.Address)
	case vl2.ActionRedirect:
		return name + " " + r.Address.String()
	}
	return name
}

func (p *Program) formatMatch(r *vl2.Rule) string {
	kind := r.Type
	if kind == vl2.MatchIPv6Source || kind == vl2.MatchIPv6Dest {
		kind -= vl2.MatchIPv6Source - vl2.MatchIPv4Source
	}
	for name, m := range matches {
		if m.rule == kind {
			return name + " " + p.formatArguments(r)
		}
	}
	return r.Type.String()
}

// formatArguments is the reverse of [compiler.match].
func (p *Program) formatArguments(r *vl2.Rule) string {
	switch r.Type {
	case vl2.MatchSource, vl2.MatchDest:
		return r.Address.String()
	case vl2.MatchVLAN, vl2.MatchVLANPCP, vl2.MatchVLANDEI:
		return fmt.Sprint(r.Value)
	case vl2.MatchEtherType:
		return nameOf(etherTypes, r.Value)
	case vl2.MatchProtocol:
		return nameOf(protocols, r.Value)
	case vl2.MatchMACSource, vl2.MatchMACDest:
		return net.HardwareAddr(r.MAC[:]).String()
	case vl2.MatchIPv4Source, vl2.MatchIPv4Dest, vl2.MatchIPv6Source, vl2.MatchIPv6Dest:
		return r.Prefix.String()
	case vl2.MatchTOS:
		return fmt.Sprintf("%#x %s", r.Mask, formatSpan(r))
	case vl2.MatchICMP:
		if !r.HasCode {
			return fmt.Sprint(r.Value, -1)
		}
		return fmt.Sprint(r.Value, r.Code)
	case vl2.MatchSourcePort, vl2.MatchDestPort, vl2.MatchFrameSize:
		return formatSpan(r)
	case vl2.MatchTraits:
		return formatBits(r.Mask, traits)
	case vl2.MatchRandom:
		return formatProbability(r.Value)
	}
	if i := slices.IndexFunc(p.Tags, func(t Tag) bool { return t.ID == r.ID }); i >= 0 {
		return p.Tags[i].Name + " " + p.Tags[i].formatValue(r.Value)
	}
	return fmt.Sprint(r.ID, r.Value)
}

func formatSpan(r *vl2.Rule) string {
	if r.From == r.To {
		return fmt.Sprint(r.From)
	}
	return fmt.Sprintf("%d-%d", r.From, r.To)
}

func formatBits(mask uint64, known map[string]uint32) string {
	var bits []string
	for bit := range uint32(64) {
		if mask>>bit&1 != 0 {
			bits = append(bits, nameOf(known, bit))
		}
	}
	return strings.Join(bits, ",")
}

// formatProbability returns the shortest decimal that compiles to a value.
func formatProbability(value uint32) (text string) {
	const certain = 1<<32 - 1
	middle := min(1, (float64(value)+0.5)/certain) // the compiler rounds down
	for digits := range 12 {
		text = strconv.FormatFloat(middle, 'f', digits, 64)
		p, _ := strconv.ParseFloat(text, 64) // it was just formatted
		if uint32(p*certain) == value {
			break
		}
	}
	return text
}

// nameOf returns the shortest name of a value, or else the value.
func nameOf[V comparable](known map[string]V, value V) (shortest string) {
	for name, v := range known {
		if v == value && (shortest == "" || len(name) < len(shortest)) {
			shortest = name
		}
	}
	return cmp.Or(shortest, fmt.Sprint(value))
}
