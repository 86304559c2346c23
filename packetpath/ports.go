package packetpath

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// A member can serve clients on several UDP ports, because some networks let only a few through. A client that came by one port may not reach
// the others. So every packet that names an endpoint of a member to a client names the port by which the client came here, if that member has
// it.
//
// The log does not have this port. When a member fails, its clients get a redirect to all ports of their new member at once. They send a HELLO
// to each, and the new member then keeps them on the port through which one arrived.

// arrivedBy returns the port to which the peer sends on a path: the one in its last HELLO, because a router may have translated it, or the one
// of the socket.
func (r *Root) arrivedBy(at *path) uint16 {
	if port := at.sentTo.Load(); port != 0 {
		return uint16(port)
	}
	if at.tcp {
		return UnpackEndpoint(at.local).Port()
	}
	return r.sockets.listeners[at.port].addr.Port()
}

// endpointFor returns the endpoint of a member for a client that came by a port. It has that port if the member does, and other members reach
// it there.
func endpointFor(state *fsm.State, id table.MemberID, v6 bool, port uint16) (netip.AddrPort, bool) {
	m, ok := state.Member(id)
	if !ok {
		return netip.AddrPort{}, false
	}
	if to, ok := state.PublishedPort(m, v6, port); ok && answers(state, m, to) {
		return to, true
	}
	return state.PublishedEndpoint(m, v6)
}

// ownEndpoint returns the endpoint of this member in a family, for the client on a path.
func (r *Root) ownEndpoint(at *path, v6 bool) (netip.AddrPort, bool) {
	return endpointFor(r.view.State(), r.member, v6, r.arrivedBy(at))
}

// answers reports whether other members reach an endpoint of m, or have not tried.
func answers(state *fsm.State, m *fsm.Member, ep netip.AddrPort) bool {
	i := slices.Index(m.Endpoints, ep)
	asked, answered := state.Reachable(m.ID)
	return i < 0 || asked>>i&1 == 0 || answered>>i&1 != 0
}

// allPorts returns the endpoints of a member for a client whose port is unknown. The first endpoint of the member is the last one here, because
// clients keep the last one if they reach all.
func allPorts(state *fsm.State, m *fsm.Member, v6 bool) iter.Seq[netip.AddrPort] {
	return func(yield func(netip.AddrPort) bool) {
		first, ok := state.PublishedEndpoint(m, v6)
		if !ok {
			return
		}
		left := mostPorts - 1
		for _, ep := range m.Endpoints {
			if left > 0 && ep != first && ep.Addr() == first.Addr() && answers(state, m, ep) {
				left--
				if !yield(ep) {
					return
				}
			}
		}
		yield(first)
	}
}

// mostPorts is the number of ports in one redirect and family. The client sends a HELLO to each, from all of its sockets.
const mostPorts = 3

// portFits reports whether another member can take a peer of this one. The peer may have come by a further port because its network blocks the
// first one. If the other member does not have that port, the peer stays, unless this member drains.
func (w *worker) portFits(state *fsm.State, at *path, to table.MemberID) bool {
	self, ok := state.Member(w.root.member)
	if at == nil || !ok || self.Draining() {
		return true
	}
	v6, port := !at.addr.Addr().Is4(), w.root.arrivedBy(at)
	if first, ok := state.PublishedEndpoint(self, v6); !ok || first.Port() == port {
		return true
	}
	if _, ok := state.PublishedPort(self, v6, port); !ok {
		return true // the port says nothing, because the log does not have it
	}
	if _, ok := state.Member(to); !ok {
		return true
	}
	there, ok := endpointFor(state, to, v6, port)
	return ok && there.Port() == port
}
