package core

import (
	"net/netip"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// NewSession returns a session with what the log knows about its peer.
func (w *Worker) NewSession(id vl1.Identity, key vl1.Key) *session.Session {
	s := &session.Session{ID: id, Key: key}
	var rec table.Record
	if w.View.State().PeerKeyless(id.Address, &rec) {
		s.TakeVersion(&rec)
	}
	return s
}

// RemoveSession ends a session that is no standby.
func (w *Worker) RemoveSession(s *session.Session) {
	w.Sessions.Remove(s)
	w.Ended(s)
	w.Revoke(s.ID.Address)
}

// Observe reports to the proposer where the peer is. The proposer drops what is in the log already.
func (w *Worker) Observe(s *session.Session, at *session.Path) {
	if s.IsProbe() || s.Marks.Has(session.MarkAssumed) || w.IsRoot(s.ID) {
		return
	}
	s.Observed.Set(w.Now)
	s.ReadyStandby.Store(0)
	s.CheckRecordSoon(w.Now)
	s.ConsiderSoon(w.Now) // a new address or planet can change the decision
	protocol, major, minor, revision := session.UnpackVersion(s.Version.Load())
	o := fsm.Observation{
		Identity: s.ID, Protocol: protocol, Major: major, Minor: minor, Revision: revision,
		Planet: s.Planet.Load(), Validated: true,
	}
	if at != nil && at.Confirmed.Load() {
		o.Endpoint = at.Addr
	}
	w.observations = append(w.observations, o)
}

// FindMain makes the path from an endpoint the main path of its family. The endpoint is the one that another member used last. Most NATs
// show the same endpoint to all members.
func (w *Worker) FindMain(s *session.Session, ep netip.AddrPort) {
	if main := s.LatestFrom(ep); main != nil && s.SetMain(main) {
		w.Revoke(s.ID.Address)
	}
}

// SwitchTo makes relays, introductions and redirects use a path.
func (w *Worker) SwitchTo(s *session.Session, at *session.Path) { w.Rerouted(s, s.Use(at)) }

// Rerouted revokes the lane's entries for a peer whose relay path has changed.
func (w *Worker) Rerouted(s *session.Session, before *session.Path) {
	if w.Lane != nil && s.Best.Load() != before {
		w.Lane.Revoke(s.ID.Address)
	}
}

// Revoke removes the express lane's entries for a receiver.
func (w *Worker) Revoke(dest vl1.Address) {
	if w.Lane != nil {
		w.Lane.Revoke(dest)
	}
}

// IsAt reports whether a peer has a confirmed path from an IP address. Without this check, forged senders could fill the lane.
func (r *Shared) IsAt(peer vl1.Address, ip netip.Addr) bool {
	s := r.Sessions.Get(peer)
	if s == nil {
		return false
	}
	at := s.BestFor(ip).Load()
	return at != nil && at.Addr.Addr() == ip
}
