package core

import (
	"encoding/binary"
	"iter"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/udp"
)

// A member can serve clients on several UDP ports, because some networks allow only a few. A client that reaches one port may not reach the
// others. So when a packet gives a client the endpoint of a member, it uses the client's current port if that member has it.
//
// The log does not store the client's port. When a member fails, its clients get a redirect to all ports of their new member at once. They
// send a HELLO to each, and the new member keeps them on a port where one arrived.

// ArrivedBy returns the port to which the peer sends on a path. The port in its last HELLO has priority over that of the socket, because a
// router may translate it.
func (r *Shared) ArrivedBy(at *session.Path) uint16 {
	if port := at.SentTo.Load(); port != 0 {
		return uint16(port)
	}
	if at.TCP {
		return UnpackEndpoint(at.Local).Port()
	}
	return r.Listeners[at.Port].Addr.Port()
}

// OwnEndpoint returns the endpoint of this member in a family, for the client on a path.
func (r *Shared) OwnEndpoint(at *session.Path, v6 bool) (netip.AddrPort, bool) {
	return placement.EndpointFor(r.View.State(), r.Member, v6, r.ArrivedBy(at))
}

// IsClosedFor reports whether the log counts the endpoint of this member as closed to which the peer on a path sends.
func (r *Shared) IsClosedFor(at *session.Path) bool {
	state := r.View.State()
	self, ok := state.Member(r.Member)
	if !ok || at.TCP {
		return false
	}
	endpoint, ok := state.PublishedPort(self, at.IsIPv6(), r.ArrivedBy(at))
	return ok && !placement.Answers(state, self, endpoint)
}

// PortFor returns the first listen address from which this member can reach an endpoint in the log.
func (r *Shared) PortFor(to netip.AddrPort) (int32, bool) {
	i := slices.IndexFunc(r.Listeners, func(l Listener) bool { return l.reaches(to) })
	return int32(max(0, i)), i >= 0
}

// OriginsFor yields the ways to some endpoints from all such addresses. The NAT of a client admits packets only from the one that the
// client sends to.
func (r *Shared) OriginsFor(endpoints []netip.AddrPort) iter.Seq[session.Origin] {
	return func(yield func(session.Origin) bool) {
		for _, to := range endpoints {
			for i, l := range r.Listeners {
				if l.reaches(to) && !yield(session.Origin{Addr: to, Port: int32(i)}) {
					return
				}
			}
		}
	}
}

func (l Listener) reaches(to netip.AddrPort) bool {
	return to.IsValid() && l.Addr.Addr().Is4() == to.Addr().Is4()
}

// Listener is one listen address, with a socket for each group of workers.
type Listener struct {
	Addr  netip.AddrPort
	Conns []udp.Conn
}

// UnpackEndpoint returns the endpoint that the TCP relay has packed into the local address of a path.
func UnpackEndpoint(a netip.Addr) netip.AddrPort {
	b := a.As16()
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[12:])), binary.BigEndian.Uint16(b[10:]))
}
