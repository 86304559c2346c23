package admin

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// ParseRulesOrPolicy reads a text that is a policy, or else what [ParseRules] reads. The change replaces whichever the network has.
func (n *Network) ParseRulesOrPolicy(b []byte) (*Change, error) {
	c, err := ParseRules(b)
	if err == nil {
		if c.ID = n.ID; n.Policy != "" {
			c.Mark(&c.Policy)
		}
		return c, nil
	}
	text, notText := input.Text(b)
	if notText != nil || !policy.Resembles(text) && (n.Policy == "" || resemblesRules(text)) {
		return nil, err
	}
	next := *n
	if err := next.SetPolicy(text); err != nil {
		return nil, err
	}
	c = &Change{ID: n.ID, NetworkSettings: NetworkSettings{Policy: next.Policy}}
	c.Mark(&c.Policy)
	return c, nil
}

func resemblesRules(text string) bool { return strings.ContainsAny(text, ";{[") }

// SetPolicy gives the network a policy, with the tags that it declares. Its rules then drop everything: they are what a program shows that
// knows no policies.
func (n *Network) SetPolicy(text string) error {
	text = strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\n") + "\n"
	p, err := policy.Parse(text)
	if err != nil {
		return err
	}
	words := n.Words()
	if words.Tags, err = p.Tags(words.Tags); err != nil {
		return err
	}
	if _, err := p.Compile(words); err != nil {
		return err
	}
	n.Policy, n.Rules, n.RulesSource = text, []vl2.Rule{{Type: vl2.ActionDrop}}, ""
	n.Tags, n.Capabilities = describeTags(words.Tags), nil
	return nil
}

func describeTags(tags []rules.Tag) (all []NetworkTag) {
	for i := range tags {
		t := &tags[i]
		tag := NetworkTag{ID: t.ID, Name: t.Name}
		if t.HasDefault {
			tag.Default = &t.Default
		}
		for _, v := range t.Values {
			tag.Values = append(tag.Values, TagValue(v))
		}
		all = append(all, tag)
	}
	return all
}

// PolicySummary returns "a policy of 3 sentences", or "" if the network has rules.
func (n *NetworkSettings) PolicySummary() string {
	switch p, err := policy.Parse(n.Policy); {
	case n.Policy == "":
		return ""
	case err != nil:
		return "a policy"
	case len(p.Sentences) == 1:
		return "a policy of 1 sentence"
	default:
		return fmt.Sprintf("a policy of %d sentences", len(p.Sentences))
	}
}

// Words returns what gives the words of a policy their meaning in the network.
func (n *Network) Words() *policy.Network {
	words := &policy.Network{Tags: n.program().Tags}
	for i := range n.Services {
		words.Services = append(words.Services, policy.Service{Name: n.Services[i].Name, Addresses: n.Services[i].Addresses})
	}
	for _, r := range n.Routes {
		words.AddRoute(r.Target, r.Via)
	}
	for _, r := range n.GatewayRoutes {
		route := policy.Route{Target: r.Target}
		for _, name := range slices.Concat(r.Through, r.Else) {
			if g := n.Gateway(name); g != nil {
				route.Through = append(route.Through, g.Address)
			} else if address, err := vl1.ParseAddress(name); err == nil {
				route.Through = append(route.Through, address)
			}
		}
		words.Routes = append(words.Routes, route)
	}
	words.AddComputed(n.ID, n.Assign.RFC4193, n.Assign.SixPlane)
	return words
}

// routedPrefix begins the addresses that stand for machines behind gateways. No device can have one.
const routedPrefix vl1.Address = 0xff << 32

// RoutedDevice returns a machine behind a gateway as a device to explain a policy with. The text is its IP address, a range that has it,
// or "internet". ok is false if no route leads there.
func (n *Network) RoutedDevice(text string) (_ *Device, ok bool) {
	words := n.Words()
	w, err := words.Word(text)
	if err != nil || !w.Routed() {
		return nil, false
	}
	ip, ok := words.Example(&w)
	if !ok {
		return nil, false
	}
	return &Device{
		Address: routedPrefix | vl1.Address(crc32.ChecksumIEEE(ip.AsSlice())), IPs: []netip.Prefix{netip.PrefixFrom(ip, ip.BitLen())},
		DeviceSettings: DeviceSettings{Name: text, Authorized: true}, Routed: true,
	}, true
}

