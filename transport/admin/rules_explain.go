package admin

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// RuleVerdict reports whether a frame passes, and which rule decides.
type RuleVerdict struct {
	Frame  string `json:"frame"`
	Passes bool   `json:"passes"`
	Why    string `json:"why"`
	// FirstDiffers is true if the opposite holds until the sender has the tags of the receiver. It gets them with the first frame from there.
	FirstDiffers bool `json:"first_differs,omitempty"`
}

// ExplainRules applies the rules of the network to frames from one device to another: arp, ndp, icmp, tcp/PORT or udp/PORT. If
// frames is empty, it uses common ones.
func (n *Network) ExplainRules(from, to *Device, frames []string) ([]RuleVerdict, error) {
	return n.Explainer().Explain(from, to, frames)
}

// Explainer judges many frames in one network, and compiles its rules or its policy only once.
type Explainer struct {
	n      *Network
	places *rulePlaces      // nil: the network has a policy
	policy *policyExplainer // nil: it has rules
}

// Explainer returns an [Explainer] for the network as it is now.
func (n *Network) Explainer() *Explainer {
	if n.Policy != "" {
		return &Explainer{n: n, policy: newPolicyExplainer(n)}
	}
	return &Explainer{n: n, places: newRulePlaces(n)}
}

// Explain is [Network.ExplainRules].
func (x *Explainer) Explain(from, to *Device, frames []string) ([]RuleVerdict, error) {
	if len(frames) == 0 {
		frames = []string{"arp", "icmp", "tcp/22", "tcp/80", "tcp/443", "udp/53"}
		if x.policy != nil {
			frames = x.policy.withNamedPorts(frames, from, to)
		}
	}
	var list []RuleVerdict
	for _, text := range frames {
		f, err := frameOf(x.n, from, to, text)
		if err != nil {
			return nil, err
		}
		list = append(list, x.verdict(f, from, to, text))
	}
	return list, nil
}

func (x *Explainer) verdict(f *vl2.Frame, from, to *Device, text string) (v RuleVerdict) {
	switch {
	case f.Traits&vl2.TraitMulticast != 0 && x.n.MulticastLimit == 0 && x.n.Revision != 0: // a network that is not stored has no limit yet
		v.Why = "sender: the multicast limit of the network is 0"
	case x.policy != nil:
		v = x.policy.verdict(f, from, to, text)
	default:
		v = x.places.verdict(f, from, to)
	}
	v.Frame = text
	return v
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
	if protocol == "ndp" && !hasPort {
		return asSolicitation(f, from, to), nil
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
		return nil, fmt.Errorf("%s: write arp, ndp, icmp, tcp/PORT or udp/PORT", text)
	}
	return f, nil
}

// Types of ICMPv6 for neighbour discovery.
const solicitation, advertisement = 135, 136

// asSolicitation makes a frame the multicast by which one device looks for the IPv6 address of another.
func asSolicitation(f *vl2.Frame, from, to *Device) *vl2.Frame {
	group := netip.MustParseAddr("ff02::1:ff00:0").As16()
	target := to.ipv6Address().As16()
	copy(group[13:], target[13:])
	f.EtherType, f.Protocol, f.ICMPType, f.Size = 0x86dd, 58, solicitation, 72
	f.Source, f.Dest, f.MACTo = from.ipv6Address(), netip.AddrFrom16(group), [6]byte(append([]byte{0x33, 0x33}, group[12:]...))
	f.Traits = vl2.TraitMulticast | vl2.TraitSenderIPOwned
	return f
}

