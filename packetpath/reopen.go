package packetpath

import (
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/placement"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// When the NAT of a client has closed for this member, nothing from here passes it, and the client may send nothing for minutes. But it
// still hears the other root. A RENDEZVOUS through that root makes it send an ECHO here, which opens the NAT.
//
// If that works, the NAT probably forgets faster than peers.keep_warm. Such a client then gets its keep-alives more often.
const (
	reopenEvery = 10_000 // ms between two tries
)

// reopenNAT asks a client of this member to send something, if it has stopped answering, or has no path here although the log says so.
func (w *worker) reopenNAT(s *session.Session) {
	if w.Fenced.Load() || w.Around.IsWithdrawn || s.Invited.Since(w.Now) < reopenEvery {
		return
	}
	at := s.WorkingPath(w.Now)
	var invited bool
	switch {
	case at == nil:
		invited = w.Now-s.Heard.Load() <= core.ReopenFor && w.inviteWithoutPath(s)
	case at.Unanswered() && !at.TCP && w.Now-at.Heard.Load() <= core.ReopenFor && !s.Leaves(at, w.Now):
		v6 := !at.Addr.Addr().Is4()
		invited = w.AttachedHere(s, v6) && w.invite(s.ID.Address, &s.Key, v6, w.ArrivedBy(at))
	}
	if invited {
		s.NoteInvited(w.Now)
	}
}

// inviteWithoutPath invites a client in a family that is attached here, as after the end of its TCP connection.
func (w *worker) inviteWithoutPath(s *session.Session) bool {
	for _, v6 := range [2]bool{false, true} {
		if w.AttachedHere(s, v6) && w.invite(s.ID.Address, &s.Key, v6, 0) {
			w.standbys.Resign(s) // a standby would learn no path from the ECHO
			return true
		}
	}
	return false
}

// invite asks a peer through another root to send an ECHO to this member, and reports whether it could.
func (w *worker) invite(peer vl1.Address, key *vl1.Key, v6 bool, port uint16) bool {
	own, ok := placement.EndpointFor(w.View.State(), w.Member, v6, port)
	if !ok || !w.Around.HasOtherRoot() {
		return false
	}
	p := vl1.AppendRendezvous(w.Packet(peer, vl1.VerbRendezvous), vl1.Rendezvous{Peer: w.Self.Address, Endpoint: own})
	w.SealWith(w.Around.Via, key, vl1.SuiteSalsa, p)
	w.Inc(Reopenings)
	return true
}
