package packetpath

import (
	"encoding/binary"
	"net/netip"
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/pace"
	"github.com/rootd/rootd/transport/vl1"
)

// A member probes the peer of another one on request; measure.go shows the packets. It does not answer the ECHO of the peer, and sends its
// own with hops 1. So the peer learns no path, and stays where it is. Each ECHO follows one of the peer and is not larger, so a forged
// source address gets no more bytes than were sent in its name.
const expectFor = 5_000 // ms after a request in which packets of the peer belong to the probe

// probedPeer is the state of a peer that this member probes.
type probedPeer struct {
	ownsSession bool // the session exists only for the probes

	mu       sync.Mutex // guards families
	families [2]probedFamily
}

type probedFamily struct {
	asker     table.MemberID
	untilMs   int64
	requested int // probes for which no ECHO was sent yet
	sent      int
	echoes    [probesEach]sentEcho // the last ones: a round trip can be longer than probeGap
	addr      netip.Addr           // of the samples
	tally     tally
}

type sentEcho struct {
	id   uint64 // 0: answered
	to   origin
	atMs int64
}

// probeForMember prepares one probe of a peer of another member.
func (w *worker) probeForMember(asker table.MemberID, f peerFamily) {
	s, isNew := w.sessionForMember(f.peer)
	if s == nil {
		return
	}
	slot := &s.measuringOrNew().probed
	peer := slot.Load()
	if peer == nil {
		peer = &probedPeer{ownsSession: isNew}
	}
	peer.request(asker, f.v6, w.now)
	slot.Store(peer)
	s.marks.set(markProbed, true)
	w.notifyAbout(asker, kindProbeReady, f)
}

func (p *probedPeer) request(asker table.MemberID, v6 bool, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := &p.families[index(v6)]
	if now > f.untilMs {
		*f = probedFamily{}
	}
	f.asker, f.untilMs, f.requested = asker, now+expectFor, min(f.requested+1, probesEach)
}

// sessionForMember returns the session of a peer of another member, and creates it if this member has the room and the time. It returns
// nil if not, or if the peer is unknown. The other member asks again.
func (w *worker) sessionForMember(peer vl1.Address) (s *session, isNew bool) {
	r := w.root
	if s = r.sessionOrParked(peer); s != nil {
		return s, false
	}
	id, ok := w.identity(peer)
	if !ok || !r.sessions.hasRoomForOthers() || !r.pacer.Take(pace.Sessions, 1, w.now) {
		return nil, false
	}
	key, err := r.self.Agree(&id.Key)
	if err != nil {
		return nil, false
	}
	created := w.newSession(id, key)
	created.heard.Store(w.now)
	s = r.sessions.insertForOther(created, 2*r.sessions.max)
	return s, s == created
}

// readyAtMember sends the peer to a member that expects it.
func (w *worker) readyAtMember(from table.MemberID, f peerFamily) {
	s, at := w.pathOf(f)
	if at == nil {
		return
	}
	if where, ok := endpointFor(w.root.view.State(), from, f.v6, w.root.arrivedBy(at)); ok {
		w.rendezvous(s, at, w.root.self.Address, where)
		w.inc(ProbesSent)
	}
}

// probePacket handles an authentic packet of a peer with markProbed. It reports whether the packet needs no further handling. A HELLO
// always does: it means that the peer is moving here.
func (w *worker) probePacket(s *session, p vl1.Packet, from origin) (done bool) {
	peer := s.measuring.Load().probed.Load()
	if peer == nil || p.Hops() != 0 || from.tcp || !peer.isExpected(from, w.now) {
		return false
	}
	switch p.Verb() {
	case vl1.VerbEcho:
		isProbe := w.sendProbe(s, peer, from)
		if s.uses(from, w.now) {
			return false // the peer has a path here, and may be testing it
		}
		return isProbe || s.standby.Load() == nil // the peer also sends an ECHO to open its NAT for the standby
	case vl1.VerbOK:
		inRe, id, _, err := vl1.DecodeOK(p)
		if err != nil || inRe != vl1.VerbEcho {
			return false
		}
		isSample := w.takeSample(s, peer, id, from)
		return isSample || s.standby.Load() == nil && s.find(from) == nil // late or repeated, unless the ECHO was sent on a path
	case vl1.VerbPushDirectPaths: // clients send their addresses with other answers now and then
		return s.find(from) == nil
	}
	return false
}

