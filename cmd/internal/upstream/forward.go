package upstream

import (
	"net/netip"
	"sync/atomic"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// Forwards implements [packetpath.Upstream].
func (n *Node) Forwards() bool { return n.config.Load().Forward }

// Forward implements [packetpath.Upstream]. Each device of a planet is known at all its roots, so the nearest one will do.
func (n *Node) Forward(w packetpath.Wire, size int) (packetpath.Origin, bool) {
	to, ok := n.dialRoot(w, netip.AddrPort{}, 0)
	if ok {
		atomic.AddUint64(&n.counters.Forwarded, 1)
		n.counters.toRoots(size)
	}
	return to, ok
}

// LookUp implements [packetpath.Upstream].
func (n *Node) LookUp(a vl1.Address) (vl1.Identity, bool) {
	if d := n.device(a); d != nil {
		return d.id, true
	}
	if root := n.config.Load().root(a); root != nil {
		return root.Identity, true
	}
	offer(n, n.wanted, a)
	return vl1.Identity{}, false
}

// Moon implements [packetpath.Upstream].
func (n *Node) Moon() packetpath.Moon { return n.config.Load().moon }

// moonFor returns the moon of settings that may be newer than the config.
func (n *Node) moonFor(s *settings) packetpath.Moon {
	if c := n.config.Load(); c.settings == s {
		return c.moon
	}
	return moonOf(s, n.root.Identities()[0])
}

// moonOf returns the moon that lists the foreign roots. A device on the cluster's own planet needs it to be found by devices of the foreign
// one. The root's identity signs it, because every member has that key, and all get the same bytes.
func moonOf(s *settings, root *vl1.SecretIdentity) packetpath.Moon {
	const ownBit = 1 << 40 // the ID of an ordinary moon is the address of its root
	moon := vl1.World{Type: vl1.WorldMoon, ID: uint64(root.Address) | ownBit, Timestamp: s.Changed, UpdateKey: root.Key, Roots: s.World().Roots}
	moon.Signature = root.Sign(moon.SignedContent())
	return packetpath.Moon{ID: moon.ID, Timestamp: moon.Timestamp, Raw: moon.AppendBinary(nil)}
}
