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
	if declarations, ok := policy.ReadTags(text); ok && n.Policy == "" {
		return n.withTags(declarations)
	}
	next := *n
	acl, err := next.setPolicy(text)
	if err != nil {
		return nil, err
	}
	c = &Change{ID: n.ID, Policy: next.Policy}
	c.Mark(&c.Policy)
	if relation, _ := acl.CompareLevel5(next.Policy); relation != policy.Same { // the error only says where they differ
		c.PolicyLevel = policy.Level
		c.Mark(&c.PolicyLevel)
	}
	return c, nil
}

// withTags returns the change that adds the tags of a policy to a network with rules. So devices can have them before the first policy.
func (n *Network) withTags(declarations *policy.Document) (*Change, error) {
	declared, err := declarations.Tags(n.knownTags())
	if err != nil {
		return nil, err
	}
	tags, added := n.program().Tags, new(rules.Program)
	for _, t := range declared {
		if i := slices.IndexFunc(tags, func(old rules.Tag) bool { return old.ID == t.ID }); i >= 0 {
			tags[i].Values = policy.Known(tags[i:i+1], []rules.Tag{t})[0].Values // the rules may use the values that it has
		} else {
			tags, added.Tags = append(tags, t), append(added.Tags, t)
		}
	}
	slices.SortFunc(tags, func(a, b rules.Tag) int { return cmp.Compare(a.ID, b.ID) })
	c := &Change{ID: n.ID, Rules: n.Rules, Capabilities: n.Capabilities, Tags: describeTags(tags)}
	c.Mark(&c.Tags, &c.RulesSource)
	if n.RulesSource == "" {
		return c, nil
	}
	// The text keeps its comments unless an old tag gets new values, or the language of rules cannot express a name.
	source := strings.TrimRight(strings.TrimRight(n.RulesSource, "\n")+"\n\n"+added.Format(), "\n") + "\n"
	if again, err := ParseRules([]byte(source)); err == nil && c.hasRulesOf(&again.NetworkSettings) {
		c.RulesSource = source
	}
	return c, nil
}

func resemblesRules(text string) bool { return strings.ContainsAny(text, ";{[") }

// SetPolicy gives the network a policy, with the tags that it declares. Its rules then drop everything: they are what a program shows that
// knows no policies.
// It checks the text, and not whether the devices that it names exist: rootd does that.
func (n *Network) SetPolicy(text string) error {
	_, err := n.setPolicy(text)
	return err
}

func (n *Network) setPolicy(text string) (*policy.ACL, error) {
	text = strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\n") + "\n"
	document, err := policy.Read(text)
	if err != nil {
		return nil, err
	}
	words, known := n.Words(), n.knownTags()
	words.Tags, err = document.Tags(known)
	if err != nil {
		return nil, err
	}
	acl, err := document.Resolve(words)
	if err != nil {
		return nil, err
	}
	n.Policy, n.PolicyLevel, n.Rules, n.RulesSource = text, policy.Level, []vl2.Rule{{Type: vl2.ActionDrop}}, ""
	n.Tags, n.RetiredTags, n.Capabilities = describeTags(words.Tags), describeTags(policy.Retire(known, words.Tags)), nil
	return acl, nil
}

// RetireTags moves all tags to [Network.RetiredTags], as when rules replace a policy.
func (n *Network) RetireTags() {
	n.Tags, n.RetiredTags = nil, describeTags(policy.Retire(n.knownTags(), nil))
}

func (n *Network) knownTags() []rules.Tag {
	retired := NetworkSettings{Tags: n.RetiredTags}
	return policy.Known(n.program().Tags, retired.program().Tags)
}

// ACL returns the policy of the network with the meanings of its words. One that cannot be read comes with the error, and allows nothing.
func (n *Network) ACL() (*policy.ACL, error) {
	words := n.Words()
	acl, err := policy.Load(n.Policy, n.PolicyLevel, words)
	if err != nil {
		return policy.DenyAll(words), err
	}
	return acl, nil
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
	switch p, err := policy.Read(n.Policy); {
	case n.Policy == "":
		return ""
	case err != nil:
		return "a policy"
	case p.Sentences() == 1:
		return "a policy of 1 sentence"
	default:
		return fmt.Sprintf("a policy of %d sentences", p.Sentences())
	}
}

// Words returns what gives the words of a policy their meaning in the network.
func (n *Network) Words() *policy.Network {
	words := &policy.Network{Tags: n.program().Tags}
	for _, t := range n.ServiceTags {
		words.ServiceTags = append(words.ServiceTags, vl2.Tag(t))
	}
	for i := range n.Services {
		words.Services = append(words.Services, policy.Service{Name: n.Services[i].Name, Addresses: n.Services[i].Addresses})
	}
	for _, r := range n.Routes {
		words.AddRoute(r.Target, r.Via)
	}
	for _, r := range n.GatewayRoutes {
		route := policy.Route{Target: r.Target, Partial: len(r.For) > 0}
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

// RoutedDevice returns machines behind gateways as a device to explain a policy with. The text is an IP address, a range, the name of a
// range, or "internet". The device has one of the addresses of each IP version. ok is false if no route leads there.
func (n *Network) RoutedDevice(text string) (_ *Device, ok bool) {
	acl, _ := n.ACL() // without a policy, it still knows the routes
	w, err := acl.Word(text)
	if err != nil || !w.Routed() {
		return nil, false
	}
	d := &Device{Name: text, Authorized: true, Routed: true}
	for _, r := range acl.Hosts(&w).Ranges() {
		ip := r.From()
		if r.Contains(ip.Next()) {
			ip = ip.Next()
		}
		if !d.hasVersionOf(ip) {
			d.IPs = append(d.IPs, netip.PrefixFrom(ip, ip.BitLen()))
		}
	}
	if len(d.IPs) == 0 {
		return nil, false
	}
	d.Address = routedPrefix | vl1.Address(crc32.ChecksumIEEE(d.IPs[0].Addr().AsSlice()))
	return d, true
}

func (d *Device) hasVersionOf(ip netip.Addr) bool {
	return slices.ContainsFunc(d.IPs, func(p netip.Prefix) bool { return p.Addr().Is4() == ip.Is4() })
}

// behindAnyGateway is true for the result of [Network.RoutedDevice], which names no gateway.
func (d *Device) behindAnyGateway() bool { return d.Routed && d.Address&routedPrefix == routedPrefix }

// Subject returns what the words of a policy can say about a device, also one from [Network.ServiceDevice].
func (n *Network) Subject(d *Device) *policy.Device {
	s := &policy.Device{Address: d.Address, Name: d.Name, Addresses: d.Addresses, Groups: d.Groups, Owner: d.Owner}
	s.Addresses = append(slices.Clip(s.Addresses), d.SharedAddresses...)
	for _, t := range d.Tags {
		s.Tags = append(s.Tags, vl2.Tag(t))
	}
	s.Root = len(d.IPs) > 0 && slices.ContainsFunc(n.Services, func(service NetworkService) bool {
		return slices.Contains(service.Addresses, d.IPs[0].Addr())
	})
	return s
}

func (d *Device) label() string {
	if d.Routed && !d.behindAnyGateway() { // it has the name of the gateway
		return d.IPs[0].Addr().String()
	}
	return cmp.Or(strings.TrimSpace(d.Name), d.Address.String())
}
