package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// Relayed conversations between peers that were already introduced may use the express lane: see package express. The socket path decides
// this for each packet that it relays. A decision is revoked when one of its inputs changes: the receiver's path ([core.Worker.Rerouted]), its
// member, the access rules, or the fence. Each decision reads the marks of the lane first, so a concurrent change invalidates it.

const (
	firstGrant = 64 << 10 // bytes that a conversation may relay at first; later grants are three times what it has relayed
	grantPart  = 16       // one grant is at most 1/16 of the bytes per second
	offerOneIn = 8        // packets; most conversations are short, and a route costs as much as several relays
)

// mark returns a number that changes when a decision about packets to a peer becomes invalid.
func (w *worker) mark(dest vl1.Address) uint32 {
	if w.Lane == nil {
		return 0
	}
	return w.version + w.Lane.Mark(dest)
}

// express puts the conversation of a packet that was just relayed into the lane, or keeps it there.
func (w *worker) express(p vl1.Packet, s *session.Session, from session.Origin, mark uint32) {
	r := w.root
	at := s.Route(w.Now)
	if at == nil || at.TCP || from.TCP || s.Leaves(at, w.Now) || w.isWatched(s.ID.Address) {
		return
	}
	c := express.Conversation{
		Source: p.Source(), Dest: s.ID.Address, Sender: from.Addr, At: r.here(from), From: r.here(at.Origin), To: at.Addr,
		Mark: mark, Now: w.Now, Lease: r.lease(),
	}
	if c.At.Addr().IsUnspecified() || c.From.Addr().IsUnspecified() {
		return
	}
	switch slot := w.Lane.Find(&c); {
	case slot.Holds:
		if left, spent := slot.Budget(); left < int64(len(p)) {
			slot.Grant(w.grant(s, from, spent))
		}
		slot.Renew(&c)
	case slot.Free && w.Random.Uint64()%offerOneIn == 0 && w.IsAt(c.Source, from.Addr.Addr()):
		w.Lane.Offer(&c)
	}
}

// here returns the endpoint of this member on a path.
func (r *Root) here(o session.Origin) netip.AddrPort {
	addr := r.shared.Listeners[o.Port].Addr
	if o.Local.IsValid() {
		return netip.AddrPortFrom(o.Local, addr.Port())
	}
	return addr
}

// lease returns the time, in ms, after which a conversation must pass through the sockets again. The next introduction is due then.
func (r *Root) lease() int64 {
	if interval := r.shared.Limits.IntroductionInterval.Milliseconds(); interval != 0 {
		return min(interval, express.Lease)
	}
	return express.Lease
}

// grant takes bytes for a conversation from the limits of its sender and its receiver, in advance. It returns 0 if there are too few. A
// conversation may never use its grant, so grants leave half of each burst for the socket path.
func (w *worker) grant(s *session.Session, from session.Origin, spent int64) int64 {
	r := w.root
	to, source := w.relayRate(s.ID.Address), w.Limits.RelayFrom
	if to == 0 && source == 0 {
		return express.MaxGrant
	}
	n := min(max(3*spent, firstGrant), express.MaxGrant)
	for _, rate := range [2]float64{to, source} {
		if rate != 0 {
			n = min(n, int64(rate)/grantPart)
		}
	}
	switch {
	case n < firstGrant/4: // the sockets count such a low rate packet by packet
		return 0
	case to != 0 && !s.Relay.Take(w.Now, int(n), to, int(to/2)):
		return 0
	case source != 0 && !r.sources.Bucket(from.Addr).Take(w.Now, int(n), source, int(source/2)):
		if to != 0 {
			s.Relay.GiveBack(int(n), to)
		}
		return 0
	}
	return n
}

// accessState is the state of the access rules at the last check of the maintenance loop.
type accessState struct {
	version fsm.AccessVersion
	guests  int
}

// keepLane keeps the lane working, and empties it when the log closes the root to a device.
func (w *worker) keepLane() {
	if w.Lane == nil {
		return
	}
	state := w.View.State()
	if now := (accessState{state.AccessVersion(), state.Settings.GuestRelayRate}); now != w.accessState {
		w.accessState = now
		w.Lane.RevokeAll()
	}
	if !w.Fenced.Load() {
		w.Lane.Beat(w.Now)
	}
}

// checkLane revokes the lane's entries for a peer that moved to another member by itself.
func (w *worker) checkLane(s *session.Session) {
	if w.Lane == nil || w.NewLink == nil || s.Relay.IdleFor(w.Now) > 2*express.Lease {
		return
	}
	if _, ok := w.Elsewhere(s.ID.Address, s); ok {
		w.Revoke(s.ID.Address)
	}
}

// addLane adds the packets of the lane to the counters.
func (s *Stats) addLane(l *express.Table) {
	packets, bytes := l.Relayed()
	s.Counters[RelayExpress] = packets
	for _, c := range []Counter{Received, Sent, Relayed} {
		s.Counters[c] += packets
	}
	for _, c := range []Counter{ReceivedBytes, SentBytes, RelayedBytes} {
		s.Counters[c] += bytes
	}
}
