package packetpath

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/handoff"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// probeProtocol is the first protocol version whose clients always name their planet in a HELLO. A HELLO of this version or later without a
// planet comes from a probe of another member or a monitor. This root answers it, and does not record its sender.
const probeProtocol = 9

const (
	helloPathEvery = 1_000 // ms between two answers to one endpoint
	observeEvery   = 600_000
)

// hello handles a HELLO in suite 0, the only packet that an unknown peer can send.
func (w *worker) hello(p vl1.Packet, from session.Origin) {
	protocol, id, err := vl1.PeekHello(p)
	if err != nil || id.Address != p.Source() {
		w.Inc(Junk)
		return
	}
	if protocol < vl1.MinProtocol {
		w.Inc(HelloOld)
		return
	}
	s := w.Sessions.Get(id.Address)
	prepared := s == nil
	if prepared {
		s = w.repairs.Prepared.Get(id.Address)
	}
	if s == nil || s.ID.Key != id.Key {
		w.offload(p, from)
		return
	}
	w.open(s, prepared, p, from)
}

// open verifies and decrypts a packet with the key of a session. prepared is true if the session is one of a stranded device.
func (w *worker) open(s *session.Session, prepared bool, p vl1.Packet, from session.Origin) {
	if vl1.Dearmor(p, &s.Key) != nil {
		w.Inc(BadMAC)
		return
	}
	if prepared {
		if s = w.activate(s, from); s == nil {
			return
		}
	}
	w.authentic(s, p, from)
}

// authenticHello answers a HELLO with a valid MAC, and records what it contains.
func (w *worker) authenticHello(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	w.Inc(HelloReceived)
	var h vl1.Hello
	if err := vl1.DecodeHello(p, &s.Key, &h); err != nil || h.Identity != s.ID {
		w.Inc(BadPacket)
		return
	}
	if at != nil {
		w.repairs.NoteHello(s, at)
	}
	refusal, refused := w.refusesHello(s, at)
	if refused && (at == nil || !w.handoffs.HasManager() || w.handoffs.Arrives(s, w.View.State(), at) == handoff.NotSent) {
		w.Inc(refusal)
		w.handoffs.Await(s) // another member may have sent the peer here, and this view does not show it yet
		return
	}
	version := session.PackVersion(h.Protocol, h.Major, h.Minor, h.Revision)
	changed := s.Version.Swap(version) != version
	state := w.View.State()
	if h.HasPlanet && state.Planet != nil && h.PlanetID == state.Planet.World.ID {
		changed = s.Planet.Swap(h.PlanetTimestamp) != h.PlanetTimestamp || changed
	}
	if at != nil && h.SentTo.IsValid() {
		at.SentTo.Store(uint32(h.SentTo.Port()))
	}
	probe := !h.HasPlanet && h.Protocol >= probeProtocol
	s.Marks.Set(session.MarkIsProbe, probe)
	s.Request.Store(p.ID())

	ok := w.okHello(h.Protocol, h.Clock, from.Addr)
	if !probe {
		ok.Clock = w.clockForLatency(h.Clock)
	}
	var report vl1.RootReport
	if probe && at != nil && at.Confirmed.Load() {
		report = w.report(state)
		ok.Report = &report
	}
	if at != nil && s.Worlds.Since(w.Now) >= w.Limits.PlanetInterval.Milliseconds() {
		if at.Confirmed.Load() {
			ok.Worlds = w.worldsFor(s, &h, state)
		} else if worlds := w.worldsFor(s, &h, state); worlds != nil {
			at.Hello.Store(&session.PendingHello{ID: p.ID(), At: w.Now, Worlds: worlds})
		}
	}
	if w.Answer(from, s, vl1.AppendOKHello(w.Packet(s.ID.Address, vl1.VerbOK), p.ID(), &ok)) {
		w.Inc(HelloAnswered)
	}
	if at != nil && !probe {
		w.steerByLatency(s, at, p.ID(), ok)
	}
	if ok.Worlds != nil && w.planetUnconfirmed(s) {
		w.askPlanet(s, at)
	}
	w.handoffs.SteerLater(s, at, changed || s.Observed.Since(w.Now) > observeEvery)
}

// clockForLatency returns the timestamp for the answer to a HELLO. The client subtracts it from its clock, and chooses its root by the
// result for the next quarter of an hour. So the wait for the validation of its identity must not count.
func (w *worker) clockForLatency(sent uint64) uint64 {
	if w.queued {
		sent += uint64(max(0, w.Clock()-w.arrivedMs-session.ClockRounding))
	}
	if w.Around.IsWithdrawn {
		sent -= withdrawnDelay
	}
	return sent
}

// refusesHello applies the limits per endpoint and per client, and returns the counter of the one that applies. A client sends from
// several sockets at once, and each needs its answer. Each socket sends a copy for every path of the client, and these need none.
func (w *worker) refusesHello(s *session.Session, at *session.Path) (why Counter, refused bool) {
	l := &w.Limits
	if at != nil {
		last := at.Answered.Load()
		if w.Now-last < helloPathEvery || !at.Answered.CompareAndSwap(last, w.Now) {
			return HelloRepeated, true
		}
	}
	allowed := s.Hellos.Take(w.Now, 1, l.HelloRate, l.HelloBurst) || w.LimitedPeer(LimitHellos, s.ID.Address)
	return HelloLimited, !allowed
}

func (w *worker) okHello(protocol uint8, clock uint64, seen netip.AddrPort) vl1.OKHello {
	if protocol < 5 {
		seen = netip.AddrPortFrom(seen.Addr(), 0) // the oldest clients would use the port as their own
	}
	v := w.Version
	return vl1.OKHello{
		Clock: clock, Protocol: ProtocolVersion,
		Major: v.Major, Minor: v.Minor, Revision: v.Revision,
		SeenAt: seen,
	}
}

// report describes this member to a probe.
func (w *worker) report(state *fsm.State) vl1.RootReport {
	r := vl1.RootReport{Clock: uint64(time.Now().UnixMilli())} // w.now does not follow corrections of the clock
	if m, ok := state.Member(w.Member); ok {
		r.Member = m.Name
	}
	if p := state.Planet; p != nil {
		r.PlanetID, r.PlanetTimestamp = p.World.ID, p.World.Timestamp
	}
	return r
}
