package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	maxWhois = 8                   // addresses answered per request; clients send one
	maxEcho  = vl1.MaxPacket - 128 // bytes of payload
)

// lookup handles a WHOIS or a GATHER. Their answers are too large for a path that is not confirmed.
//
// A client sends its HELLO from all sockets, and only the copy that arrives first gets a challenge. So after a handoff, its first request
// may come from a socket that has yet to answer one. The answers then take the confirmed path from the same IP address.
func (w *worker) lookup(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	isConfirmed := at != nil && at.Confirmed.Load()
	if at != nil && !isConfirmed {
		if other := s.WorkingPathFromIP(at, w.Now); other != nil {
			defer func(budget int) { w.Budget = budget }(w.Budget) // the bytes of the request pay for the challenge
			from, isConfirmed, w.Budget = other.Origin, true, core.Unlimited
		}
	}
	if p.Verb() == vl1.VerbWhois {
		w.whois(s, at, p, from)
	} else if w.groups.Gather(s, p, from) && isConfirmed {
		w.seekPhones(s.ID.Address, p)
	}
}

// whois sends one OK for each known identity, because clients read only the first identity of an OK. It does not answer for unknown
// addresses; the client repeats the request.
func (w *worker) whois(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	asked, err := vl1.DecodeWhois(p)
	if err != nil {
		w.Inc(BadPacket)
		return
	}
	s.Request.Store(p.ID())
	l := &w.Limits
	for i := range min(asked.Len(), maxWhois) {
		a := asked.At(i)
		w.Inc(WhoisReceived)
		if at != nil && w.PlanetRoot(a) != nil && w.handleKeepalive(s, at, a) {
			continue
		}
		if !s.Whois.Take(w.Now, 1, l.WhoisRate, l.WhoisBurst) {
			w.Inc(WhoisLimited)
			w.LimitedPeer(LimitWhois, s.ID.Address)
			continue
		}
		id, ok := w.identity(a)
		if !ok && w.Budget == core.Unlimited && !w.Refuses(s.ID.Address) {
			id, ok = w.foreignIdentity(s.ID.Address, a)
		}
		if !ok {
			w.Inc(WhoisUnknown)
			continue
		}
		if w.Answer(from, s, vl1.AppendOKWhois(w.Packet(s.ID.Address, vl1.VerbOK), p.ID(), &id)) {
			w.Inc(WhoisAnswered)
		}
	}
}

// identity returns the identity of an address: this root, a hosted one, any peer of the cluster, or another root of the planet.
func (w *worker) identity(a vl1.Address) (vl1.Identity, bool) {
	r := w.root
	if a == w.Self.Address {
		return w.Self.Identity, true
	}
	if h := r.hosting.Load(); h != nil && h.has(a) {
		return h.ids[a].Identity, true
	}
	if s := w.Sessions.Get(a); s != nil {
		return s.ID, true
	}
	var rec table.Record
	if w.View.Peer(a, &rec) {
		return vl1.Identity{Address: a, Key: rec.Key}, true
	}
	if other := w.PlanetRoot(a); other != nil {
		return other.Identity, true
	}
	return vl1.Identity{}, false
}

// echo sends the payload back.
func (w *worker) echo(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	l := &w.Limits
	if w.IsRoot(s.ID) { // all its members share one session, so the limit for one client is too low
		w.roots.AnswerEcho(p.Payload(), from)
	} else if !s.Echoes.Take(w.Now, 1, l.EchoRate, l.EchoBurst) {
		w.Inc(EchoLimited)
		w.LimitedPeer(LimitEchoes, s.ID.Address)
		return
	}
	w.NoteReopened(s)
	if at != nil && s.Settled() && w.TestsPaths() && w.IsClient(s) {
		w.repairs.DoubtFamily(s, !at.IsIPv6()) // such a client sends one only after a reset or a RENDEZVOUS
	}
	s.Request.Store(p.ID())
	payload := p.Payload()
	payload = payload[:min(len(payload), maxEcho)]
	if w.Answer(from, s, vl1.AppendOKEcho(w.Packet(s.ID.Address, vl1.VerbOK), p.ID(), payload)) {
		w.Inc(EchoAnswered)
	}
	w.correctAtEcho(s, at, p.ID())
}

// refuseConfig answers a request for the configuration of a network with an error. Otherwise the client would repeat the request.
func (w *worker) refuseConfig(s *session.Session, p vl1.Packet, from session.Origin, code vl1.ErrorCode) {
	request, err := vl1.DecodeNetworkConfigRequest(p)
	if err != nil {
		w.Inc(BadPacket)
		return
	}
	if !s.Echoes.Take(w.Now, 1, w.Limits.EchoRate, w.Limits.EchoBurst) {
		w.Inc(EchoLimited)
		w.LimitedPeer(LimitEchoes, s.ID.Address)
		return
	}
	m := refusal(vl2.NetworkID(request.Network), p.ID(), code)
	if w.Answer(from, s, vl1.AppendError(w.Packet(s.ID.Address, vl1.VerbError), m)) {
		w.Inc(ConfigRefused)
	}
}
