package netadmin

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// addPolicy names the words of a policy that do not fit the devices. It reads all devices only if the change concerns the policy.
func (l *effectList) addPolicy(before, after *network.Set, old, n *network.Entry, changed []*network.Device) {
	if old.Policy == "" && n.Policy == "" {
		return
	}
	if n.Policy == "" {
		l.addf("policy-replaced", "", "the rules replace the policy of the network")
	}
	differs := old.Network != n.Network && old.BasisOf(PolicyMeaning) != n.BasisOf(PolicyMeaning)
	p, _ := reach.Policy(n.Network) // it is a flaw
	movesRights, movesNames := false, false
	for _, d := range changed {
		was, _ := before.Device(n.ID, d.Address)
		movesRights = movesRights || reach.ChangesTags(n.Network, was, d)
		movesNames = movesNames || p != nil && p.Names(d.Name)
	}
	if p != nil && differs {
		l.addUnreached(p, n.Network, old.Network)
	}
	if movesRights && !differs {
		l.addUnfit(p, slices.Values(each(changed, reach.Device)))
	}
	if p != nil && (differs || movesRights || movesNames || n.Devices < old.Devices) {
		known := misfits(before, old)
		for _, e := range misfits(after, n) {
			if !slices.ContainsFunc(known, func(o admin.Effect) bool { return o.Kind == e.Kind && o.Subject == e.Subject }) {
				l.add(e)
			}
		}
	}
}

// addUnreached names the services and the gateways that no sentence leads to. If old is not nil, it names only those that are new.
func (l *effectList) addUnreached(p *policy.ACL, n, old *network.Network) {
	for i := range n.Services {
		s := &n.Services[i]
		if old != nil {
			if _, existed := old.ServiceNamed(s.Name); existed {
				continue
			}
		}
		isTold := slices.ContainsFunc(l.all, func(e admin.Effect) bool { return e.Kind == "names-filtered" && e.Subject == s.Name })
		if !isTold && !slices.ContainsFunc(s.Addresses, p.LeadsToService) {
			l.addf("policy-unreached", s.Name, `the policy lets nobody reach the service %s: add "everybody reaches service=%[1]s"`, s.Name)
		}
	}
	for i := range n.GatewayRoutes {
		if target := n.GatewayRoutes[i].Target; old == nil || !old.HasGatewayRoute(target) {
			if note := unreachedRange(p, target); note != "" {
				l.addf("policy-unreached", target, "%s", note)
			}
		}
	}
}

// unreachedRange returns a warning if no sentence has a machine of a range, or "".
func unreachedRange(p *policy.ACL, target netip.Prefix) string {
	if p.HasHostIn(target) {
		return ""
	}
	word := target.String()
	if target.Bits() == 0 {
		word = "internet"
	}
	return fmt.Sprintf(`the policy lets nobody use the route to %s: add a sentence such as "everybody reaches %s"`, target, word)
}

// PolicyNotes tells an operator who invites a gateway which of its ranges the policy lets nobody reach.
func PolicyNotes(n *network.Network, targets []netip.Prefix) (notes []string) {
	const anyDevice = 1
	next := *n
	for _, target := range targets {
		route := network.GatewayRoute{Target: target, Through: []vl1.Address{anyDevice}}
		next.GatewayRoutes = append(slices.Clip(next.GatewayRoutes), route)
	}
	p, err := reach.Policy(&next)
	for _, target := range targets {
		if p != nil && err == nil && unreachedRange(p, target) != "" {
			notes = append(notes, unreachedRange(p, target))
		}
	}
	return notes
}

