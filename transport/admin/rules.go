package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// RuleFile is the JSON form of rules. ZeroTier's own compiler writes the same fields under "config".
type RuleFile struct {
	Rules        []vl2.Rule          `json:"rules"`
	Tags         []NetworkTag        `json:"tags"`
	Capabilities []NetworkCapability `json:"capabilities"`
	Config       *RuleFile           `json:"config,omitempty"`
}

// ParseRules reads rules as text or as JSON. The change includes their tags and capabilities, but no network ID. Errors
// include the line number.
func ParseRules(b []byte) (*Change, error) {
	var err error
	c := new(Change)
	c.Mark(&c.Rules, &c.Tags, &c.Capabilities, &c.RulesSource)
	text := bytes.TrimSpace(b)
	if len(text) > 0 && (text[0] == '[' || text[0] == '{') {
		var f RuleFile
		if text[0] == '[' {
			err = json.Unmarshal(text, &f.Rules)
		} else if err = json.Unmarshal(text, &f); err == nil && f.Config != nil {
			f = *f.Config
		}
		if err != nil {
			return nil, jsonPlace(text, err)
		}
		c.Rules, c.Tags, c.Capabilities = f.Rules, f.Tags, f.Capabilities
		return c, nil
	}
	p, err := rules.Compile(string(b))
	if err != nil {
		return nil, err
	}
	c.Rules, c.RulesSource = p.Rules, string(b)
	for i := range p.Tags {
		t := &p.Tags[i]
		tag := NetworkTag{ID: t.ID, Name: t.Name}
		if t.HasDefault {
			tag.Default = &t.Default
		}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, TagValue(v))
		}
		c.Tags = append(c.Tags, tag)
	}
	for i := range p.Capabilities {
		k := &p.Capabilities[i]
		c.Capabilities = append(c.Capabilities, NetworkCapability{ID: k.ID, Name: k.Name, Default: k.Default, Rules: k.Rules})
	}
	return c, nil
}

// jsonPlace adds the line number to a JSON error that has an offset.
func jsonPlace(b []byte, err error) error {
	if s, ok := err.(*json.SyntaxError); ok { //nolint:errorlint // it comes straight from Unmarshal
		before := b[:min(int(s.Offset), len(b))]
		return fmt.Errorf("line %d, column %d: %w", 1+bytes.Count(before, []byte("\n")), len(before)-bytes.LastIndexByte(before, '\n')-1, err)
	}
	return err
}

// RuleVerdict reports whether a frame passes, and which rule decides.
type RuleVerdict struct {
	Frame  string `json:"frame"`
	Passes bool   `json:"passes"`
	Why    string `json:"why"`
}

// ExplainRules applies the rules of the network to frames from one device to another: arp, icmp, tcp/PORT or udp/PORT. If frames is empty, it
// uses common ones.
func (n *Network) ExplainRules(from, to *Device, frames []string) ([]RuleVerdict, error) {
	if len(frames) == 0 {
		frames = []string{"arp", "icmp", "tcp/22", "tcp/80", "tcp/443", "udp/53"}
	}
	places := newRulePlaces(n)
	var list []RuleVerdict
	for _, text := range frames {
		f, err := frameOf(n, from, to, text)
		if err != nil {
			return nil, err
		}
		passes, why := places.judge(f, from)
		list = append(list, RuleVerdict{text, passes, why})
	}
	return list, nil
}

func tagsOf(n *Network, d *Device) map[uint32]uint32 {
	m := map[uint32]uint32{}
	for _, t := range n.Tags {
		if t.Default != nil {
			m[t.ID] = *t.Default
		}
	}
	for _, t := range d.Tags {
		m[t.ID] = t.Value
	}
	return m
}

