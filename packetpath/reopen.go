package packetpath

import "github.com/rootd/rootd/transport/vl1"

// When the NAT of a client has closed for this member, nothing from here passes it, and the client may send nothing for minutes. But it
// still hears the other root. A RENDEZVOUS through that root makes it send an ECHO here, which opens the NAT.
//
// If that works, the NAT probably forgets faster than peers.keep_warm. Such a client then gets its keep-alives more often.
const (
	reopenEvery  = 10_000    // ms between two tries
	reopenFor    = 120_000   // ms of silence after which the client counts as offline
	reopenedIn   = 3_000     // ms within which an ECHO counts as the answer
	hurryFor     = 1_800_000 // ms for which the keep-alives are more frequent; the cause may also have been a short sleep
	hurriedPause = 4_000     // ms, so one with each visit of the maintenance loop
)

// reopenNAT asks a client of this member to send something, if it has stopped answering, or has no path here although the log says so.
func (w *worker) reopenNAT(s *session) {
	if w.root.fenced.Load() || w.around.isWithdrawn || s.invited.since(w.now) < reopenEvery {
		return
	}
	at := s.workingPath(w.now)
	var invited bool
	switch {
	case at == nil:
		invited = w.now-s.heard.Load() <= reopenFor && w.inviteWithoutPath(s)
	case at.unanswered() && !at.tcp && w.now-at.heard.Load() <= reopenFor && !s.leaves(at, w.now):
		v6 := !at.addr.Addr().Is4()
		invited = w.attachedHere(s, v6) && w.invite(s.id.Address, &s.key, v6, w.root.arrivedBy(at))
	}
	if invited {
		s.noteInvited(w.now)
	}
}

// inviteWithoutPath invites a client in a family that is attached here, as after the end of its TCP connection.
func (w *worker) inviteWithoutPath(s *session) bool {
	for _, v6 := range [2]bool{false, true} {
		if w.attachedHere(s, v6) && w.invite(s.id.Address, &s.key, v6, 0) {
			w.endStandby(s) // a standby would learn no path from the ECHO
			return true
		}
	}
	return false
}

// invite asks a peer through another root to send an ECHO to this member, and reports whether it could.
func (w *worker) invite(peer vl1.Address, key *vl1.Key, v6 bool, port uint16) bool {
	own, ok := endpointFor(w.root.view.State(), w.root.member, v6, port)
	if !ok || !w.around.hasOtherRoot() {
		return false
	}
	p := vl1.AppendRendezvous(w.packet(peer, vl1.VerbRendezvous), vl1.Rendezvous{Peer: w.root.self.Address, Endpoint: own})
	w.sealWith(w.around.via, key, vl1.SuiteSalsa, p)
	w.inc(Reopenings)
	return true
}

func (s *session) noteInvited(now int64) {
	s.invited.set(now)
	s.marks.set(markHurried, false)
}

// isHurried reports whether the NAT of a client needs more frequent keep-alives.
func (s *session) isHurried(now int64) bool {
	return s.marks.has(markHurried) && s.invited.since(now) < hurryFor
}

// noteReopened handles an ECHO of a client.
func (w *worker) noteReopened(s *session) {
	if s.invited.since(w.now) <= reopenedIn {
		s.marks.set(markHurried, true)
	}
}
