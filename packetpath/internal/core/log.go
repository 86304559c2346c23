package core

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// IsRoot reports whether the planet lists an identity as a root. Other roots send HELLO to compare planets. They are not clients.
func (w *Worker) IsRoot(id vl1.Identity) bool {
	r := w.PlanetRoot(id.Address)
	return r != nil && r.Identity == id
}

// IsRootAt reports whether the planet lists an identity as a root with an endpoint.
func (w *Worker) IsRootAt(id vl1.Identity, at netip.AddrPort) bool {
	r := w.PlanetRoot(id.Address)
	return r != nil && r.Identity == id && slices.Contains(r.Endpoints, at)
}

// PlanetRoot returns the root with an address, nil if the planet has none.
func (w *Worker) PlanetRoot(a vl1.Address) *vl1.Root {
	if p := w.View.State().Planet; p != nil {
		for i := range p.World.Roots {
			if r := &p.World.Roots[i]; r.Identity.Address == a {
				return r
			}
		}
	}
	return nil
}

// TestsPaths reports whether this member tests the paths of its clients.
func (w *Worker) TestsPaths() bool {
	return !w.Fenced.Load() && w.KeepWarm != 0 && w.View.State().Settings.RescueRate != 0
}

// FromRoot reports whether an endpoint belongs to another root of the planet. Only those are trusted as relays, because anyone can replay a
// packet.
func (w *Worker) FromRoot(at session.Origin) bool {
	planet := w.View.State().Planet
	if planet == nil {
		return false
	}
	for i := range planet.World.Roots {
		r := &planet.World.Roots[i]
		if r.Identity != w.Self.Identity && slices.ContainsFunc(r.Endpoints, func(e netip.AddrPort) bool { return e.Addr() == at.Addr.Addr() }) {
			return true
		}
	}
	return false
}

// MemberOf returns the member that has a family of a peer in the log, 0: none.
func (w *Worker) MemberOf(peer vl1.Address, v6 bool) table.MemberID {
	var words table.Words
	if !w.View.PeerHot(peer, &words) {
		return 0
	}
	if member, ok := w.View.State().AttachedIn(&words, v6); ok {
		return member
	}
	return 0
}

// AttachedHere reports whether a family of the peer is attached to this member in the log.
func (w *Worker) AttachedHere(s *session.Session, v6 bool) bool {
	member := w.MemberOf(s.ID.Address, v6)
	return member != 0 && member == w.Member
}

// Elsewhere returns the member that has the peer in the log, if that is another one. If the peer answered here after the log last saw it,
// it has just arrived, and the log will show that soon.
func (w *Worker) Elsewhere(peer vl1.Address, s *session.Session) (table.MemberID, bool) {
	state := w.View.State()
	if w.NewLink == nil || len(state.Members) < 2 {
		return 0, false
	}
	var words table.Words
	if !w.View.PeerHot(peer, &words) {
		return 0, false
	}
	v4, ok4 := state.AttachedIn(&words, false)
	v6, ok6 := state.AttachedIn(&words, true)
	if s != nil {
		if at := s.Route(w.Now); at != nil {
			here := (ok4 && v4 == w.Member) || (ok6 && v6 == w.Member)
			if here || s.Answered(at, w.seenMillis(words.LastSeen()), w.Now) {
				return 0, false
			}
			// A member that is cut off cannot tell the log that the keepalives come here.
			isCutOff := (!ok4 || !w.Around.Hears(v4)) && (!ok6 || !w.Around.Hears(v6))
			if isCutOff && s.RelaysHere(w.Now) && !s.Leaves(at, w.Now) {
				return 0, false
			}
		}
	}
	switch {
	case ok4 && v4 != w.Member:
		return v4, true
	case ok6 && v6 != w.Member:
		return v6, true
	}
	return 0, false
}

// seenMillis converts the LastSeen of a record from the cluster's date to the worker's clock.
func (w *Worker) seenMillis(lastSeen uint32) int64 {
	age := w.View.Clock().Now().UnixMilli() - (table.Epoch.UnixMilli() + int64(lastSeen)*1000)
	return w.Now - age
}

// IsClient reports whether a peer is a device that may use this root.
func (w *Worker) IsClient(s *session.Session) bool {
	return !s.IsProbe() && !w.IsRoot(s.ID) && !w.IsUpstreamRoot(s.ID.Address) && !w.Refuses(s.ID.Address)
}
