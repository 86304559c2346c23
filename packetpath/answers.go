package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	maxWhois = 8                   // addresses answered per request; clients send one
	maxEcho  = vl1.MaxPacket - 128 // bytes of payload
)

// whois sends one OK for each known identity, because clients read only the first identity of an OK. It does not answer for unknown
// addresses; the client repeats the request.
func (w *worker) whois(s *session, at *path, p vl1.Packet, from origin) {
	asked, err := vl1.DecodeWhois(p)
	if err != nil {
		w.inc(BadPacket)
		return
	}
	s.request.Store(p.ID())
	l := &w.root.limits
	for i := range min(asked.Len(), maxWhois) {
		a := asked.At(i)
		w.inc(WhoisReceived)
		if at != nil && w.planetRoot(a) != nil && w.handleKeepalive(s, at, a) {
			continue
		}
		if !s.whois.Take(w.now, 1, l.WhoisRate, l.WhoisBurst) {
			w.inc(WhoisLimited)
			w.limitedPeer(LimitWhois, s.id.Address)
			continue
		}
		id, ok := w.identity(a)
		if u := w.root.upstream.Load(); !ok && u != nil && (*u).Forwards() && w.budget == unlimited && !w.refuses(s.id.Address) {
			id, ok = (*u).LookUp(a)
		}
		if !ok {
			w.inc(WhoisUnknown)
			continue
		}
		if w.answer(from, s, vl1.AppendOKWhois(w.packet(s.id.Address, vl1.VerbOK), p.ID(), &id)) {
			w.inc(WhoisAnswered)
		}
	}
}

// identity returns the identity of an address: this root, a hosted one, any peer of the cluster, or another root of the planet.
func (w *worker) identity(a vl1.Address) (vl1.Identity, bool) {
	r := w.root
	if a == r.self.Address {
		return r.self.Identity, true
	}
	if h := r.hosting.Load(); h != nil && h.has(a) {
		return h.ids[a].Identity, true
	}
	if s := r.sessions.get(a); s != nil {
		return s.id, true
	}
	var rec table.Record
	if r.view.Peer(a, &rec) {
		return vl1.Identity{Address: a, Key: rec.Key}, true
	}
	if other := w.planetRoot(a); other != nil {
		return other.Identity, true
	}
	return vl1.Identity{}, false
}

// echo sends the payload back.
func (w *worker) echo(s *session, at *path, p vl1.Packet, from origin) {
	l := &w.root.limits
	if w.isRoot(s.id) { // all its members share one session, so the limit for one client is too low
		w.answerRoot(p.Payload(), from)
	} else if !s.echoes.Take(w.now, 1, l.EchoRate, l.EchoBurst) {
		w.inc(EchoLimited)
		w.limitedPeer(LimitEchoes, s.id.Address)
		return
	}
	w.noteReopened(s)
	w.noteEcho(s, at)
	s.request.Store(p.ID())
	payload := p.Payload()
	payload = payload[:min(len(payload), maxEcho)]
	if w.answer(from, s, vl1.AppendOKEcho(w.packet(s.id.Address, vl1.VerbOK), p.ID(), payload)) {
		w.inc(EchoAnswered)
	}
	w.correctAtEcho(s, at, p.ID())
}

// refuseConfig answers a request for the configuration of a network with an error. Otherwise the client would repeat the request.
func (w *worker) refuseConfig(s *session, p vl1.Packet, from origin, code vl1.ErrorCode) {
	request, err := vl1.DecodeNetworkConfigRequest(p)
	if err != nil {
		w.inc(BadPacket)
		return
	}
	if !s.echoes.Take(w.now, 1, w.root.limits.EchoRate, w.root.limits.EchoBurst) {
		w.inc(EchoLimited)
		w.limitedPeer(LimitEchoes, s.id.Address)
		return
	}
	m := refusal(vl2.NetworkID(request.Network), p.ID(), code)
	if w.answer(from, s, vl1.AppendError(w.packet(s.id.Address, vl1.VerbError), m)) {
		w.inc(ConfigRefused)
	}
}
