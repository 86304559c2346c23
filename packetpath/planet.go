package packetpath

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/packetpath/internal/session"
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
func (w *worker) worldsFor(s *session.Session, h *vl1.Hello, state *fsm.State) []byte {
	var worlds []byte
	p := state.Planet
	if p != nil && h.HasPlanet && h.PlanetID == p.World.ID && h.PlanetTimestamp < p.World.Timestamp {
		worlds = append(worlds, p.Raw...)
		w.Inc(WorldsSent)
	}
	for _, held := range h.Moons[:h.MoonCount] {
		moon, ok := w.root.moon(held.ID)
		if ok && held.Type == vl1.WorldMoon && held.Timestamp < moon.Timestamp && len(worlds)+len(moon.Raw) <= maxWorlds {
			worlds = append(worlds, moon.Raw...)
			w.Inc(WorldsSent)
		}
	}
	if worlds != nil {
		s.Worlds.Set(w.Now)
	}
	return worlds
}

// lateWorlds sends the worlds that the sender of a HELLO needs, once its path is confirmed.
func (w *worker) lateWorlds(s *session.Session, at *session.Path) {
	h := at.Hello.Swap(nil)
	if h == nil || w.Now-h.At > lateWorldsMax {
		return
	}
	w.sendWorlds(s, at, h.ID, h.Worlds)
}

// sendWorlds sends worlds as a further answer to a request, and checks whether a planet among them arrived.
func (w *worker) sendWorlds(s *session.Session, at *session.Path, request uint64, worlds []byte) {
	ok := w.okHello(s.Protocol(), uint64(w.Now), at.Addr)
	ok.Worlds = worlds
	p := vl1.AppendOKHello(w.Packet(s.ID.Address, vl1.VerbOK), request, &ok)
	p.SetHops(1) // with hops 0, the client would compute a latency from the time of the request
	w.Answer(at.Origin, s, p)
	if w.planetUnconfirmed(s) {
		w.askPlanet(s, at)
	}
}

// updatePlanet sends the current planet to a client with an older one. It uses each request only once: a client that does not take the planet gets
// it again after its next request.
func (w *worker) updatePlanet(s *session.Session) {
	p, has := w.View.State().Planet, s.Planet.Load()
	if p == nil || has == 0 || has >= p.World.Timestamp || s.Worlds.Since(w.Now) < w.Limits.PlanetInterval.Milliseconds() {
		return
	}
	if w.IsRoot(s.ID) {
		return // it asks by itself, from ports that it closes again; a planet sent there would use up the turn of its next question
	}
	at := s.Route(w.Now)
	if at == nil {
		return
	}
	if _, ok := w.Elsewhere(s.ID.Address, s); ok {
		return // the member that serves the peer does the same
	}
	if s.Request.Load() == 0 {
		w.nudge(s, at, p)
		return
	}
	if !w.Pacer.Take(pace.Planets, 1, w.Now) {
		return
	}
	s.Worlds.Set(w.Now)
	s.Nudged.Set(w.Now)
	w.Inc(WorldsSent)
	w.Budget = core.Unlimited
	w.sendWorlds(s, at, s.Request.Swap(0), p.Raw)
}

// nudge makes a client send an ECHO to this member. A planet from after the last nudge does not wait: it may lead to a restored root.
func (w *worker) nudge(s *session.Session, at *session.Path, p *fsm.Planet) {
	pause := int64(nudgeEvery)
	if age := w.Now - int64(p.World.Timestamp); age >= 0 && age < s.Nudged.Since(w.Now) {
		pause = w.Limits.PlanetInterval.Milliseconds()
	}
	if s.Nudged.Since(w.Now) < pause {
		return
	}
	where, ok := w.OwnEndpoint(at, at.IsIPv6() && !at.TCP)
	if ok && w.Pacer.Take(pace.Planets, 1, w.Now) {
		s.Nudged.Set(w.Now)
		w.Rendezvous(s, at, w.Self.Address, where)
	}
}

// planetUnconfirmed reports whether a client was sent a planet, and has not shown yet that it has it.
func (w *worker) planetUnconfirmed(s *session.Session) bool {
	p := w.View.State().Planet
	return p != nil && s.Worlds.Ms() != 0 && s.Planet.Load() < p.World.Timestamp
}

// askPlanet sends a HELLO, which the client answers with its planet.
func (w *worker) askPlanet(s *session.Session, at *session.Path) {
	if w.SendsToLeaving || !s.Away(at.Addr.Addr(), w.Now) {
		w.ChallengeWithHello(s, at)
	}
}

// helloAnswered records the version and the planet in the answer to a HELLO of this member. It reports whether they changed.
func (w *worker) helloAnswered(s *session.Session, body []byte) (news bool) {
	var ok vl1.OKHello
	if vl1.DecodeOKHello(body, &ok) != nil {
		w.Inc(BadPacket)
		return false
	}
	version := session.PackVersion(ok.Protocol, ok.Major, ok.Minor, ok.Revision)
	news = s.Version.Swap(version) != version
	p := w.View.State().Planet
	if p == nil || len(ok.Worlds) == 0 {
		return news
	}
	has, _, err := vl1.DecodeWorld(ok.Worlds)
	if err != nil || has.Type != vl1.WorldPlanet || has.ID != p.World.ID {
		return news
	}
	return s.Planet.Swap(has.Timestamp) != has.Timestamp || news
}
