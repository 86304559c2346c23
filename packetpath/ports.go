package packetpath

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// A member can serve clients on several UDP ports, because some networks allow only a few. A client that reaches one port may not reach the
// others. So when a packet gives a client the endpoint of a member, it uses the client's current port if that member has it.
//
// The log does not store the client's port. When a member fails, its clients get a redirect to all ports of their new member at once. They
// send a HELLO to each, and the new member keeps them on a port where one arrived.

// arrivedBy returns the port to which the peer sends on a path. The port in its last HELLO has priority over that of the socket, because a
// router may translate it.
func (r *Root) arrivedBy(at *path) uint16 {
	if port := at.sentTo.Load(); port != 0 {
		return uint16(port)
	}
	if at.tcp {
		return UnpackEndpoint(at.local).Port()
	}
	return r.sockets.listeners[at.port].addr.Port()
}

// endpointFor returns the endpoint of a member for a client that uses a port. The endpoint has the same port if the member listens there
// and other members reach it.
func endpointFor(state *fsm.State, id table.MemberID, v6 bool, port uint16) (netip.AddrPort, bool) {
	m, ok := state.Member(id)
	if !ok {
		return netip.AddrPort{}, false
	}
	if to, ok := state.PublishedPort(m, v6, port); ok && answers(state, m, to) {
		return to, true
	}
	return firstEndpoint(state, m, v6)
}

// firstEndpoint returns the first published endpoint of a member in a family that clients reach, or else the first one.
func firstEndpoint(state *fsm.State, m *fsm.Member, v6 bool) (netip.AddrPort, bool) {
	unreached := state.Unreached(m)
	for i, ep := range m.Endpoints {
		if unreached>>i&1 == 0 && ep.Addr().Is4() != v6 && state.Lists(ep.Addr()) {
			return ep, true
		}
	}
	return state.PublishedEndpoint(m, v6)
}

// ownEndpoint returns the endpoint of this member in a family, for the client on a path.
func (r *Root) ownEndpoint(at *path, v6 bool) (netip.AddrPort, bool) {
	return endpointFor(r.view.State(), r.member, v6, r.arrivedBy(at))
}

// isClosedFor reports whether the log counts the endpoint of this member as closed to which the peer on a path sends.
func (r *Root) isClosedFor(at *path) bool {
	state := r.view.State()
	self, ok := state.Member(r.member)
	if !ok || at.tcp {
		return false
	}
	endpoint, ok := state.PublishedPort(self, !at.addr.Addr().Is4(), r.arrivedBy(at))
	return ok && !answers(state, self, endpoint)
}

// answers reports whether clients reach an endpoint of m, as far as the log knows.
func answers(state *fsm.State, m *fsm.Member, ep netip.AddrPort) bool {
	i := slices.Index(m.Endpoints, ep)
	return i < 0 || state.Unreached(m)>>i&1 == 0
}

// allPorts returns the endpoints of a member for a client whose port is unknown. The member's first endpoint comes last, because a client
// that reaches all of them keeps the last one.
func allPorts(state *fsm.State, m *fsm.Member, v6 bool) iter.Seq[netip.AddrPort] {
	return func(yield func(netip.AddrPort) bool) {
		first, ok := firstEndpoint(state, m, v6)
		if !ok {
			return
		}
		left := maxPorts - 1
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

// maxPorts is the number of ports in one redirect and family. The client sends a HELLO to each, from all of its sockets.
const maxPorts = 3

// portFits reports whether another member has the port that a peer needs. The peer may use an extra port because its network blocks the
// first one. If the other member lacks that port, the peer stays, unless this member drains.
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
		return true // the port is not one of this member's endpoints in the log
	}
	if _, ok := state.Member(to); !ok {
		return true
	}
	there, ok := endpointFor(state, to, v6, port)
	return ok && there.Port() == port
}
