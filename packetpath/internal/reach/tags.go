package reach

import (
	"slices"

	"github.com/rootd/rootd/fsm/network"
)

// ChangesTags reports whether the policy of a network says something else about a device that stays in it. was may be nil.
func ChangesTags(n *network.Network, was, d *network.Device) bool {
	p, _ := Policy(n) // one with a mistake has no tags
	if p == nil || was == nil || !was.Authorized || !d.Authorized {
		return false
	}
	return !slices.Equal(p.TagsOf(Device(was)), p.TagsOf(Device(d)))
}
