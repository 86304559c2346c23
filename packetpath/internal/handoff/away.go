package handoff

import (
	"encoding/binary"
	"math"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// This file handles the packets and messages of peers that are moving, or have just moved.

// unknownAge is the age of the last HELLO in a [core.KindMain], if the sender has seen none.
const unknownAge = math.MaxUint32

// SentTo reports whether this member sent a peer to the member that claims it, and records the arrival.
func (w *Worker) SentTo(member table.MemberID, f session.PeerFamily) bool {
	s := w.Sessions.Get(f.Peer)
	if s == nil {
		return false
	}
	l := &s.Leaving[session.Index(f.V6)]
	if member == 0 || l.To.Load() != uint32(member) {
		return false
	}
	l.Arrived.Store(true)
	if o := l.Origin.Load(); o != nil {
		var space [32]byte
		b := vl1.AppendEndpoint(s.ID.Address.Append(space[:0]), o.Addr)
		w.Notify(member, core.KindMain, binary.BigEndian.AppendUint32(b, uint32(min(w.Now-s.Recovery.HelloMs(), unknownAge))))
	}
	w.SendPartners(member, s)
	w.Repairer.Remind(s)
	return true
}

// MainPath handles a message with the endpoint at which the previous member reached a peer, and the age of its last regular HELLO.
func (w *Worker) MainPath(b []byte) {
	if len(b) < vl1.AddressLen {
		return
	}
	s := w.Sessions.Get(vl1.AddressFrom(b))
	ep, size, err := vl1.DecodeEndpoint(b[vl1.AddressLen:])
	if s == nil || err != nil || !ep.IsValid() {
		return
	}
	w.FindMain(s, ep)
	if age := b[vl1.AddressLen+size:]; len(age) >= 4 && binary.BigEndian.Uint32(age) != unknownAge {
		s.Recovery.SetHelloMs(w.Now - int64(binary.BigEndian.Uint32(age)))
	}
}

// hasMoved reports whether a client that uses only one member has arrived at the target of its handoff, and has had the time to leave this
// member.
func hasMoved(s *session.Session, l *session.Leaving, now int64) bool {
	return s.Settled() && l.Arrived.Load() && s.Recovery.SinceCalled(now) >= timing.CallTakes
}

// ComesBack reports whether a packet shows that a peer which is away needs this member again, and ends the silence if so. A client that has
// moved sends a HELLO here when it has no path to the root, as after a restart. Without an answer it would wait five seconds.
func (w *Worker) ComesBack(s *session.Session, at *session.Path, verb vl1.Verb) bool {
	l := &s.Leaving[session.Family(at.Addr.Addr())]
	if verb != vl1.VerbHello || !hasMoved(s, l, w.Now) {
		return false
	}
	l.Until.Store(0)
	return true
}

const mutedClaims = 5_000 // ms between two claims of a peer that is away

// Muted handles a direct packet from a peer that is away. It answers nothing. An older client that keeps sending
// HELLO may have lost its new member, so this member claims it back.
func (w *Worker) Muted(s *session.Session, at *session.Path, p vl1.Packet) {
	w.Inc(stats.HandoffMuted)
	switch p.Verb() {
	case vl1.VerbWhois, vl1.VerbMulticastLike, vl1.VerbMulticastGather, vl1.VerbNetworkConfigRequest, vl1.VerbFrame, vl1.VerbExtFrame:
		w.redirectAgain(s, at)
	case vl1.VerbHello:
		l := &s.Leaving[session.Family(at.Addr.Addr())]
		if l.Arrived.Load() && s.Claimed.Since(w.Now) > mutedClaims {
			s.Claimed.Set(w.Now)
			w.NotifyAbout(table.MemberID(l.To.Load()), core.KindClaim, s.FamilyOf(at))
		}
	}
}

// redirectAgain handles a request of a client that has reached its new member, but still prefers this one. The redirect went to a socket
// whose path had a lower priority. One on the path of the request replaces that path. It is sent once, because clients count redirects.
func (w *Worker) redirectAgain(s *session.Session, at *session.Path) {
	l := &s.Leaving[session.Family(at.Addr.Addr())]
	first := l.Origin.Load()
	isOverdue := hasMoved(s, l, w.Now) && !s.Marks.Has(session.MarkSentTwice)
	if !isOverdue || first == nil || first.Addr.Addr() != at.Addr.Addr() { // only that address has answered
		return
	}
	if to, ok := placement.EndpointFor(w.View.State(), table.MemberID(l.To.Load()), at.IsIPv6(), w.ArrivedBy(at)); ok {
		s.Marks.Set(session.MarkSentTwice, true)
		w.SendRedirect(at.Origin, s, core.RedirectTo(to))
	}
}
