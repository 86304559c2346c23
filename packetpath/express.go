package packetpath

import (
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/transport/vl1"
)

// Relayed conversations between peers that were already introduced may use the express lane: see package express. The socket path decides
// this for each packet that it relays. A decision is revoked when one of its inputs changes: the receiver's path ([worker.rerouted]), its
// member, the access rules, or the fence. Each decision reads the marks of the lane first, so a concurrent change invalidates it.

const (
	firstGrant = 64 << 10 // bytes that a conversation may relay at first; later grants are three times what it has relayed
	grantPart  = 16       // one grant is at most 1/16 of the bytes per second
	offerOneIn = 8        // packets; most conversations are short, and a route costs as much as several relays
)

// mark returns a number that changes when a decision about packets to a peer becomes invalid.
func (w *worker) mark(dest vl1.Address) uint32 {
	if w.root.lane == nil {
		return 0
	}
	return w.version + w.root.lane.Mark(dest)
}

func (w *worker) revoke(dest vl1.Address) {
	if w.root.lane != nil {
		w.root.lane.Revoke(dest)
	}
}

// rerouted revokes the lane's entries for a peer whose relay path has changed.
func (w *worker) rerouted(s *session, before *path) {
	if w.root.lane != nil && s.best.Load() != before {
		w.root.lane.Revoke(s.id.Address)
	}
}

// express puts the conversation of a packet that was just relayed into the lane, or keeps it there.
func (w *worker) express(p vl1.Packet, s *session, from origin, mark uint32) {
	r := w.root
	at := s.route(w.now)
	if at == nil || at.tcp || from.tcp || s.leaves(at, w.now) || w.isWatched(s.id.Address) {
		return
	}
	c := express.Conversation{
		Source: p.Source(), Dest: s.id.Address, Sender: from.addr, At: r.here(from), From: r.here(at.origin), To: at.addr,
		Mark: mark, Now: w.now, Lease: r.lease(),
	}
	if c.At.Addr().IsUnspecified() || c.From.Addr().IsUnspecified() {
		return
	}
	switch slot := r.lane.Find(&c); {
	case slot.Holds:
		if left, spent := slot.Budget(); left < int64(len(p)) {
			slot.Grant(w.grant(s, from, spent))
		}
		slot.Renew(&c)
	case slot.Free && w.random.Uint64()%offerOneIn == 0 && r.isAt(c.Source, from.addr.Addr()):
		r.lane.Offer(&c)
	}
}

// isAt reports whether a peer has a confirmed path from an IP address. Without this check, forged senders could fill the lane.
func (r *Root) isAt(peer vl1.Address, ip netip.Addr) bool {
	s := r.sessions.get(peer)
	if s == nil {
		return false
	}
	at := s.bestFor(ip).Load()
	return at != nil && at.addr.Addr() == ip
}

// leaves reports whether the peer is moving to another member, so that any packet may be the last one for this path.
func (s *session) leaves(at *path, now int64) bool {
	return s.away(at.addr.Addr(), now) || s.leaving[family(at.addr.Addr())].to.Load() != 0
}

// here returns the endpoint of this member on a path.
func (r *Root) here(o origin) netip.AddrPort {
	addr := r.sockets.listeners[o.port].addr
	if o.local.IsValid() {
		return netip.AddrPortFrom(o.local, addr.Port())
	}
	return addr
}

// lease returns the time, in ms, after which a conversation must pass through the sockets again. The next introduction is due then.
func (r *Root) lease() int64 {
	if interval := r.limits.IntroductionInterval.Milliseconds(); interval != 0 {
		return min(interval, express.Lease)
	}
	return express.Lease
}

// grant takes bytes for a conversation from the limits of its sender and its receiver, in advance. It returns 0 if there are too few. A
// conversation may never use its grant, so grants leave half of each burst for the socket path.
func (w *worker) grant(s *session, from origin, spent int64) int64 {
	r := w.root
	to, source := w.relayRate(s.id.Address), r.limits.RelayFrom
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
	case to != 0 && !s.relay.Take(w.now, int(n), to, int(to/2)):
		return 0
	case source != 0 && !r.sources.bucket(from.addr).Take(w.now, int(n), source, int(source/2)):
		if to != 0 {
			s.relay.giveBack(int(n), to)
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
	if w.root.lane == nil {
		return
	}
	state := w.root.view.State()
	if now := (accessState{state.AccessVersion(), state.Settings.GuestRelayRate}); now != w.accessState {
		w.accessState = now
		w.root.lane.RevokeAll()
	}
	if !w.root.fenced.Load() {
		w.root.lane.Beat(w.now)
	}
}

// checkLane revokes the lane's entries for a peer that moved to another member by itself.
func (w *worker) checkLane(s *session) {
	if w.root.lane == nil || w.root.link == nil || w.now-s.relay.fullAt.Load()/1e6 > 2*express.Lease {
		return
	}
	if _, ok := w.elsewhere(s.id.Address, s); ok {
		w.revoke(s.id.Address)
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
