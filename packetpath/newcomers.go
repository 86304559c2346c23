package packetpath

import (
	"context"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// job is a packet that waits for its turn. It has a buffer of its own.
type job struct {
	packet vl1.Packet
	from   session.Origin
	atMs   int64 // when it arrived
}

// queues hold the packets that are too expensive for a reader: a key agreement takes 35 µs, the memory-hard hash of an identity 15 ms.
// Known peers have their own queue and their own worker, so unknown peers cannot delay them. Both queues drop what does not fit.
type queues struct {
	known   chan job // the view has the identity: key agreement only
	unknown chan job // the identity must be validated

	overflowedMs atomic.Int64 // when unknown was last full
}

// niceness is how far a thread stands behind the readers, as in nice(1).
type niceness int

// When processors are short, peers with a session come first, then known peers without one, then unknown ones. Each step leaves a third
// of the time. No thread is behind all others, because the garbage collector waits for each when it stops the world.
const (
	niceForKnown     niceness = 5
	niceForStrangers niceness = 10
)

const (
	knownQueue     = 65_536 // packets: all clients of a failed member may arrive at once, and some retry only after minutes
	collisionEvery = 60_000 // ms between two collision errors for one address
	floodedWait    = 1_000  // ms that an unknown identity waits at most while the queue overflows
)

// offload queues a packet from a peer without a session. A queue worker drops the packet instead, because it already failed to admit the
// peer.
func (w *worker) offload(p vl1.Packet, from session.Origin) {
	if w.queued {
		w.Inc(UnknownPeer)
		return
	}
	r := w.root
	var words table.Words
	known := w.Sessions.Get(p.Source()) != nil || w.View.PeerHot(p.Source(), &words) || w.PlanetRoot(p.Source()) != nil
	if known && !w.contested(p) {
		if !r.rekeys.Take(from.Addr.Addr(), w.Now, 1) { // anybody can send packets with the address of a known peer
			w.Inc(KnownLimited)
			w.LimitedAt(LimitRekeys, from)
			return
		}
		w.queue(r.queues.known, p, from, KnownQueued, KnownDropped)
		return
	}
	if p.Suite() != vl1.SuitePoly1305 { // only a HELLO contains the identity of its sender
		w.Inc(UnknownPeer)
		return
	}
	if !r.newPeers.Take(from.Addr.Addr(), w.Now, 1) {
		w.Inc(NewcomersLimited)
		w.LimitedAt(LimitNewIdentities, from)
		return
	}
	w.queue(r.queues.unknown, p, from, NewcomersQueued, NewcomersDropped)
}

// contested reports whether p is a HELLO whose identity differs from the known one of its address.
func (w *worker) contested(p vl1.Packet) bool {
	if p.Suite() != vl1.SuitePoly1305 || p.Extended() {
		return false
	}
	_, id, err := vl1.PeekHello(p)
	if err != nil {
		return false
	}
	have, ok := w.identity(id.Address)
	return ok && have != id
}

func (w *worker) queue(q chan<- job, p vl1.Packet, from session.Origin, queued, dropped Counter) {
	if len(q) < cap(q) { // before the copy, so that a flood stays cheap
		select {
		case q <- job{append(vl1.Packet(nil), p...), from, w.Now}:
			w.Inc(queued)
			return
		default:
		}
	}
	w.Inc(dropped)
	if q == w.root.queues.known {
		w.LimitedAt(LimitRekeyQueue, from)
	} else {
		w.root.queues.noteOverflow(w.Now)
		w.LimitedAt(LimitValidationQueue, from)
	}
}

func (q *queues) noteOverflow(now int64) {
	if q.overflowedMs.Load() != now { // in a flood, readers would fight for the cache line
		q.overflowedMs.Store(now)
	}
}

// isStale reports whether an unknown identity has waited too long. In a flood the queue is always full, and every answer would take as
// long as all validations before it. A burst that fits into the queue loses nothing.
func (q *queues) isStale(j *job, now int64) bool {
	return now-j.atMs > floodedWait && now-q.overflowedMs.Load() <= floodedWait
}

// serveQueue handles the packets of a queue until ctx ends.
func (w *worker) serveQueue(ctx context.Context, q <-chan job) {
	w.queued = true
	for {
		select {
		case <-ctx.Done():
			return
		case j := <-q:
			w.begin()
			w.Budget, w.arrivedMs = len(j.packet), j.atMs
			if q == w.root.queues.unknown && w.root.queues.isStale(&j, w.Now) {
				w.Inc(NewcomersDropped)
			} else {
				w.newPeer(j.packet, j.from)
			}
			w.end()
		}
	}
}

// newPeer handles a packet from a peer that had no session when the packet arrived.
func (w *worker) newPeer(p vl1.Packet, from session.Origin) {
	if p.Dest() != w.Self.Address {
		w.toHosted(p, from)
		return
	}
	if p.Suite() == vl1.SuitePoly1305 && p.Extended() {
		var err error
		if p, err = vl1.DearmorExtended(p, w.Self); err != nil || p.Verb() != vl1.VerbHello {
			w.Inc(BadMAC)
			return
		}
	}
	var id vl1.Identity
	if p.Suite() == vl1.SuitePoly1305 {
		protocol, said, err := vl1.PeekHello(p)
		switch {
		case err != nil || said.Address != p.Source():
			w.Inc(Junk)
			return
		case protocol < vl1.MinProtocol:
			w.Inc(HelloOld)
			return
		}
		id = said
	} else if have, ok := w.identity(p.Source()); ok {
		id = have
	} else {
		w.Inc(UnknownPeer)
		return
	}

	s := w.standbys.SessionOrParked(id.Address)
	if s == nil || s.ID != id {
		s = w.admit(id, p, from)
	} else if vl1.Dearmor(p, &s.Key) != nil {
		w.Inc(BadMAC)
		return
	}
	if s != nil {
		w.authentic(s, p, from)
	}
}

// admit checks a packet with a new key, and the identity if the cluster does not know it, and adds the session. It starts with the cheapest
// check: key agreement, MAC, then the memory-hard hash. It returns nil if a check fails; otherwise p is decrypted.
func (w *worker) admit(id vl1.Identity, p vl1.Packet, from session.Origin) *session.Session {
	key, err := w.Self.Agree(&id.Key)
	if err != nil {
		w.Inc(NewcomersInvalid)
		return nil
	}
	helloID := p.ID()
	if vl1.Dearmor(p, &key) != nil {
		w.Inc(BadMAC)
		return nil
	}
	have, known := w.identity(id.Address)
	if !known || have != id {
		if !w.validate(&id) {
			return nil
		}
		if s := w.Sessions.Get(id.Address); s != nil && s.ID != id && s.Marks.Has(session.MarkAssumed) {
			w.Sessions.Remove(s) // the file of the root that was taken over is damaged
		}
		if have, known = w.identity(id.Address); known && have != id {
			w.refuseCollision(id, &key, helloID, from)
			return nil
		}
	}
	s := w.addSession(w.NewSession(id, key), from, p.Suite() == vl1.SuitePoly1305)
	if s == nil || s.ID != id {
		w.Inc(SessionsFull)
		return nil
	}
	if !known {
		w.Inc(NewcomersAccepted)
	}
	return s
}

// validate checks an identity with the memory-hard hash.
func (w *worker) validate(id *vl1.Identity) bool {
	if w.root.hashing != nil {
		w.root.hashing()
	}
	if w.hasher.Validate(id) != nil {
		w.Inc(NewcomersInvalid)
		return false
	}
	w.begin() // the hash took some time
	return true
}

// refuseCollision sends the error that makes a client discard its identity, because another peer has its address. Call it only if both
// identities are valid, and the client has proved that it owns its identity.
func (w *worker) refuseCollision(id vl1.Identity, key *vl1.Key, helloID uint64, from session.Origin) {
	if !w.Pairs.Due(id.Address, w.Self.Address, w.Now, collisionEvery) {
		return
	}
	p := w.Packet(id.Address, vl1.VerbError)
	p = vl1.AppendError(p, &vl1.ErrorMessage{InRe: vl1.VerbHello, InReID: helloID, Code: vl1.ErrorIdentityCollision})
	if len(p) <= w.Budget {
		w.Inc(Collisions)
		w.SealWith(from, key, vl1.SuiteSalsa, p)
	}
}

// activate turns a prepared session into a regular one, after a packet with a valid MAC. It returns nil if that fails.
func (w *worker) activate(s *session.Session, from session.Origin) *session.Session {
	if !w.repairs.Prepared.Remove(s) {
		return w.Sessions.Get(s.ID.Address) // another worker was faster
	}
	s.KeepOnly(from)
	if s = w.addSession(s, from, false); s == nil {
		w.Inc(SessionsFull)
	}
	return s
}