// frameOf makes a frame of a protocol between two devices.
func frameOf(n *Network, from, to *Device, text string) (*vl2.Frame, error) {
	f := &vl2.Frame{From: from.Address, To: to.Address, FromTags: tagsOf(n, from), ToTags: tagsOf(n, to), Size: 64, Traits: vl2.TraitSenderIPOwned | vl2.TraitSenderMACOwned}
	copy(f.MACFrom[:], n.ID.MAC(from.Address))
	copy(f.MACTo[:], n.ID.MAC(to.Address))
	protocol, port, hasPort := strings.Cut(strings.ToLower(text), "/")
	if protocol == "arp" && !hasPort {
		f.EtherType = 0x0806
		return f, nil
	}
	for _, a := range from.IPs { // a pair of one family
		for _, b := range to.IPs {
			if !f.Source.IsValid() && a.Addr().Is4() == b.Addr().Is4() {
				f.Source, f.Dest = a.Addr(), b.Addr()
			}
		}
	}
	if !f.Source.IsValid() {
		f.Source, f.Dest = netip.IPv4Unspecified(), netip.IPv4Unspecified()
	}
	if f.EtherType = 0x0800; f.Source.Is6() {
		f.EtherType = 0x86dd
	}
	if hasPort {
		number, err := strconv.ParseUint(port, 10, 16)
		f.DestPort, f.SourcePort, f.HasPorts = uint16(number), 50_000, err == nil
	}
	switch {
	case protocol == "icmp" && !hasPort:
		if f.Protocol, f.ICMPType = 1, 8; f.Source.Is6() {
			f.Protocol, f.ICMPType = 58, 128
		}
	case protocol == "tcp" && f.HasPorts:
		f.Protocol = 6
		f.Traits |= 1 << 1 // SYN
	case protocol == "udp" && f.HasPorts:
		f.Protocol = 17
	default:
		return nil, fmt.Errorf("%s: write arp, icmp, tcp/PORT or udp/PORT", text)
	}
	return f, nil
}

// rulePlaces maps the rules of a network to the lines of their source text.
type rulePlaces struct {
	n       *Network
	program *rules.Program // nil: the rules were not written as text
}

func newRulePlaces(n *Network) *rulePlaces {
	p, err := rules.Compile(n.RulesSource)
	if err != nil || !bytes.Equal(vl2.AppendRules(nil, p.Rules), vl2.AppendRules(nil, n.Rules)) {
		p = nil
	}
	return &rulePlaces{n, p}
}

// judge applies the rules at both devices.
func (p *rulePlaces) judge(f *vl2.Frame, from *Device) (passes bool, why string) {
	for _, inbound := range []bool{false, true} {
		at := "sender"
		if inbound {
			at = "receiver"
		}
		v := vl2.Evaluate(p.n.Rules, f, inbound)
		text := p.text(v)
		if v.Action == vl2.ActionBreak {
			if v.Action, text = p.capabilities(f, from, inbound); text == "" {
				text = "no rule accepts it"
			}
		}
		why = at + ": " + text
		if v.Action == vl2.ActionDrop || v.Action == vl2.ActionBreak {
			return false, why
		}
	}
	return true, why
}

func (p *rulePlaces) capabilities(f *vl2.Frame, from *Device, inbound bool) (vl2.RuleType, string) {
	for i := range p.n.Capabilities {
		c := &p.n.Capabilities[i]
		if !c.Default && !slices.Contains(from.Capabilities, c.ID) {
			continue
		}
		if v := vl2.Evaluate(c.Rules, f, inbound); v.Action == vl2.ActionAccept || v.Action == vl2.ActionRedirect {
			return v.Action, fmt.Sprintf("capability %s of the sender", orID(c.Name, c.ID))
		}
	}
	return vl2.ActionBreak, ""
}

func orID(name string, id uint32) string { return cmp.Or(name, fmt.Sprint(id)) }

func (p *rulePlaces) text(v vl2.Verdict) string {
	if v.Rule < 0 {
		return "no rule"
	}
	action := map[vl2.RuleType]string{vl2.ActionAccept: "accept", vl2.ActionDrop: "drop", vl2.ActionRedirect: "redirect", vl2.ActionBreak: "break"}[v.Action]
	if p.program != nil {
		return fmt.Sprintf("%s in line %d", action, p.program.Places[v.Rule].Line)
	}
	return fmt.Sprintf("%s, rule %d", action, v.Rule+1)
}

// String returns the rules as JSON.
func (f RuleFile) String() string {
	b, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		panic(err) // plain data
	}
	return string(b)
}
