package placement

import (
	"iter"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
)

// EndpointFor returns the endpoint of a member for a client that uses a port. The endpoint has the same port if the member listens there
// and other members reach it.
func EndpointFor(state *fsm.State, id table.MemberID, v6 bool, port uint16) (netip.AddrPort, bool) {
	m, ok := state.Member(id)
	if !ok {
		return netip.AddrPort{}, false
	}
	if to, ok := state.PublishedPort(m, v6, port); ok && Answers(state, m, to) {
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

// Answers reports whether clients reach an endpoint of m, as far as the log knows.
func Answers(state *fsm.State, m *fsm.Member, ep netip.AddrPort) bool {
	i := slices.Index(m.Endpoints, ep)
	return i < 0 || state.Unreached(m)>>i&1 == 0
}

// AllPorts returns the endpoints of a member for a client whose port is unknown. The member's first endpoint comes last, because a client
// that reaches all of them keeps the last one.
func AllPorts(state *fsm.State, m *fsm.Member, v6 bool) iter.Seq[netip.AddrPort] {
	return func(yield func(netip.AddrPort) bool) {
		first, ok := firstEndpoint(state, m, v6)
		if !ok {
			return
		}
		left := MaxPorts - 1
		for _, ep := range m.Endpoints {
			if left > 0 && ep != first && ep.Addr() == first.Addr() && Answers(state, m, ep) {
				left--
				if !yield(ep) {
					return
				}
			}
		}
		yield(first)
	}
}

// MaxPorts is the number of ports in one redirect and family. The client sends a HELLO to each, from all of its sockets.
const MaxPorts = 3
