package packetpath

import (
	"encoding/binary"
	"net/netip"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// A client whose UDP is blocked sends its packets through a TCP connection to one member ([tcprelay]). This package treats each connection
// as an endpoint, with two differences:
//
//   - the client cannot move to another member, and no peer reaches it directly. So it gets no handoffs and no introductions;
//   - the path ends with the connection, and the next connection is a new path.
//
// [tcprelay]: https://pkg.go.dev/github.com/rootd/rootd/packetpath/tcprelay

// TCP carries the packets of clients behind TCP connections. The Local of a message is an endpoint, see [PackEndpoint].
type TCP interface {
	udp.Conn
	// Open reports whether the connection of a client still exists.
	Open(client netip.AddrPort) bool
}

// PackEndpoint returns the [udp.Message.Local] for the endpoint of a root to which a client sent a packet, or from which it gets one. It is in
// the prefix 100::/64, which no machine uses.
func PackEndpoint(e netip.AddrPort) netip.Addr {
	ip, b := e.Addr().As4(), [16]byte{0: 1}
	binary.BigEndian.PutUint16(b[10:], e.Port())
	copy(b[12:], ip[:])
	return netip.AddrFrom16(b)
}

const tcpHelloEvery = 2_000 // ms between two HELLOs to the sender of relayed packets

// helloOverTCP sends a HELLO to the sender of a relayed packet if its connection is new. The client does not notice a new connection, and may send
// nothing to the root for minutes. No packet would reach it in that time.
func (w *worker) helloOverTCP(a vl1.Address, from session.Origin) {
	r := w.root
	s := w.Sessions.Get(a)
	if s != nil {
		if at := s.Best.Load(); at != nil && at.Addr == from.Addr {
			return
		}
	}
	if !w.Pairs.Due(a, w.Self.Address, w.Now, tcpHelloEvery) {
		return
	}
	if s == nil {
		id, known := w.identity(a)
		if !known || !r.rekeys.Take(from.Addr.Addr(), w.Now, 1) {
			return
		}
		key, err := w.Self.Agree(&id.Key)
		if err != nil {
			return
		}
		s = &session.Session{ID: id, Key: key} // temporary: the answer creates the real session
	}
	w.Inc(Challenges)
	w.SendHello(from, s)
}

// noteRelayOfOtherRoot remembers the direct paths of a client whose packets have begun to come from the TCP relay of another root. The one
// that relays used may lead to a socket that the client has lost in a restart.
func (w *worker) noteRelayOfOtherRoot(s *session.Session, at, before *session.Path) {
	if before == nil || before.TCP || !w.FromRoot(at.Origin) || w.FromRoot(before.Origin) {
		return
	}
	var direct []session.Origin
	for _, p := range s.AllPaths(nil) {
		if p.Confirmed.Load() && !p.TCP && p.Addr.Addr() == before.Addr.Addr() {
			direct = append(direct, p.Origin)
		}
	}
	s.PartnersOrNew().BeforeRelay.Store(&direct)
}

// sendDirectPaths passes them on to a member to which the client has gone.
func (w *worker) sendDirectPaths(to table.MemberID, s *session.Session) {
	paths := s.PathsBeforeRelay()
	if len(paths) == 0 {
		return
	}
	b := s.ID.Address.Append(nil)
	for _, direct := range paths {
		b = vl1.AppendEndpoint(b, direct.Addr)
	}
	w.Notify(to, core.KindDirectPaths, b)
}

// directPathsFromMember handles that message. Most NATs show the same endpoint to all members.
func (w *worker) directPathsFromMember(b []byte) {
	if len(b) < vl1.AddressLen {
		return
	}
	s := w.Sessions.Get(vl1.AddressFrom(b))
	var direct []session.Origin
	for b = b[vl1.AddressLen:]; len(b) > 0 && len(direct) < session.MaxPaths; {
		endpoint, size, err := vl1.DecodeEndpoint(b)
		if err != nil {
			return
		}
		if port, ok := w.PortFor(endpoint); ok {
			direct = append(direct, session.Origin{Addr: endpoint, Port: port})
		}
		b = b[size:]
	}
	if s != nil && len(direct) > 0 {
		s.PartnersOrNew().BeforeRelay.CompareAndSwap(nil, &direct)
	}
}

// dropClosed removes the paths of connections that have ended.
func (w *worker) dropClosed(s *session.Session) {
	if at := s.Best.Load(); at == nil || !at.TCP || w.root.tcp.Open(at.Addr) {
		return
	}
	s.RemovePaths(func(p *session.Path) bool { return p.TCP && !w.root.tcp.Open(p.Addr) })
}

// UnpackEndpoint returns the endpoint that [PackEndpoint] has put into an address.
func UnpackEndpoint(a netip.Addr) netip.AddrPort { return core.UnpackEndpoint(a) }
