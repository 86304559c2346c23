package handoff

import (
	"encoding/binary"
	"net/netip"
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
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
	to   session.Origin
	atMs int64
}

// ProbeForMember prepares one probe of a peer of another member.
func (w *Worker) ProbeForMember(asker table.MemberID, f session.PeerFamily) {
	s, isNew := w.standbys.SessionForMember(f.Peer)
	if s == nil {
		return
	}
	slot := &measuringOrNew(s).probed
	peer := slot.Load()
	if peer == nil {
		peer = &probedPeer{ownsSession: isNew}
	}
	peer.request(asker, f.V6, w.Now)
	slot.Store(peer)
	s.Marks.Set(session.MarkProbed, true)
	w.NotifyAbout(asker, core.KindProbeReady, f)
}

func (p *probedPeer) request(asker table.MemberID, v6 bool, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := &p.families[session.Index(v6)]
	if now > f.untilMs {
		*f = probedFamily{}
	}
	f.asker, f.untilMs, f.requested = asker, now+expectFor, min(f.requested+1, probesEach)
}

// ReadyAtMember sends the peer to a member that expects it.
func (w *Worker) ReadyAtMember(from table.MemberID, f session.PeerFamily) {
	s, at := w.pathOf(f)
	if at == nil {
		return
	}
	if where, ok := placement.EndpointFor(w.View.State(), from, f.V6, w.ArrivedBy(at)); ok {
		w.Rendezvous(s, at, w.Self.Address, where)
		w.Inc(stats.ProbesSent)
	}
}

// ProbePacket handles an authentic packet of a peer with [session.MarkProbed]. It reports whether the packet needs no further handling. A HELLO
// always does: it means that the peer is moving here.
func (w *Worker) ProbePacket(s *session.Session, p vl1.Packet, from session.Origin) (done bool) {
	peer := measuringOf(s).probed.Load()
	if peer == nil || p.Hops() != 0 || from.TCP || !peer.isExpected(from, w.Now) {
		return false
	}
	switch p.Verb() {
	case vl1.VerbEcho:
		isProbe := w.sendProbe(s, peer, from)
		if s.Uses(from, w.Now) {
			return false // the peer has a path here, and may be testing it
		}
		return isProbe || s.Standby.Load() == nil // the peer also sends an ECHO to open its NAT for the standby
	case vl1.VerbOK:
		inRe, id, _, err := vl1.DecodeOK(p)
		if err != nil || inRe != vl1.VerbEcho {
			return false
		}
		isSample := w.takeSample(s, peer, id, from)
		return isSample || (s.Standby.Load() == nil && s.Find(from) == nil) // late or repeated, unless the ECHO was sent on a path
	case vl1.VerbPushDirectPaths: // clients send their addresses with other answers now and then
		return s.Find(from) == nil
	}
	return false
}

func (p *probedPeer) isExpected(from session.Origin, now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return now <= p.families[session.Family(from.Addr.Addr())].untilMs
}

// sendProbe sends an ECHO if one was requested, and reports whether it did.
func (w *Worker) sendProbe(s *session.Session, peer *probedPeer, to session.Origin) bool {
	echo := w.Packet(s.ID.Address, vl1.VerbEcho)
	echo.SetHops(1)
	f := &peer.families[session.Family(to.Addr.Addr())]
	if len(echo) > w.Budget || !peer.takeRequest(f) {
		return false
	}
	w.Budget -= len(echo)
	id := w.SealWith(to, &s.Key, w.SuiteFor(s), echo) // also if the peer has just left this member: hops 1 does not bring it back

	peer.mu.Lock()
	defer peer.mu.Unlock()
	f.echoes[f.sent%len(f.echoes)] = sentEcho{id, to, w.Now}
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
func (w *Worker) takeSample(s *session.Session, peer *probedPeer, echoID uint64, from session.Origin) bool {
	ms, asker, sofar := peer.answered(echoID, from, w.Now)
	if ms == 0 {
		return false
	}
	if w.IsBehind() {
		return true
	}
	w.Inc(stats.RTTSamples)
	w.Inc(stats.ProbesDone)
	w.logRoundTrip(from.Addr.Addr(), &sofar)
	about := session.PeerFamily{Peer: s.ID.Address, V6: from.IsIPv6()}
	switch m, ok := w.View.State().Member(asker); {
	case ok && m.Feature >= placement.MeasuringLevel:
		w.Notify(asker, core.KindSample, binary.BigEndian.AppendUint16(about.AppendTo(w.Message[:0]), uint16(ms)))
	case ok && sofar.samples < probesEach: // an older member asks once, and expects the row in the log
		w.ProbeForMember(asker, about)
	}
	return true
}

// answered records the answer to an ECHO. It returns the round trip, or 0 if no probe had that ID.
func (p *probedPeer) answered(echoID uint64, from session.Origin, now int64) (ms int64, asker table.MemberID, sofar tally) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := &p.families[session.Family(from.Addr.Addr())]
	for i := range f.echoes {
		echo := &f.echoes[i]
		if echoID == 0 || echo.id != echoID || echo.to != from {
			continue
		}
		if f.addr != from.Addr.Addr() {
			f.addr, f.tally = from.Addr.Addr(), tally{}
		}
		echo.id, ms = 0, min(max(1, now-echo.atMs), longestSample)
		f.tally.add(ms)
	}
	return ms, f.asker, f.tally
}

// EndProbes forgets probes that are over. It reports whether nothing else needs the session.
func EndProbes(s *session.Session, now int64) (isUnused bool) {
	if !s.Marks.Has(session.MarkProbed) {
		return false
	}
	slot := &measuringOf(s).probed
	peer := slot.Load()
	if peer == nil || now <= peer.until() {
		return false
	}
	s.Marks.Set(session.MarkProbed, false)
	slot.Store(nil)
	return peer.ownsSession && !s.HasPaths() && s.Standby.Load() == nil
}

// CancelProbes makes the next ECHO of the peer count as its arrival.
func CancelProbes(s *session.Session) {
	if !s.Marks.Has(session.MarkProbed) {
		return
	}
	if peer := measuringOf(s).probed.Load(); peer != nil {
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
