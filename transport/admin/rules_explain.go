package admin

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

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
		passes, why := places.judge(f, from, to)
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
	f := &vl2.Frame{From: from.Address, To: to.Address, FromTags: tagsOf(n, from), ToTags: tagsOf(n, to), Size: 64}
	copy(f.MACFrom[:], n.ID.MAC(from.Address))
	copy(f.MACTo[:], n.ID.MAC(to.Address))
	protocol, port, hasPort := strings.Cut(strings.ToLower(text), "/")
	if protocol == "arp" && !hasPort {
		f.EtherType, f.Size, f.MACTo = 0x0806, 28, [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
		f.Traits = vl2.TraitBroadcast | vl2.TraitMulticast
		if slices.ContainsFunc(from.IPs, func(p netip.Prefix) bool { return p.Addr().Is4() }) {
			f.Traits |= vl2.TraitSenderIPOwned
		}
		return f, nil
	}
	for _, a := range from.IPs { // a pair of one family
		for _, b := range to.IPs {
			if !f.Source.IsValid() && a.Addr().Is4() == b.Addr().Is4() {
				f.Source, f.Dest = a.Addr(), b.Addr()
				f.Traits = vl2.TraitSenderIPOwned // certificates of ownership name IP addresses, never MACs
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

// judge applies the rules as both devices do.
func (p *rulePlaces) judge(f *vl2.Frame, from, to *Device) (passes bool, why string) {
	sender, receiver := vl2.Filter{Before114: before114(from)}, vl2.Filter{Inbound: true, Before114: before114(to)}
	if f.Traits&vl2.TraitBroadcast != 0 {
		unaddressed := *f
		unaddressed.To, unaddressed.ToTags = 0, nil
		if passes, why = p.filter(sender, &unaddressed, from); !passes {
			return false, "sender" + versionNote(sender) + ", for a broadcast without a receiver: " + why
		}
	}
	if passes, why = p.filter(sender, f, from); !passes {
		return false, "sender" + versionNote(sender) + ": " + why
	}
	passes, why = p.filter(receiver, f, from)
	return passes, "receiver" + versionNote(receiver) + ": " + why
}

// before114 is false for a device whose version is unknown.
func before114(d *Device) bool {
	var major, minor int
	_, err := fmt.Sscanf(d.Version, "%d.%d", &major, &minor)
	return err == nil && major == 1 && minor < 14
}

func versionNote(at vl2.Filter) string {
	if at.Before114 {
		return " (older than 1.14)"
	}
	return ""
}

// filter applies the rules of the network at one device, then the capabilities of the sender.
func (p *rulePlaces) filter(at vl2.Filter, f *vl2.Frame, from *Device) (passes bool, why string) {
	v := at.Apply(p.n.Rules, f)
	if v.Action != vl2.ActionBreak {
		return v.Action == vl2.ActionAccept, p.text(v)
	}
	for i := range p.n.Capabilities {
		c := &p.n.Capabilities[i]
		if !c.Default && !slices.Contains(from.Capabilities, c.ID) {
			continue
		}
		switch at.Apply(c.Rules, f).Action {
		case vl2.ActionAccept:
			return true, fmt.Sprintf("capability %s of the sender", orID(c.Name, c.ID))
		case vl2.ActionRedirect:
			return false, fmt.Sprintf("redirect in capability %s of the sender", orID(c.Name, c.ID))
		}
	}
	if v.Rule >= 0 {
		return false, "no rule accepts it before the " + p.text(v)
	}
	return false, "no rule accepts it"
}

func (p *rulePlaces) text(v vl2.Verdict) string {
	action := map[vl2.RuleType]string{vl2.ActionAccept: "accept", vl2.ActionDrop: "drop", vl2.ActionRedirect: "redirect", vl2.ActionBreak: "break"}[v.Action]
	if p.program != nil {
		return fmt.Sprintf("%s in line %d", action, p.program.Places[v.Rule].Line)
	}
	return fmt.Sprintf("%s, rule %d", action, v.Rule+1)
}
