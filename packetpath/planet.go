package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/transport/vl1"
)

// Clients take a newer planet only from the answer to a HELLO, and since 1.10.3 they send a HELLO only every 225 s. But they accept an OK(HELLO)
// as a further answer to any recent request, for instance an ECHO. So a new planet does not wait for the next HELLO: each client gets it within
// seconds, as an answer to its last request. A client without a request gets a RENDEZVOUS that names this root, and sends an ECHO.
//
// The packet with the planet may get lost. So this member checks which planet the client has. It sends a HELLO that names the old planet, and a
// client with a newer one attaches it to its answer.

const (
	maxWorlds     = vl1.MaxPacket - 128 // bytes in one OK(HELLO)
	lateWorldsMax = 10_000              // ms for which a HELLO may wait for the worlds that its sender needs
	nudgeEvery    = 60_000              // ms between two calls of nudge for one client
)

// worldsFor returns the worlds that are newer than those in a HELLO, or nil. It may allocate, because that is rare.
func (w *worker) worldsFor(s *session, h *vl1.Hello, state *fsm.State) []byte {
	var worlds []byte
	p := state.Planet
	if p != nil && h.HasPlanet && h.PlanetID == p.World.ID && h.PlanetTimestamp < p.World.Timestamp {
		worlds = append(worlds, p.Raw...)
		w.inc(WorldsSent)
	}
	for _, held := range h.Moons[:h.MoonCount] {
		moon, ok := w.root.moon(held.ID)
		if ok && held.Type == vl1.WorldMoon && held.Timestamp < moon.Timestamp && len(worlds)+len(moon.Raw) <= maxWorlds {
			worlds = append(worlds, moon.Raw...)
			w.inc(WorldsSent)
		}
	}
	if worlds != nil {
		s.worlds.set(w.now)
	}
	return worlds
}

// lateWorlds sends the worlds that the sender of a HELLO needs, once its path is confirmed.
func (w *worker) lateWorlds(s *session, at *path) {
	s.mu.Lock()
	h := at.hello
	at.hello = nil
	s.mu.Unlock()
	if h == nil || w.now-h.at > lateWorldsMax {
		return
	}
	w.sendWorlds(s, at, h.id, h.worlds)
}

// sendWorlds sends worlds as a further answer to a request, and checks whether a planet among them arrived.
func (w *worker) sendWorlds(s *session, at *path, request uint64, worlds []byte) {
	ok := w.okHello(s.protocol(), uint64(w.now), at.addr)
	ok.Worlds = worlds
	p := vl1.AppendOKHello(w.packet(s.id.Address, vl1.VerbOK), request, &ok)
	p.SetHops(1) // with hops 0, the client would compute a latency from the time of the request
	w.answer(at.origin, s, p)
	if w.planetUnconfirmed(s) {
		w.askPlanet(s, at)
	}
}

// updatePlanet sends the current planet to a client with an older one. It uses each request only once: a client that does not take the planet gets
// it again after its next request.
func (w *worker) updatePlanet(s *session) {
	p, has := w.root.view.State().Planet, s.planet.Load()
	if p == nil || has == 0 || has >= p.World.Timestamp || s.worlds.since(w.now) < w.root.limits.PlanetInterval.Milliseconds() {
		return
	}
	if w.isRoot(s.id) {
		return // it asks by itself, from ports that it closes again; a planet sent there would use up the turn of its next question
	}
	at := s.route(w.now)
	if at == nil {
		return
	}
	if _, ok := w.elsewhere(s.id.Address, s); ok {
		return // the member that serves the peer does the same
	}
	if s.request.Load() == 0 {
		w.nudge(s, at, p)
		return
	}
	if !w.root.pacer.Take(pace.Planets, 1, w.now) {
		return
	}
	s.worlds.set(w.now)
	s.nudged.set(w.now)
	w.inc(WorldsSent)
	w.budget = unlimited
	w.sendWorlds(s, at, s.request.Swap(0), p.Raw)
}