// behindAnyGateway is true for the result of [Network.RoutedDevice], which names no gateway.
func (d *Device) behindAnyGateway() bool { return d.Routed && d.Address&routedPrefix == routedPrefix }

// Subject returns what the words of a policy can say about a device, also one from [Network.ServiceDevice].
func (n *Network) Subject(d *Device) *policy.Device {
	s := &policy.Device{Address: d.Address, Name: d.Name, Addresses: d.Addresses, Groups: d.Groups}
	for _, t := range d.Tags {
		s.Tags = append(s.Tags, vl2.Tag(t))
	}
	s.Root = len(d.IPs) > 0 && slices.ContainsFunc(n.Services, func(service NetworkService) bool {
		return slices.Contains(service.Addresses, d.IPs[0].Addr())
	})
	return s
}

// compiledPolicy judges frames by the rules and tags that devices get for a policy.
type compiledPolicy struct {
	*policy.Compiled
	n       *Network
	mistake error // why it drops everything
}

func compilePolicy(n *Network) *compiledPolicy {
	c, err := policy.Compile(n.Policy, n.Words())
	if err != nil {
		c = policy.Closed(n.Words())
	}
	return &compiledPolicy{c, n, err}
}

func (p *compiledPolicy) tagsOf(d *Device) map[uint32]uint32 {
	subject := p.n.Subject(d)
	if d.behindAnyGateway() {
		subject = p.Network.Behind(d.IPs[0].Addr())
	}
	tags := map[uint32]uint32{}
	for _, t := range p.TagsOf(subject) {
		tags[t.ID] = t.Value
	}
	return tags
}

// withNamedPorts adds to some frames those to the first ports that the sentences give one device at another.
func (p *compiledPolicy) withNamedPorts(frames []string, from, to *Device) []string {
	senders, receivers := p.rolesOf(from), p.rolesOf(to)
	for i := range p.Sentences {
		if senders[i]&policy.Sends == 0 || receivers[i]&policy.Receives == 0 {
			continue
		}
		for _, ports := range p.Sentences[i].Ports {
			if frame := fmt.Sprintf("%s/%d", ports.Protocol, ports.First); ports.First != 0 && !slices.Contains(frames, frame) {
				frames = append(frames, frame)
			}
		}
	}
	return frames
}

func (p *compiledPolicy) rolesOf(d *Device) []policy.Role {
	subject := p.n.Subject(d)
	if subject.Root || d.Routed {
		return p.RolesAt(subject, d.IPs[0].Addr())
	}
	return p.Roles(subject)
}

// verdict needs only the receiver: both ends have the same rules, and the sender is never the stricter one.
func (p *compiledPolicy) verdict(f *vl2.Frame, from, to *Device, asked string) RuleVerdict {
	const etherARP = 0x0806
	owned := f.Traits&vl2.TraitSenderIPOwned != 0
	if f.FromTags, f.ToTags = p.tagsOf(from), p.tagsOf(to); from.Routed && f.EtherType != etherARP { // the gateway answers ARP for itself
		f.Traits &^= vl2.TraitSenderIPOwned
	}
	v := vl2.Evaluate(p.Rules, f, true)
	origin := p.Origin(v.Rule) // the last rule drops
	switch passes := v.Action == vl2.ActionAccept; {
	case p.mistake != nil:
		return RuleVerdict{Why: fmt.Sprintf("the policy cannot be used, so no frame passes: %v", p.mistake)}
	case passes && origin.Sentence == nil:
		return RuleVerdict{Passes: true, Why: "every policy lets it pass"}
	case passes && origin.Answer:
		return RuleVerdict{Passes: true, Why: "it can be an answer for " + origin.Sentence.String()}
	case passes:
		return RuleVerdict{Passes: true, Why: origin.Sentence.String()}
	case !owned:
		const why = "a policy needs addresses that the network has assigned, and %s and %s have no pair of one IP version"
		return RuleVerdict{Why: fmt.Sprintf(why, from.label(), to.label())}
	}
	return RuleVerdict{Why: fmt.Sprintf("no sentence lets %s reach %s on %s", from.label(), to.label(), strings.ToLower(asked))}
}

func (d *Device) label() string {
	if d.Routed && !d.behindAnyGateway() { // it has the name of the gateway
		return d.IPs[0].Addr().String()
	}
	return cmp.Or(strings.TrimSpace(d.Name), d.Address.String())
}
