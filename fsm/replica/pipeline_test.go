package replica_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// slowDisk is a store whose appends take time.
type slowDisk struct {
	replica.Store
	delay atomic.Int64 // ns
}

func (d *slowDisk) StoreLogs(entries []*raft.Log) error {
	time.Sleep(time.Duration(d.delay.Load()))
	return d.Store.StoreLogs(entries)
}

// withSlowDisks runs f in virtual time with three voters.
func withSlowDisks(t *testing.T, f func(t *testing.T, leader *node, nodes map[string]*node, disks map[string]*slowDisk)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(27 * 365 * 24 * time.Hour) // a bubble begins in 2000, before the log's epoch
		disks := map[string]*slowDisk{}
		nodes, _ := three(t, func(id string, o *replica.Options) {
			disk := new(slowDisk)
			disks[id] = disk
			o.WrapStore(func(s replica.Store) replica.Store { disk.Store = s; return disk })
		})
		testenv.Eventually(t, "committed", func() bool {
			_, err := leaderOf(t, nodes).Apply(t.Context(), encode(bootstrap()))
			return err == nil || errors.Is(err, fsm.ErrBootstrapped)
		})
		synctest.Wait()
		f(t, leaderOf(t, nodes), nodes, disks)
	})
}

func TestCommitWaitsForTheSlowestDiskOfAQuorumOnce(t *testing.T) {
	const ms = time.Millisecond
	withSlowDisks(t, func(t *testing.T, leader *node, nodes map[string]*node, disks map[string]*slowDisk) {
		for i, c := range []struct{ leader, followers time.Duration }{{5 * ms, 5 * ms}, {50 * ms, ms}, {ms, 50 * ms}} {
			for _, disk := range disks {
				disk.delay.Store(int64(c.followers))
			}
			disks[leader.id].delay.Store(int64(c.leader))
			began := time.Now()
			resp, err := leader.Apply(t.Context(), encode(newPeer(i)))
			want := max(c.leader, c.followers)
			if took := time.Since(began); err != nil || took != want {
				t.Errorf("Apply with disks of %+v: %v after %s, want nil after %s", c, err, took, want)
			}
			for id, n := range nodes {
				if err := n.WaitApplied(t.Context(), resp.Index); err != nil || time.Since(began) != want {
					t.Errorf("WaitApplied at %s with disks of %+v: %v after %s, want nil after %s", id, c, err, time.Since(began), want)
				}
			}
			synctest.Wait()
		}
	})
}

// The leader sends only the beginning of a long append early. Raft sends the rest.
func TestLongAppendIsSentInParts(t *testing.T) {
	withSlowDisks(t, func(t *testing.T, leader *node, nodes map[string]*node, disks map[string]*slowDisk) {
		disks[leader.id].delay.Store(int64(time.Millisecond))
		changes := make(fsm.Changes, fsm.MaxChanges)
		for i := range changes {
			changes[i] = fsm.Change{Address: address(i), HasKey: true}
		}
		var writers sync.WaitGroup
		for range replica.MaxMessage/len(encode(changes)) + 5 {
			writers.Go(func() {
				if _, err := leader.Apply(t.Context(), encode(changes)); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		for id, n := range nodes {
			testenv.Eventually(t, "member "+id+" has the leader's state", func() bool { return n.fsm.Hash() == leader.fsm.Hash() })
		}
	})
}

// A pipeline may outlive its leader's term by a moment. It must not confirm its entries with the commit index of the next term.
func TestCommitIndexOfAnotherTermIsNotSent(t *testing.T) {
	n := alone(t, t.TempDir(), nil)
	s := n.Stats()
	if now, earlier := n.CommitIndexIn(s.Term), n.CommitIndexIn(s.Term-1); now != s.CommitIndex || earlier != 0 {
		t.Errorf("commit index %d for this term and %d for the one before, want %d and 0", now, earlier, s.CommitIndex)
	}
}
