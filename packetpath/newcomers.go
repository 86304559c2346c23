package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

const collisionEvery = 60_000 // ms between two collision errors for one address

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
		w.enqueue(r.known, p, from)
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
	w.enqueue(r.unknown, p, from)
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
