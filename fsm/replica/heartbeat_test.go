package replica_test

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// A leader is replaced before its lease ends, as after a pause. It gets a heartbeat of its successor, and then an entry to append
// (hashicorp/raft#695).
func TestDeposedLeaderKeepsNoEntryOfItsOwn(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSwitchboard(t, func(id string, o *replica.Options) {
			if id == "a" { // the long lease stands for the pause
				o.Heartbeat, o.Election, o.LeaderLease = time.Minute, time.Minute, time.Minute
			}
		})
		old := s.nodes["a"]
		s.set(isolate("a"))
		successor := s.successor(t)
		successor.must(t, newPeer(2))
		s.set(func(from, to string, message any) error {
			if to == "a" && isHeartbeat(message) {
				return nil
			}
			return isolate("a")(from, to, message)
		})
		testenv.Eventually(t, "the heartbeat", func() bool { id, _ := old.Leader(); return id == successor.id })
		if _, err := old.Apply(t.Context(), encode(newPeer(3))); err == nil {
			t.Error("the old leader committed an entry")
		}
		s.set(openLines)
		successor.must(t, newPeer(4))
		testenv.Eventually(t, "the old leader has the last entry", func() bool { return old.knows(4) })
		if old.knows(3) || old.fsm.Hash() != successor.fsm.Hash() {
			t.Error("the members have different states")
		}
	})
}

// The term of a heartbeat is stored slowly, and a candidate of a later term asks meanwhile (hashicorp/raft#742).
func TestOneVoteInATerm(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		slowWrite := newTrap()
		defer slowWrite.release()
		p := newPuppet(t, t.TempDir(), watchedStore{beforeSet: slowWrite.pass}.put)
		slowWrite.set()
		heartbeat := inBackground(func() bool { return p.acceptsHeartbeat("b", 5) })
		firstVote := inBackground(func() bool { return p.grantsVote("b", 6, 1) })
		slowWrite.release()
		<-heartbeat
		if !<-firstVote {
			t.Fatal("the first candidate of term 6 got no vote")
		}
		if p.grantsVote("c", 5, 1) {
			t.Error("a vote in term 5 after one in term 6")
		}
		if p.grantsVote("c", 6, 1) {
			t.Error("a second vote in term 6")
		}
	})
}

// A heartbeat passes the check for the fast path, and then the main loop wants to raise the term.
func TestTermWaitsForAHeartbeatOnTheFastPath(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := newPuppet(t, t.TempDir(), nil)
		defer p.decoding.release()
		p.acceptsHeartbeat("b", 5)
		p.decoding.set()
		heartbeat := inBackground(func() bool { return p.acceptsHeartbeat("b", 5) })
		vote := inBackground(func() bool { return p.grantsVote("c", 6, 1) })
		if term := p.Stats().Term; term != 5 {
			t.Errorf("term %d while a heartbeat of term 5 is handled", term)
		}
		p.decoding.release()
		if !<-heartbeat || !<-vote {
			t.Error("the heartbeat or the vote was refused")
		}
	})
}

// Raft's main loop waits for the disk. The heartbeats of the leader are answered at once, and count as contact.
func TestHeartbeatsPassAHangingDisk(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		disk := new(badDisk)
		p := newPuppet(t, t.TempDir(), disk.put)
		p.acceptsHeartbeat("b", 5)
		thaw := disk.freeze()
		defer thaw()
		entry := inBackground(func() bool { return p.acceptsEntry("b", 5) })
		for range 50 {
			time.Sleep(200 * time.Millisecond)
			began := time.Now()
			if !p.acceptsHeartbeat("b", 5) || p.acceptsHeartbeat("c", 4) || time.Since(began) > 0 || p.Stats().LastContact > 0 {
				t.Fatalf("heartbeats took %v: %+v", time.Since(began), p.Stats())
			}
		}
		thaw()
		if !<-entry || p.Stats().State != "follower" {
			t.Errorf("after the write: %+v", p.Stats())
		}
	})
}