// misfits returns the words of a policy that mean no device, or other devices than their author may think.
func misfits(set *network.Set, n *network.Entry) (all []admin.Effect) {
	p, _ := reach.Policy(n.Network) // it is a flaw
	if p == nil {
		return nil
	}
	devices := takeCensus(set, n)
	for m := range p.Mentions {
		line, w := m.Line, &m.Word
		kind, text := devices.misfit(p.Network, w)
		if text != "" && !slices.ContainsFunc(all, func(e admin.Effect) bool { return e.Subject == policy.Fold(w.Text) }) {
			text = fmt.Sprintf("line %d of the policy: %s", line, text)
			mayBeEmpty := kind == "policy-nobody" && (w.Kind == policy.Grouped || w.Kind == policy.Tagged || p.Expects(w))
			all = append(all, admin.Effect{Kind: kind, Subject: policy.Fold(w.Text), Text: text, Minor: mayBeEmpty})
		}
	}
	if d := devices.withoutAddress; d != nil {
		text := fmt.Sprintf("the policy drops the frames of devices such as %s, which have no address from the network: "+
			"record one that was set on the device with rootctl network device set --add-address", d.Label())
		all = append(all, admin.Effect{Kind: "policy-no-address", Text: text, Device: d.Address})
	}
	return all
}

// census is what the devices of a network are called.
type census struct {
	named          map[string][]*network.Device // by the folded name, and by the address
	groups         map[string]bool
	tagged         map[vl2.Tag]*policy.Device // one holder of each value
	withoutAddress *network.Device            // an authorized one; may be nil
}

func takeCensus(set *network.Set, n *network.Entry) *census {
	c := &census{named: map[string][]*network.Device{}, groups: map[string]bool{}, tagged: map[vl2.Tag]*policy.Device{}}
	for _, t := range n.ServiceTags {
		c.tagged[t] = reach.Root(n.Network)
	}
	for d := range set.Devices(n.ID) {
		if d.Pending() {
			continue
		}
		for _, word := range slices.Compact([]string{policy.Fold(d.Name), d.Address.String()}) {
			c.named[word] = append(c.named[word], d)
		}
		for _, t := range d.Tags {
			if c.tagged[t] == nil {
				c.tagged[t] = reach.Device(d)
			}
		}
		for _, group := range d.Groups() {
			c.groups[group] = true
		}
		if c.withoutAddress == nil && d.Authorized && len(n.Addresses(d)) == 0 {
			c.withoutAddress = d
		}
	}
	return c
}

func (c *census) misfit(words *policy.Network, w *policy.Word) (kind, text string) {
	called := c.named[policy.Fold(w.Text)]
	other := slices.IndexFunc(called, func(d *network.Device) bool { return !w.Means(reach.Device(d)) })
	switch {
	case other >= 0:
		const text = "%s does not mean the device with this name, because it has another meaning: write %s for that device"
		return "policy-not-meant", fmt.Sprintf(text, w.Text, called[other].Address)
	case w.Kind == policy.Grouped && !c.groups[w.Name]:
		return "policy-nobody", fmt.Sprintf("no device is known to be in group %s; a person's groups count from their next sign-in", w.Name)
	case w.Kind == policy.Tagged && !slices.ContainsFunc(slices.Collect(maps.Values(c.tagged)), w.Means):
		return "policy-nobody", fmt.Sprintf("no device has the tag %s yet", w.Name)
	case w.Kind == policy.Addressed && len(called) == 0:
		return "policy-nobody", "the network has no device " + w.Text
	case w.Kind == policy.Named && len(called) == 0:
		return "policy-nobody", "no device, service or value of a tag is called " + w.Text + c.guess(words, w.Name)
	case w.Kind == policy.Named && len(called) > 1:
		const text = "%s means %d devices, such as %s and %s"
		return "policy-several", fmt.Sprintf(text, w.Text, len(called), called[0].Address, called[1].Address)
	}
	return "", ""
}

// guess returns a hint at the word that may have been meant, or "".
func (c *census) guess(words *policy.Network, name string) string {
	const mostDevices = 5000 // each is compared letter by letter
	known := []string{"everybody", "internet"}
	for group := range c.groups {
		if policy.Fold(group) == name {
			return "; the group of the sign-in is group=" + group
		}
	}
	for _, t := range words.Tags {
		for _, v := range t.Values {
			known = append(known, v.Name)
		}
	}
	for _, s := range words.Services {
		known = append(known, s.Name)
	}
	if len(c.named) <= 2*mostDevices {
		known = append(known, slices.Sorted(maps.Keys(c.named))...)
	}
	if similar := input.Similar(name, known); similar != "" {
		return "; did you mean " + similar + "?"
	}
	return ""
}
