package replica

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// contactEvery is how often a failed message checks whether the server answers again.
	contactEvery = 50 * time.Millisecond
	// transferFor is how long a transfer of the leadership may depend on a message. Raft refuses all entries until that has ended.
	transferFor = 5 * time.Minute
)

// awaitContact delays the failure of a message with entries until the server answers a heartbeat, or this member's term has ended.
//
// Raft doubles its pause after each such failure, up to ten seconds. A member that returns from a partition would get the entries that it
// has missed only after that pause. The pause between heartbeats stays short.
func (t *transport) awaitContact(id raft.ServerID, term uint64) {
	now, failed := t.replica.run.Load(), time.Now()
	if now == nil {
		return
	}
	t.withFollower(id, func(f *followerContact) { f.failed = failed })
	isServer := func(s raft.Server) bool { return s.ID == id }
	for tick := time.Tick(contactEvery); !t.contactWith(id).answered.After(failed); {
		leads := now.node.State() == raft.Leader && now.node.CurrentTerm() == term
		removed := !slices.ContainsFunc(now.node.GetConfiguration().Configuration().Servers, isServer)
		transfers := time.Since(time.UnixMilli(t.transferMS.Load())) < transferFor
		if !leads || removed || transfers {
			return
		}
		select {
		case <-now.ending:
			return
		case <-tick:
		}
	}
}
