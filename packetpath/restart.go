package packetpath

import (
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
)

// A client that restarts keeps its first port, and chooses the others anew. A partner whose direct path went to one of those goes on
// using it, and refuses another port of the same address for 19 s. If the router has restarted, too, no direct path works. So the
// partners of such a client are reset.
//
// [reset.Record.NoteHello] tells a restart by its HELLO. If that goes to another member, the one that has the partners sees the keepalives
// stop, and the log name the other (keepalive.go).

// noteHello handles a direct HELLO, before it is answered.
func (w *worker) noteHello(s *session.Session, at *session.Path) {
	inUse := s.BestFor(at.Addr.Addr()).Load() // nil: the client has just arrived
	// All sockets send the same packet. If its first copy is not on the path in use, the others count as replays, and a new port is not
	// seen.
	mayHaveNewPort := !at.Confirmed.Load() || at != inUse
	if !s.Reach.NoteHello(mayHaveNewPort, w.Now) || !s.Settled() || !w.TestsPaths() {
		return
	}
	if inUse != nil || w.root.wasLastHere(s, at) { // the latter, if this member has restarted together with the client
		w.reportToPartners(reset.PeerRestarted, s)
	}
}

// wasLastHere reports whether the last member of a client in the log is this one, in the family of a path and in any epoch.
func (r *Root) wasLastHere(s *session.Session, at *session.Path) bool {
	var words table.Words
	if !r.shared.View.PeerHot(s.ID.Address, &words) {
		return false
	}
	last, _ := words.Attached(!at.Addr.Addr().Is4())
	return last != 0 && last == r.shared.Member
}
