package reach

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// MayWidenRules reports whether the rules of a network may let more pass for a device with other tags or capabilities. It reads no other
// device, and judges each match alone. So it can report a gain that no frame has.
func MayWidenRules(n *network.Network, was, is *network.Device) bool {
	if n.Policy != "" {
		return false
	}
	if slices.ContainsFunc(is.Capabilities, func(id uint32) bool { return !slices.Contains(was.Capabilities, id) }) {
		return true
	}
	var gains, loses bool // whether a match before the next action can become true, or false
	rules := storedRules(n)
	for i := range rules {
		r := &rules[i]
		if !r.IsAction() {
			canGain, canLose := changeOfMatch(n, r, was, is)
			gains, loses = gains || canGain, loses || canLose
			continue
		}
		if opens(r.Type, gains, loses, len(n.Capabilities) > 0) {
			return true
		}
		gains, loses = false, false
	}
	return false
}

// opens reports whether an action may let more pass if it applies to more frames, or to fewer.
func opens(action vl2.RuleType, toMore, toFewer, hasCapabilities bool) bool {
	switch action {
	case vl2.ActionAccept, vl2.ActionPriority:
		return toMore
	case vl2.ActionDrop:
		return toFewer
	case vl2.ActionBreak: // it can skip a drop that would overrule the capabilities
		return toFewer || (toMore && hasCapabilities)
	case vl2.ActionRedirect:
		return toMore || toFewer
	default:
		return false
	}
}

// changeOfMatch reports whether a match can become true or false for a device and any other one.
func changeOfMatch(n *network.Network, r *vl2.Rule, was, is *network.Device) (gains, loses bool) {
	if r.Type < vl2.MatchTagsDiffer || r.Type > vl2.MatchTagReceiver {
		return false, false
	}
	tag := &network.Tag{ID: r.ID}
	if i := slices.IndexFunc(n.Tags, func(t network.Tag) bool { return t.ID == r.ID }); i >= 0 {
		tag = &n.Tags[i]
	}
	old, had := valueOf(tag, was)
	next, has := valueOf(tag, is)
	others := []uint32{0, 1<<32 - 1, old, next, old ^ r.Value, next ^ r.Value, r.Value, tag.Default}
	for _, v := range tag.Values {
		others = append(others, v.Value)
	}
	for _, other := range others {
		before, after := (had && matchesTags(r, old, other)) != r.Not, (has && matchesTags(r, next, other)) != r.Not
		gains, loses = gains || (after && !before), loses || (before && !after)
	}
	return gains, loses
}

func valueOf(tag *network.Tag, d *network.Device) (value uint32, has bool) {
	if i := slices.IndexFunc(d.Tags, func(t vl2.Tag) bool { return t.ID == tag.ID }); i >= 0 {
		return d.Tags[i].Value, true
	}
	return tag.Default, tag.HasDefault
}

// matchesTags evaluates a match for the values of two devices. A match of one end is taken to be about the first.
func matchesTags(r *vl2.Rule, own, other uint32) bool {
	switch r.Type {
	case vl2.MatchTagsDiffer:
		return max(own, other)-min(own, other) <= r.Value
	case vl2.MatchTagsAnd:
		return own&other == r.Value
	case vl2.MatchTagsOr:
		return own|other == r.Value
	case vl2.MatchTagsXor:
		return own^other == r.Value
	case vl2.MatchTagsEqual:
		return own == r.Value && other == r.Value
	default:
		return own == r.Value
	}
}

// ReceiverSuffices reports whether the rules have their full effect on a frame that only its receiver judges, whichever MAC it is sent to.
func ReceiverSuffices(n *network.Network) bool {
	return n.Policy != "" || !slices.ContainsFunc(storedRules(n), func(r vl2.Rule) bool {
		goesElsewhere := r.Type == vl2.ActionTee || r.Type == vl2.ActionWatch || r.Type == vl2.ActionRedirect
		return goesElsewhere || r.Type == vl2.MatchMACDest || (r.Type == vl2.MatchTraits && r.Mask&vl2.TraitInbound != 0)
	})
}

// storedRules returns the rules of a network and of its capabilities.
func storedRules(n *network.Network) []vl2.Rule {
	all, _ := vl2.DecodeRules(n.Rules) // the log has checked them
	for i := range n.Capabilities {
		more, _ := vl2.DecodeRules(n.Capabilities[i].Rules)
		all = append(all, more...)
	}
	return all
}