// nudge makes a client send an ECHO to this member. A planet from after the last nudge does not wait: it may lead to a restored root.
func (w *worker) nudge(s *session, at *path, p *fsm.Planet) {
	pause := int64(nudgeEvery)
	if age := w.now - int64(p.World.Timestamp); age >= 0 && age < s.nudged.since(w.now) {
		pause = w.root.limits.PlanetInterval.Milliseconds()
	}
	if s.nudged.since(w.now) < pause {
		return
	}
	where, ok := w.root.ownEndpoint(at, !at.addr.Addr().Is4() && !at.tcp)
	if ok && w.root.pacer.Take(pace.Planets, 1, w.now) {
		s.nudged.set(w.now)
		w.rendezvous(s, at, w.root.self.Address, where)
	}
}

// planetUnconfirmed reports whether a client was sent a planet, and has not shown yet that it has it.
func (w *worker) planetUnconfirmed(s *session) bool {
	p := w.root.view.State().Planet
	return p != nil && s.worlds.ms() != 0 && s.planet.Load() < p.World.Timestamp
}

// askPlanet sends a HELLO, which the client answers with its planet.
func (w *worker) askPlanet(s *session, at *path) {
	if w.manager || !s.away(at.addr.Addr(), w.now) {
		w.challengeWithHello(s, at)
	}
}

// challengeWithHello sends a HELLO whose answer confirms the path, like the answer to an ECHO.
func (w *worker) challengeWithHello(s *session, at *path) { w.challengeWithReport(s, at, at.addr) }

// challengeWithReport is the same, but reports seen as the external endpoint of the peer.
func (w *worker) challengeWithReport(s *session, at *path, seen netip.AddrPort) {
	at.earlierID.Store(at.echoID.Load())
	at.earlier.Store(at.echoed.Swap(w.now))
	at.echoID.Store(w.sendHelloReporting(at.origin, s, seen))
	w.inc(Challenges)
}

// sendHello sends a HELLO as another client would, and returns the packet ID. Clients of all versions answer it, without a rate limit. The
// answer has their version, and their planet if it is newer than the one in s.
func (w *worker) sendHello(to origin, s *session) uint64 { return w.sendHelloReporting(to, s, to.addr) }

func (w *worker) sendHelloReporting(to origin, s *session, seen netip.AddrPort) uint64 {
	r := w.root
	h := vl1.Hello{
		Protocol: ProtocolVersion, Major: r.version.Major, Minor: r.version.Minor, Revision: r.version.Revision,
		Clock: uint64(w.now), Identity: r.self.Identity, SentTo: seen,
	}
	if p := r.view.State().Planet; p != nil {
		h.HasPlanet, h.PlanetID, h.PlanetTimestamp = true, p.World.ID, s.planet.Load()
	}
	return w.sealWith(to, &s.key, vl1.SuitePoly1305, vl1.AppendHello(w.packet(s.id.Address, vl1.VerbHello), &h, &s.key))
}

// helloAnswered records the version and the planet in the answer to a HELLO of this member. It reports whether they changed.
func (w *worker) helloAnswered(s *session, body []byte) (news bool) {
	var ok vl1.OKHello
	if vl1.DecodeOKHello(body, &ok) != nil {
		w.inc(BadPacket)
		return false
	}
	version := packVersion(ok.Protocol, ok.Major, ok.Minor, ok.Revision)
	news = s.version.Swap(version) != version
	p := w.root.view.State().Planet
	if p == nil || len(ok.Worlds) == 0 {
		return news
	}
	has, _, err := vl1.DecodeWorld(ok.Worlds)
	if err != nil || has.Type != vl1.WorldPlanet || has.ID != p.World.ID {
		return news
	}
	return s.planet.Swap(has.Timestamp) != has.Timestamp || news
}