// ipv6Address returns "::" for a device without one.
func (d *Device) ipv6Address() netip.Addr {
	if i := slices.IndexFunc(d.IPs, func(p netip.Prefix) bool { return p.Addr().Is6() }); i >= 0 {
		return d.IPs[i].Addr()
	}
	return netip.IPv6Unspecified()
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

// verdict judges a frame between devices that know each other, and adds what could change the result.
func (p *rulePlaces) verdict(f *vl2.Frame, from, to *Device) (v RuleVerdict) {
	if from.Routed { // a gateway has no certificate for the addresses behind it
		f.Traits &^= vl2.TraitSenderIPOwned
	}
	usual := exchange{p, vl2.Filter{Before114: before114(from)}, vl2.Filter{Inbound: true, Before114: before114(to)}, from, f.ToTags}
	first, otherGuess := usual, usual
	first.knownTags, otherGuess.sender.OtherGuess, otherGuess.receiver.OtherGuess = nil, true, true
	v.Passes, v.Why = usual.judge(f)
	if passes, why := first.judge(f); passes != v.Passes {
		v.FirstDiffers = true
		v.Why += fmt.Sprintf("; %s until the receiver has sent a frame to the sender (%s)", outcome(passes), why)
	}
	if passes, why := otherGuess.judge(f); passes != v.Passes {
		v.Why += fmt.Sprintf("; %s if a random or integer match turns out differently (%s)", outcome(passes), why)
	}
	return v
}

func outcome(passes bool) string {
	if passes {
		return "it passes"
	}
	return "it is dropped"
}

// exchange is the way of a frame through the filters of two devices.
type exchange struct {
	*rulePlaces
	sender, receiver vl2.Filter
	from             *Device
	knownTags        map[uint32]uint32 // those of the receiver that the sender has
}

func (x *exchange) judge(f *vl2.Frame) (passes bool, why string) {
	if leaves, why := x.send(f); !leaves {
		return false, "sender" + versionNote(x.sender) + why
	}
	d := x.filter(x.receiver, f, x.from)
	return d.passes, "receiver" + versionNote(x.receiver) + ": " + d.why
}

// send reports whether the sender sends the frame to the receiver.
func (x *exchange) send(f *vl2.Frame) (leaves bool, why string) {
	if f.Traits&vl2.TraitMulticast != 0 {
		unaddressed := *f
		unaddressed.To, unaddressed.ToTags = 0, nil
		switch d := x.filter(x.sender, &unaddressed, x.from); {
		case slices.Contains(d.targets, f.To):
			return true, ""
		case !d.passes:
			kind := "multicast"
			if f.Traits&vl2.TraitBroadcast != 0 {
				kind = "broadcast"
			}
			return false, ", for a " + kind + " without a receiver: " + d.why
		}
	}
	addressed := *f
	addressed.ToTags = x.knownTags
	d := x.filter(x.sender, &addressed, x.from)
	return d.passes, ": " + d.why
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

// decision is what one device does with a frame.
type decision struct {
	passes  bool
	why     string
	targets []vl1.Address // get the frame by a tee or a redirect
}

// filter applies the rules of the network at one device, then the capabilities of the sender.
func (p *rulePlaces) filter(at vl2.Filter, f *vl2.Frame, from *Device) decision {
	v, copyTo := at.ApplyWithCopy(p.n.Rules, f)
	switch v.Action {
	case vl2.ActionDrop:
		return decision{why: p.text(v)}
	case vl2.ActionAccept, vl2.ActionRedirect:
		return decision{v.Action == vl2.ActionAccept, p.text(v), []vl1.Address{copyTo, p.n.Rules[v.Rule].Address}}
	}
	for i := range p.n.Capabilities {
		c := &p.n.Capabilities[i]
		if !c.Default && !slices.Contains(from.Capabilities, c.ID) {
			continue
		}
		why := fmt.Sprintf("capability %s of the sender", orID(c.Name, c.ID))
		switch v, alsoTo := at.ApplyWithCopy(c.Rules, f); v.Action {
		case vl2.ActionAccept:
			return decision{true, why, []vl1.Address{copyTo, alsoTo}}
		case vl2.ActionRedirect:
			return decision{false, "redirect in " + why, []vl1.Address{copyTo, alsoTo, c.Rules[v.Rule].Address}}
		}
	}
	if v.Rule >= 0 {
		return decision{why: "no rule accepts it before the " + p.text(v)}
	}
	return decision{why: "no rule accepts it"}
}

func (p *rulePlaces) text(v vl2.Verdict) string {
	action := map[vl2.RuleType]string{vl2.ActionAccept: "accept", vl2.ActionDrop: "drop", vl2.ActionRedirect: "redirect", vl2.ActionBreak: "break"}[v.Action]
	if p.program != nil {
		return fmt.Sprintf("%s in line %d", action, p.program.Places[v.Rule].Line)
	}
	return fmt.Sprintf("%s, rule %d", action, v.Rule+1)
}