func (p *probedPeer) isExpected(from origin, now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return now <= p.families[family(from.addr.Addr())].untilMs
}

// sendProbe sends an ECHO if one was requested, and reports whether it did.
func (w *worker) sendProbe(s *session, peer *probedPeer, to origin) bool {
	echo := w.packet(s.id.Address, vl1.VerbEcho)
	echo.SetHops(1)
	f := &peer.families[family(to.addr.Addr())]
	if len(echo) > w.budget || !peer.takeRequest(f) {
		return false
	}
	w.budget -= len(echo)
	id := w.sealWith(to, &s.key, w.suiteFor(s), echo) // also if the peer has just left this member: hops 1 does not bring it back

	peer.mu.Lock()
	defer peer.mu.Unlock()
	f.echoes[f.sent%len(f.echoes)] = sentEcho{id, to, w.now}
	f.sent++
	return true
}

func (p *probedPeer) takeRequest(f *probedFamily) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.requested == 0 {
		return false
	}
	f.requested--
	return true
}

// takeSample handles the answer to an ECHO, and reports whether that was a probe.
func (w *worker) takeSample(s *session, peer *probedPeer, echoID uint64, from origin) bool {
	ms, asker, sofar := peer.answered(echoID, from, w.now)
	if ms == 0 {
		return false
	}
	if w.isBehind() {
		return true
	}
	w.inc(RTTSamples)
	w.inc(ProbesDone)
	w.logRoundTrip(from.addr.Addr(), &sofar)
	about := peerFamily{s.id.Address, !from.addr.Addr().Is4()}
	switch m, ok := w.root.view.State().Member(asker); {
	case ok && m.Feature >= MeasuringLevel:
		w.notify(asker, kindSample, binary.BigEndian.AppendUint16(about.appendTo(w.message[:0]), uint16(ms)))
	case ok && sofar.samples < probesEach: // an older member asks once, and expects the row in the log
		w.probeForMember(asker, about)
	}
	return true
}

// answered records the answer to an ECHO. It returns the round trip, or 0 if no probe had that ID.
func (p *probedPeer) answered(echoID uint64, from origin, now int64) (ms int64, asker table.MemberID, sofar tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := &p.families[family(from.addr.Addr())]
	for i := range f.echoes {
		echo := &f.echoes[i]
		if echoID == 0 || echo.id != echoID || echo.to != from {
			continue
		}
		if f.addr != from.addr.Addr() {
			f.addr, f.tally = from.addr.Addr(), tally{}
		}
		echo.id, ms = 0, min(max(1, now-echo.atMs), longestSample)
		f.tally.add(ms)
	}
	return ms, f.asker, f.tally
}

// endProbes forgets probes that are over. It reports whether nothing else needs the session.
func (s *session) endProbes(now int64) (isUnused bool) {
	if !s.marks.has(markProbed) {
		return false
	}
	slot := &s.measuring.Load().probed
	peer := slot.Load()
	if peer == nil || now <= peer.until() {
		return false
	}
	s.marks.set(markProbed, false)
	slot.Store(nil)
	return peer.ownsSession && !s.hasPaths() && s.standby.Load() == nil
}

// cancelProbes makes the next ECHO of the peer count as its arrival.
func (s *session) cancelProbes() {
	if !s.marks.has(markProbed) {
		return
	}
	if peer := s.measuring.Load().probed.Load(); peer != nil {
		peer.mu.Lock()
		defer peer.mu.Unlock()
		peer.families = [2]probedFamily{}
	}
}

func (p *probedPeer) until() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.families[0].untilMs, p.families[1].untilMs)
}
