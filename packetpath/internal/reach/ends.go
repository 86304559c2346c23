package reach

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// WidensFunc reports whether a device gains anything from one of its states to another.
type WidensFunc func(was, is *network.Device) bool

// Widens reports whether a device gets a further route, or a further part in a sentence of the policy. It reads no other device, so the
// answer also holds for those that come later.
func Widens(n *network.Network, was, is *network.Device) bool {
	for i := range n.GatewayRoutes {
		if audience := n.GatewayRoutes[i].For; MeansAny(n, audience, is) && !MeansAny(n, audience, was) {
			return true
		}
	}
	p, _ := Policy(n) // one with a mistake allows nothing
	if p == nil {
		return false
	}
	had, has := p.Party(policy.Endpoint{Device: Device(was)}), p.Party(policy.Endpoint{Device: Device(is)})
	for i := range p.Entries {
		for _, role := range [...]policy.Role{policy.Sends, policy.Receives} {
			if has.Plays(i, role) && !had.Plays(i, role) {
				return true
			}
		}
	}
	return false
}

// MeansAny reports whether one of some words stands for a device.
func MeansAny(n *network.Network, words []string, d *network.Device) bool {
	return slices.ContainsFunc(words, func(word string) bool { return Means(n, word, d) })
}

// At is [network.Device.At] without a gain. Members answer with it until the log has the end.
func At(n *network.Network, d *network.Device, now int64) *network.Device {
	next := d.At(now)
	if next == d {
		return d
	}
	next = WithoutGain(d, next, func(was, is *network.Device) bool { return Widens(n, was, is) || MayWidenRules(n, was, is) })
	if !next.Authorized {
		next.Tags = d.Tags // a configuration that is being sent must not widen either
	}
	return next
}

// WithoutGain returns a device after the end of some of its grants, changed so that it gains nothing by that end:
//
//   - A tag that only limits the device stays for as long as its access.
//   - A value that an ended one has hidden does not come back if it allows something else.
//   - If a tag both limits and allows, the access ends with it. Keeping the tag would prolong what it allows.
func WithoutGain(was, is *network.Device, widens WidensFunc) *network.Device {
	if !is.Authorized || len(is.Grants) == 0 || slices.Equal(was.Tags, is.Tags) || !widens(was, is) {
		return is
	}
	for _, t := range was.Tags {
		ended := WithValueOf(was, is, t.ID)
		switch {
		case !widens(was, ended): // the end gives no access
		case widens(ended, was):
			is = withoutTag(is, t.ID)
		default:
			is = WithLastingTag(is, t)
		}
	}
	if widens(was, is) {
		return is.WithGrants(is.Reasons()[:1])
	}
	return is
}

// WithValueOf returns a device with the value that another one has for a tag, or without the tag. The result is only for comparisons.
func WithValueOf(d, other *network.Device, id uint32) *network.Device {
	hasID := func(t vl2.Tag) bool { return t.ID == id }
	next := *d
	next.Tags = slices.DeleteFunc(slices.Clone(d.Tags), hasID)
	if i := slices.IndexFunc(other.Tags, hasID); i >= 0 {
		next.Tags = append(next.Tags, other.Tags[i])
	}
	return &next
}

// WithLastingTag returns an authorized device with a tag in the grant that lasts longest, and in no other.
func WithLastingTag(d *network.Device, t vl2.Tag) *network.Device {
	grants := withoutTag(d, t.ID).Grants
	last := &grants[1]
	for i := range grants[1:] {
		g := &grants[1+i]
		outlasts := g.Until == 0 || (last.Until != 0 && g.Until >= last.Until)
		if (outlasts && g.Ephemeral == last.Ephemeral) || (last.Ephemeral && !g.Ephemeral) {
			last = g
		}
	}
	last.Tags = append(last.Tags, t)
	return d.WithGrants(grants)
}

func withoutTag(d *network.Device, id uint32) *network.Device {
	grants := d.Reasons()
	for i := range grants {
		grants[i].Tags = slices.DeleteFunc(slices.Clone(grants[i].Tags), func(t vl2.Tag) bool { return t.ID == id })
	}
	return d.WithGrants(grants)
}
