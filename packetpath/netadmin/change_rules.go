package netadmin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// ruleWarnings describes what new rules do that their author may not have meant. n is the network after the change.
func ruleWarnings(before *network.Set, n *admin.Network, change *admin.Change) (warnings []string) {
	old, ok := before.Network(n.ID)
	if !ok || !slices.Contains(change.Set, "rules") {
		return nil
	}
	if n.Policy != "" {
		return grantWarnings(before, old.Network, n)
	}
	if !acceptsAny(n.Rules) && !slices.ContainsFunc(n.Capabilities, func(c admin.NetworkCapability) bool { return c.Default }) {
		warnings = append(warnings, "no rule of the network accepts a frame, so devices without a capability reach nothing")
	}
	for i := range n.Rules {
		r := &n.Rules[i]
		if r.Or && !r.IsAction() && (i == 0 || n.Rules[i-1].IsAction()) {
			warnings = append(warnings, fmt.Sprintf(`rule %d has "or" and no match before it, so it is true for every frame`, i+1))
		}
		if r.MatchesNoAddress() {
			warnings = append(warnings, fmt.Sprintf("devices find no address in %s, because it has bits after its prefix: write %s",
				r.Prefix, r.Prefix.Masked()))
		}
		if i == len(n.Rules)-1 && !r.IsAction() {
			warnings = append(warnings, "the last match has no effect: in JSON, matches stand before their action")
		}
	}
	return append(warnings, grantWarnings(before, old.Network, n)...)
}

func acceptsAny(rules []vl2.Rule) bool {
	return slices.ContainsFunc(rules, func(r vl2.Rule) bool { return r.Type == vl2.ActionAccept || r.Type == vl2.ActionPriority })
}

// grantWarnings names the first few tags and capabilities of devices that are called differently in the new rules. That includes numbers
// that the old rules did not define, and those that the new rules do not.
func grantWarnings(before *network.Set, old *network.Network, n *admin.Network) (warnings []string) {
	const most = 5
	was := &admin.Network{NetworkSettings: describeSettings(old)}
	compared := map[any]bool{}
	compare := func(d *network.Device, grant any, describe func(*admin.Network) string) {
		if compared[grant] {
			return
		}
		compared[grant] = true
		if from, to := describe(was), describe(n); from != to && len(warnings) < most {
			warnings = append(warnings, fmt.Sprintf("devices such as %s had %s, and now have %s", d.Address, from, to))
		}
	}
	for d := range before.Devices(n.ID) {
		for _, id := range d.Capabilities {
			compare(d, id, func(n *admin.Network) string { return capabilityText(n, id) })
		}
		for _, t := range d.Tags {
			compare(d, t, func(n *admin.Network) string { return tagText(n, t) })
		}
	}
	return warnings
}

func capabilityText(n *admin.Network, id uint32) string {
	for i := range n.Capabilities {
		if c := &n.Capabilities[i]; c.ID == id {
			return strings.TrimSpace(fmt.Sprintf("capability %d %s", id, c.Name))
		}
	}
	return fmt.Sprintf("the undefined capability %d", id)
}

// tagText lists the flags of a value that has no name of its own.
func tagText(n *admin.Network, t vl2.Tag) string {
	parts := []string{"tag " + n.TagText(admin.DeviceTag(t))}
	for i := range n.Tags {
		for _, v := range n.Tags[i].Values {
			if n.Tags[i].ID == t.ID && v.Flag && v.Value != t.Value && v.Value&t.Value == v.Value {
				parts = append(parts, v.Name)
			}
		}
	}
	return strings.Join(parts, " +")
}
