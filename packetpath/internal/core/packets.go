package core

import (
	"net/netip"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

// ProtocolVersion is the protocol version that this root announces. It must be the same on all members and builds, because clients choose
// their cipher by it. With version 11, all clients use Salsa20/12-Poly1305, and send ECHO as a keep-alive.
const ProtocolVersion = 11

// Version is the software version that this root reports to clients.
type Version struct {
	Major, Minor uint8
	Revision     uint16
}

// MaxHops is the number of relays of one packet, by all roots together.
const MaxHops = 3

// RepeatChallenge sends an ECHO, unless the last one was sent a moment ago. The answer to the last one still counts.
func (w *Worker) RepeatChallenge(s *session.Session, at *session.Path) {
	every := int64(ProveEvery)
	// A client that arrives at its standby ignores the first challenge if it has just answered an ECHO of that standby.
	isSecond := !at.Confirmed.Load() && !at.HadSecondEcho()
	if s.Protocol() < session.EchoUngated || (isSecond && !w.IsBehind()) {
		every = proveFaster
	}
	last := at.Echoed.Load()
	if w.Now-last < every {
		return
	}
	p := w.ChallengePacket(s)
	if !w.Afford(at, p) || !at.Echoed.CompareAndSwap(last, w.Now) {
		return
	}
	w.Inc(stats.Challenges)
	at.Earlier.Store(last)
	at.EarlierID.Store(at.EchoID.Load())
	at.EchoID.Store(w.sealChallenge(s, at, p))
}

// sealChallenge sends a challenge, and returns its ID. At a closed endpoint it looks relayed, or it would bring a client that knows the
// path back to it.
func (w *Worker) sealChallenge(s *session.Session, at *session.Path, p vl1.Packet) uint64 {
	if at.Confirmed.Load() && w.IsClosedFor(at) {
		p.SetHops(1)
	}
	return w.Seal(at.Origin, s, p)
}

// ChallengePacket starts the packet whose answer proves that the peer receives. That is an ECHO, or for the oldest clients a WHOIS for this root.
// The answer contains the packet ID, which no third party has seen.
func (w *Worker) ChallengePacket(s *session.Session) vl1.Packet {
	if s.AnswersEcho() {
		return w.Packet(s.ID.Address, vl1.VerbEcho)
	}
	return vl1.AppendWhois(w.Packet(s.ID.Address, vl1.VerbWhois), w.Self.Address)
}

// EchoAsRelayed sends an ECHO with hops 1, from which the peer does not learn a path. So it may also go to a peer that is away.
func (w *Worker) EchoAsRelayed(s *session.Session, at *session.Path) {
	p := w.ChallengePacket(s)
	if !w.Afford(at, p) {
		return
	}
	p.SetHops(1)
	at.EarlierID.Store(at.EchoID.Load())
	at.Earlier.Store(at.Echoed.Swap(w.Now))
	at.EchoID.Store(w.SealWith(at.Origin, &s.Key, w.SuiteFor(s), p))
}

// ChallengeWithHello sends a HELLO whose answer confirms the path, like the answer to an ECHO.
func (w *Worker) ChallengeWithHello(s *session.Session, at *session.Path) {
	w.ChallengeWithReport(s, at, at.Addr)
}

// ChallengeWithReport is the same, but reports seen as the external endpoint of the peer.
func (w *Worker) ChallengeWithReport(s *session.Session, at *session.Path, seen netip.AddrPort) {
	at.EarlierID.Store(at.EchoID.Load())
	at.Earlier.Store(at.Echoed.Swap(w.Now))
	at.EchoID.Store(w.sendHelloReporting(at.Origin, s, seen))
	w.Inc(stats.Challenges)
}

// SendHello sends a HELLO as another client would, and returns the packet ID. Clients of all versions answer it, without a rate limit. The
// answer has their version, and their planet if it is newer than the one in s.
func (w *Worker) SendHello(to session.Origin, s *session.Session) uint64 {
	return w.sendHelloReporting(to, s, to.Addr)
}

func (w *Worker) sendHelloReporting(to session.Origin, s *session.Session, seen netip.AddrPort) uint64 {
	h := vl1.Hello{
		Protocol: ProtocolVersion, Major: w.Version.Major, Minor: w.Version.Minor, Revision: w.Version.Revision,
		Clock: uint64(w.Now), Identity: w.Self.Identity, SentTo: seen,
	}
	if p := w.View.State().Planet; p != nil {
		h.HasPlanet, h.PlanetID, h.PlanetTimestamp = true, p.World.ID, s.Planet.Load()
	}
	return w.SealWith(to, &s.Key, vl1.SuitePoly1305, vl1.AppendHello(w.Packet(s.ID.Address, vl1.VerbHello), &h, &s.Key))
}

// Rendezvous sends a peer the endpoint of another one. A private endpoint is useful only to a peer that has a private address, too.
func (w *Worker) Rendezvous(to *session.Session, at *session.Path, about vl1.Address, where netip.AddrPort) {
	if scope := vl1.ScopeOf(where.Addr()); scope != vl1.ScopeGlobal && scope != vl1.ScopeOf(at.Addr.Addr()) {
		return
	}
	p := vl1.AppendRendezvous(w.Packet(to.ID.Address, vl1.VerbRendezvous), vl1.Rendezvous{Peer: about, Endpoint: where})
	if at.Unanswered() || w.IsClosedFor(at) { // a direct packet would bring the client back to a path that only receives
		p.SetHops(1)
	}
	w.Seal(at.Origin, to, p)
}

// Challenge sends the ECHO that confirms a path, at most every two seconds.
func (w *Worker) Challenge(s *session.Session, at *session.Path) {
	w.SaveBudget(at)
	last := at.Echoed.Load()
	if w.Now-last < session.ChallengeEvery {
		return
	}
	p := w.ChallengePacket(s)
	if !w.Afford(at, p) || !at.Echoed.CompareAndSwap(last, w.Now) {
		return
	}
	w.Inc(stats.Challenges)
	at.EchoID.Store(w.sealChallenge(s, at, p))
}
