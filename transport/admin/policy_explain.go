package admin

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// policyExplainer puts the answers of a [policy.ACL] into words.
type policyExplainer struct {
	acl     *policy.ACL
	n       *Network
	mistake error // why it drops everything
}

func newPolicyExplainer(n *Network) *policyExplainer {
	acl, err := n.ACL()
	return &policyExplainer{acl, n, err}
}

// policyEnd is a device or a service, or the hosts of a range that the policy treats alike.
type policyEnd struct {
	*policy.Party
	enforcer *policy.Device // has the rules for it; nil: any gateway
	hosts    *netipx.IPSet  // nil: it is not a range
}

// ends returns what a device stands for in connections with another one.
func (p *policyExplainer) ends(d, other *Device) (all []policyEnd) {
	if !d.behindAnyGateway() {
		at := policy.Endpoint{Device: p.n.Subject(d)}
		if at.Device.Root {
			at.Service = d.IPs[0].Addr()
		} else if d.Routed {
			at.Host = d.IPs[0].Addr()
		}
		return []policyEnd{{Party: p.acl.Party(at), enforcer: at.Device}}
	}
	w, _ := p.acl.Word(d.Name) // [Network.RoutedDevice] has read it
	party := func(ip netip.Addr) *policy.Party { return p.acl.Party(policy.Endpoint{Host: ip}) }
	key := func(ip netip.Addr) string { return fmt.Sprint(other.hasVersionOf(ip), party(ip).Roles()) }
	for _, hosts := range policy.Divide(p.acl.Hosts(&w), p.acl.Cuts(), key) {
		if ip := hosts.Ranges()[0].From(); other.hasVersionOf(ip) {
			all = append(all, policyEnd{Party: party(ip), hosts: hosts})
		}
	}
	return all
}

// withNamedPorts adds to some frames those to the first ports that the sentences give one device at another.
func (p *policyExplainer) withNamedPorts(frames []string, from, to *Device) []string {
	for _, sender := range p.ends(from, to) {
		for _, receiver := range p.ends(to, from) {
			for _, ports := range p.acl.Granted(sender.Party, receiver.Party).List() {
				if frame := fmt.Sprintf("%s/%d", ports.Protocol, ports.First); ports.First != 0 && !slices.Contains(frames, frame) {
					frames = append(frames, frame)
				}
			}
		}
	}
	return frames
}

// portsOf returns the port of a frame of [frameOf].
func portsOf(f *vl2.Frame) policy.PortSet {
	protocol := policy.ICMP
	if f.HasPorts {
		protocol = map[uint8]string{6: policy.TCP, 17: policy.UDP}[f.Protocol]
	}
	return policy.PortSetOf(policy.Ports{Protocol: protocol, First: f.DestPort, Last: f.DestPort})
}

// verdict judges the first frame of a connection. For a range, the frame passes if it does for any address, and the reason says for which.
func (p *policyExplainer) verdict(f *vl2.Frame, from, to *Device, asked string) RuleVerdict {
	const etherARP = 0x0806
	switch {
	case p.mistake != nil:
		return RuleVerdict{Why: fmt.Sprintf("the policy cannot be used, so no frame passes: %v", p.mistake)}
	case f.Traits&vl2.TraitSenderIPOwned == 0:
		const why = "a policy needs addresses that the network has assigned, and %s and %s have no pair of one IP version"
		return RuleVerdict{Why: fmt.Sprintf(why, from.label(), to.label())}
	case f.EtherType == etherARP:
		return RuleVerdict{Passes: true, Why: "every policy lets it pass"}
	case f.ICMPType == solicitation:
		return p.solicitationVerdict(f, from, to)
	}
	v := RuleVerdict{Why: fmt.Sprintf("no sentence lets %s reach %s on %s", from.label(), to.label(), strings.ToLower(asked))}
	var reached netipx.IPSetBuilder
	partly, receivers := false, p.ends(to, from)
	for _, sender := range p.ends(from, to) {
		for _, receiver := range receivers {
			open, _ := p.acl.Passages(sender.Party, receiver.Party, portsOf(f))
			if len(open) == 0 {
				partly = true
				continue
			}
			if name := p.lacksRules(open[0].Entry, sender, receiver); name != "" {
				const why = "%s needs more rules than a client takes, so it lacks those of %s"
				return RuleVerdict{Why: fmt.Sprintf(why, name, open[0].Entry)}
			}
			reached.AddSet(sender.hosts)
			reached.AddSet(receiver.hosts)
			if !v.Passes {
				v = RuleVerdict{Passes: true, Why: open[0].String()}
			}
		}
	}
	if hosts, _ := reached.IPSet(); v.Passes && partly { // sets add no invalid range
		v.Why = fmt.Sprintf("only for %s: %s", p.acl.Network.HostsText(hosts), v.Why)
	}
	return v
}

// solicitationVerdict applies the rules of the receiver, because a gateway also takes the solicitations of those who reach its ranges.
func (p *policyExplainer) solicitationVerdict(f *vl2.Frame, from, to *Device) RuleVerdict {
	const nextHeader = 6
	f.Content, f.FromTags = make([]byte, f.Size), map[uint32]uint32{}
	f.Content[nextHeader] = f.Protocol
	for _, t := range p.acl.TagsOf(p.n.Subject(from)) {
		f.FromTags[t.ID] = t.Value
	}
	if rules, _ := p.acl.RulesOf(p.n.Subject(to)); vl2.Evaluate(rules, f, true).Action == vl2.ActionAccept { // the rules say what fits
		return RuleVerdict{Passes: true, Why: "it passes between devices that a sentence connects"}
	}
	return RuleVerdict{Why: fmt.Sprintf("no sentence connects %s and %s in IPv6", from.label(), to.label())}
}

// lacksRules returns the name of an end whose rules leave out a sentence, or "".
func (p *policyExplainer) lacksRules(e *policy.Entry, ends ...policyEnd) string {
	for _, end := range ends {
		if end.enforcer == nil {
			continue
		}
		if _, unfit := p.acl.RulesOf(end.enforcer); unfit != nil && unfit.Line <= e.Line {
			return end.enforcer.String()
		}
	}
	return ""
}
