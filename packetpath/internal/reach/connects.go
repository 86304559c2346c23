package reach

import (
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// Connects reports whether a network lets one of two devices reach the other. Flow rules can depend on any byte of a frame, so they connect
// all authorized devices.
func Connects(set *network.Set, a, b vl1.Address) bool {
	for id := range set.Authorizing(a) {
		n, _ := set.Network(id)
		other, isKnown := set.Device(id, b)
		if n == nil || !isKnown || !other.Authorized {
			continue
		}
		acl, _ := Policy(n.Network) // one with a mistake has no sentences
		if acl == nil && len(n.Rules) > 0 {
			return true
		}
		if acl != nil && acl.Connects(Device(set.DeviceOrEmpty(id, a)), Device(other)) {
			return true
		}
	}
	return false
}
