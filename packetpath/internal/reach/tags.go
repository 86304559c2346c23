package reach

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// ChangesTags reports whether the policy of a network says something else about a device that stays in it. was may be nil.
func ChangesTags(n *network.Network, was, d *network.Device) bool {
	p, _ := Policy(n) // one with a mistake has no tags
	if p == nil || was == nil || !was.Authorized || !d.Authorized {
		return false
	}
	return !slices.Equal(p.TagsOf(Device(was)), p.TagsOf(Device(d)))
}

// ChangesRights reports whether a device plays other parts in the sentences of the policy, or may. Unlike [ChangesTags], it also sees a
// change that only the rules of other devices show.
func ChangesRights(n *network.Network, was, d *network.Device) bool {
	p, _ := Policy(n) // one with a mistake has no sentences
	if p == nil {
		return false
	}
	had, has := p.Party(policy.Endpoint{Device: Device(was)}), p.Party(policy.Endpoint{Device: Device(d)})
	return had.Roles() != has.Roles() || had.Owner() != has.Owner() || ChangesTags(n, was, d)
}
