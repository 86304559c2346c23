package netadmin

import (
	"cmp"
	"fmt"
	"iter"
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
func (l *effectList) addPolicy(before, after *network.Set, old, n *network.Entry, changed []changedDevice) {
	if old.Policy == "" && n.Policy == "" {
		return
	}
	if n.Policy == "" {
		l.addf("policy-replaced", "", "the rules replace the policy of the network")
	}
	differs := differIn(old, n, PolicyMeaning)
	p, _ := reach.Policy(n.Network) // it is a flaw
	if p == nil {
		return
	}
	var versions, remaining []*network.Device // of the changed devices
	movesRights, movesNames := false, false
	for _, d := range changed {
		if d.was != nil {
			versions = append(versions, d.was)
		}
		if d.is != nil {
			versions, remaining = append(versions, d.is), append(remaining, d.is)
			movesRights = movesRights || reach.ChangesTags(n.Network, d.was, d.is)
			movesNames = movesNames || p.Names(d.is.Name)
		}
	}
	if differs {
		l.addUnreached(p, n.Network, old.Network)
	}
	if movesRights && !differs {
		l.addUnfit(p, slices.Values(each(remaining, reach.Device)))
	}
	if !differs && !movesRights && !movesNames && n.Devices >= old.Devices {
		return
	}
	concerns, candidates := func(*policy.Word) bool { return true }, after.Devices(n.ID)
	if !differs {
		concerns, candidates = isAboutAnyOf(versions), slices.Values(remaining)
	}
	if found := misfits(after, n, concerns); len(found) > 0 {
		isSame := func(a, b admin.Effect) bool { return a.Kind == b.Kind && a.Subject == b.Subject }
		l.all = append(l.all, absent(misfits(before, old, concerns), found, isSame)...)
	}
	d := firstWithoutAddress(n.Network, candidates)
	if d != nil && (old.Policy == "" || firstWithoutAddress(old.Network, before.Devices(n.ID)) == nil) {
		text := fmt.Sprintf("the policy drops the frames of devices such as %s, which have no address from the network: "+
			"record one that was set on the device with rootctl network device set --add-address", d.Label())
		l.add(admin.Effect{Kind: "policy-no-address", Text: text, Device: d.Address})
	}
}

// isAboutAnyOf returns whether a word means one of some devices, or is spelled like its name.
func isAboutAnyOf(devices []*network.Device) func(*policy.Word) bool {
	subjects := each(devices, reach.Device)
	return func(w *policy.Word) bool {
		text := policy.Fold(w.Text)
		return slices.ContainsFunc(subjects, func(d *policy.Device) bool { return w.Means(d) || policy.Fold(d.Name) == text })
	}
}

func firstWithoutAddress(n *network.Network, devices iter.Seq[*network.Device]) *network.Device {
	for d := range devices {
		if d.Authorized && len(n.Addresses(d)) == 0 {
			return d
		}
	}
	return nil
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

// misfits returns those of some words of a policy that mean no device, or other devices than their author may think.
func misfits(set *network.Set, n *network.Entry, concerns func(*policy.Word) bool) (all []admin.Effect) {
	p, _ := reach.Policy(n.Network) // it is a flaw
	if p == nil {
		return nil
	}
	devices := &census{set: set, id: n.ID, n: n.Network}
	for m := range p.Mentions {
		line, w := m.Line, &m.Word
		if slices.ContainsFunc(all, func(e admin.Effect) bool { return e.Subject == policy.Fold(w.Text) }) || !concerns(w) {
			continue
		}
		if kind, text := devices.misfit(p.Network, w); text != "" {
			text = fmt.Sprintf("line %d of the policy: %s", line, text)
			mayBeEmpty := kind == "policy-nobody" && (w.Kind == policy.Grouped || w.Kind == policy.Tagged || p.Expects(w))
			all = append(all, admin.Effect{Kind: kind, Subject: policy.Fold(w.Text), Text: text, Minor: mayBeEmpty})
		}
	}
	return all
}

// deviceNames finds the devices of a network by the names that a policy has for them. Those that only wait do not count.
type deviceNames struct {
	set     *network.Set
	id      vl2.NetworkID
	lookups int
	all     map[string][]*network.Device // see [deviceNames.byName]
}

// called returns the devices that have a name or an address, ascending by address.
func (c *deviceNames) called(name string) (found []*network.Device) {
	const mostLookups = 64 // each reads all names that are not ASCII
	name = policy.Fold(name)
	c.lookups++
	if c.lookups > mostLookups {
		return c.byName()[name]
	}
	for d := range c.set.CalledLike(c.id, name) {
		if !d.Pending() && policy.Fold(d.Name) == name {
			found = append(found, d)
		}
	}
	if a, err := vl1.ParseAddress(name); err == nil {
		if d, known := c.set.Device(c.id, a); known && !d.Pending() {
			found = append(found, d)
		}
	}
	slices.SortFunc(found, func(a, b *network.Device) int { return cmp.Compare(a.Address, b.Address) })
	return slices.Compact(found)
}

// byName returns the devices by their folded names, and by their addresses. The first call reads all devices.
func (c *deviceNames) byName() map[string][]*network.Device {
	if c.all != nil {
		return c.all
	}
	c.all = map[string][]*network.Device{}
	for d := range c.set.Devices(c.id) {
		for _, word := range slices.Compact([]string{policy.Fold(d.Name), d.Address.String()}) {
			if word != "" && !d.Pending() {
				c.all[word] = append(c.all[word], d)
			}
		}
	}
	return c.all
}

// census is what the devices of a network are called, and which groups and tags they have.
type census struct {
	deviceNames
	n *network.Network

	groups map[string]bool
	tagged map[vl2.Tag]*policy.Device // one holder of each value
}

// read fills in the groups and the tags, from one device of each class.
func (c *census) read() *census {
	if c.groups != nil {
		return c
	}
	c.groups, c.tagged = map[string]bool{}, map[vl2.Tag]*policy.Device{}
	for _, t := range c.n.ServiceTags {
		c.tagged[t] = reach.Root(c.n)
	}
	for class := range c.set.Classes(c.id) {
		for d := range class.Devices() {
			for _, t := range d.Tags {
				c.tagged[t] = reach.Device(d)
			}
			for _, group := range d.Groups() {
				c.groups[group] = true
			}
			break
		}
	}
	return c
}

func (c *census) misfit(words *policy.Network, w *policy.Word) (kind, text string) {
	called := c.called(w.Text)
	other := slices.IndexFunc(called, func(d *network.Device) bool { return !w.Means(reach.Device(d)) })
	switch {
	case other >= 0:
		const text = "%s does not mean the device with this name, because it has another meaning: write %s for that device"
		return "policy-not-meant", fmt.Sprintf(text, w.Text, called[other].Address)
	case w.Kind == policy.Grouped && !c.read().groups[w.Name]:
		return "policy-nobody", fmt.Sprintf("no device is known to be in group %s; a person's groups count from their next sign-in", w.Name)
	case w.Kind == policy.Tagged && !slices.ContainsFunc(slices.Collect(maps.Values(c.read().tagged)), w.Means):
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
	for group := range c.read().groups {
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
	if n, _ := c.set.Network(c.id); n.Devices-n.Pending <= mostDevices {
		known = append(known, slices.Sorted(maps.Keys(c.byName()))...)
	}
	if similar := input.Similar(name, known); similar != "" {
		return "; did you mean " + similar + "?"
	}
	return ""
}
