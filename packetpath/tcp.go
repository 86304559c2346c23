package packetpath

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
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

// UnpackEndpoint returns the endpoint.
func UnpackEndpoint(a netip.Addr) netip.AddrPort {
	b := a.As16()
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[12:])), binary.BigEndian.Uint16(b[10:]))
}

const tcpHelloEvery = 2_000 // ms between two HELLOs to the sender of relayed packets

// helloOverTCP sends a HELLO to the sender of a relayed packet if its connection is new. The client does not notice a new connection, and may send
// nothing to the root for minutes. No packet would reach it in that time.
func (w *worker) helloOverTCP(a vl1.Address, from origin) {
	r := w.root
	s := r.sessions.get(a)
	if s != nil {
		if at := s.best.Load(); at != nil && at.addr == from.addr {
			return
		}
	}
	if !r.pairs.Due(a, r.self.Address, w.now, tcpHelloEvery) {
		return
	}
	if s == nil {
		id, known := w.identity(a)
		if !known || !r.rekeys.Take(from.addr.Addr(), w.now, 1) {
			return
		}
		key, err := r.self.Agree(&id.Key)
		if err != nil {
			return
		}
		s = &session{id: id, key: key} // temporary: the answer creates the real session
	}
	w.inc(Challenges)
	w.sendHello(from, s)
}

// noticeConnection checks a path that was just confirmed. A client that begins to use TCP has lost its direct paths, and the other roots
// must learn another endpoint with each new connection, and when UDP is back. A reset does both. before is the path that relays used until
// now, or nil. Its partners were reset a minute ago, when its UDP fell silent.
func (w *worker) noticeConnection(s *session, at, before *path) {
	w.noteRelayOfOtherRoot(s, at, before)
	usedTCP := before != nil && before.tcp
	if !at.tcp && !usedTCP || !w.testsPaths() || !w.isClient(s) {
		return
	}
	w.root.reportSign(reset.TCPChanged, s, at)
}

// noteRelayOfOtherRoot remembers the direct path of a client whose packets have begun to come from the TCP relay of another root.
func (w *worker) noteRelayOfOtherRoot(s *session, at, before *path) {
	if before != nil && !before.tcp && w.isAtOtherRoot(at) && !w.isAtOtherRoot(before) {
		s.partnersOrNew().beforeRelay.Store(before)
	}
}

// sendDirectPath passes that path on to a member to which the client has gone.
func (w *worker) sendDirectPath(to table.MemberID, s *session) {
	p := s.partners.Load()
	if p == nil {
		return
	}
	if direct := p.beforeRelay.Load(); direct != nil {
		w.notify(to, kindDirectPath, vl1.AppendEndpoint(s.id.Address.Append(w.longMessage[:0]), direct.addr))
	}
}

// directPathFromMember handles that message. Most NATs show the same endpoint to all members.
func (w *worker) directPathFromMember(b []byte) {
	if len(b) < vl1.AddressLen {
		return
	}
	s := w.root.sessions.get(vl1.AddressFrom(b))
	endpoint, _, err := vl1.DecodeEndpoint(b[vl1.AddressLen:])
	if s == nil || err != nil {
		return
	}
	if port, ok := w.root.portFor(endpoint); ok {
		s.partnersOrNew().beforeRelay.CompareAndSwap(nil, &path{origin: origin{addr: endpoint, port: port}})
	}
}

// askPastRelay sends a request to the former direct path of a client that no longer answers through the relay of another root. Its UDP
// may work again. The client keeps that path open, because it sends each packet over UDP, too. But it does not notice that before it
// receives something, and no other root may be left to send it. The request is a WHOIS: after an ECHO, the client would
// drop the ECHO that confirms the path.
func (w *worker) askPastRelay(s *session, silent *path) {
	p := s.partners.Load()
	if p == nil || !w.isAtOtherRoot(silent) {
		return
	}
	if direct := p.beforeRelay.Load(); direct != nil {
		w.seal(direct.origin, s, vl1.AppendWhois(w.packet(s.id.Address, vl1.VerbWhois), w.root.self.Address))
	}
}

// keepsForRelay reports whether a client must stay at this member while it comes through the relay of another root. Its NAT may admit no
// other member on its direct path, so none could reach it if that root failed after UDP has come back.
func (w *worker) keepsForRelay(s *session, v6 bool) bool {
	p, at := s.partners.Load(), s.family(v6).Load()
	return p != nil && p.beforeRelay.Load() != nil && at != nil && w.isAtOtherRoot(at)
}

// isAtOtherRoot reports whether a path leads to an IP address of another root of the planet.
func (w *worker) isAtOtherRoot(at *path) bool {
	planet := w.root.view.State().Planet
	if planet == nil {
		return false
	}
	sameIP := func(e netip.AddrPort) bool { return e.Addr() == at.addr.Addr() }
	for i := range planet.World.Roots {
		root := &planet.World.Roots[i]
		if root.Identity.Address != w.root.self.Address && slices.ContainsFunc(root.Endpoints, sameIP) {
			return true
		}
	}
	return false
}

// dropClosed removes the paths of connections that have ended.
func (w *worker) dropClosed(s *session) {
	if at := s.best.Load(); at == nil || !at.tcp || w.root.tcp.Open(at.addr) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.paths = slices.DeleteFunc(s.paths, func(p *path) bool { return p.tcp && !w.root.tcp.Open(p.addr) })
	s.choose()
}

// onlyTCP marks the IPv4 UDP paths as unconfirmed, because a client uses TCP only while it receives nothing over UDP. It is called with mu
// held.
func (s *session) onlyTCP() {
	for _, p := range s.paths {
		if !p.tcp && p.addr.Addr().Is4() {
			p.confirmed.Store(false)
		}
	}
}
