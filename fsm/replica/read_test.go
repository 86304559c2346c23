package replica_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/scripts/testenv"
)

// The log ends with entries that the view does not count. A reader must not wait for them.
func TestReadIndexSkipsNoOpsAndBarriers(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.grow(2)
		written := s.do(newPeer(1)).Index
		former := s.leader()
		if _, err := former.TransferLeadership(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		leader := s.leader()
		if index, err := leader.ReadIndex(t.Context()); index != written || err != nil {
			t.Errorf("ReadIndex() of a new leader = %d, %v; want %d", index, err, written)
		}
		if _, err := former.ReadIndex(t.Context()); !errors.Is(err, replica.ErrNotLeader) {
			t.Errorf("ReadIndex() of a follower = %v, want ErrNotLeader", err)
		}
		if err := leader.Barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		last := leader.Stats().LastIndex
		if index, err := leader.ReadIndex(t.Context()); index != written || err != nil {
			t.Errorf("ReadIndex() after a barrier = %d, %v; want %d", index, err, written)
		}
		if got := leader.Stats().LastIndex; got != last {
			t.Errorf("a read has extended the log from %d to %d", last, got)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := former.WaitApplied(ctx, last); err != nil {
			t.Errorf("WaitApplied(%d), a barrier: %v", last, err)
		}
	})
}

func TestNonVotersDoNotConfirmALeader(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		s.grow(2)
		s.do(&fsm.Set{Key: "voters", Value: "3"})
		s.join(3)
		s.until("three vote", time.Minute, func() bool { return len(s.voters()) == 3 })
		standby := s.join(4)
		s.until("the standby has the log", time.Minute, func() bool { return len(standby.fsm.View().State().Voters.Servers) == 4 })
		leader, voters := s.leader(), s.voters()
		for id, m := range s.members {
			if m != leader && slices.Contains(voters, fmt.Sprint(id)) {
				s.link(leader, m, false)
			}
		}
		if _, err := leader.ReadIndex(t.Context()); !errors.Is(err, replica.ErrNotLeader) {
			t.Errorf("ReadIndex() of a leader that reaches only a non-voter = %v, want ErrNotLeader", err)
		}
	})
}

// A heartbeat that was sent before a read began proves nothing about that read. Reads that wait together share the next one.
func TestReadsShareOnlyLaterHeartbeats(t *testing.T) {
	const rtt = 100 * time.Millisecond
	inSim(t, func(t *testing.T, s *sim) {
		s.rtt = func(_, _ table.MemberID) time.Duration { return rtt }
		s.grow(2)
		leader := s.leader()
		var reads sync.WaitGroup
		for i := range 50 {
			reads.Go(func() {
				time.Sleep(time.Duration(i) * rtt / 10)
				began := time.Now()
				_, err := leader.ReadIndex(t.Context())
				if took := time.Since(began); err != nil || took < rtt || took > 2*rtt {
					t.Errorf("read %d: ReadIndex() = %v after %s, want success after one or two round trips", i, err, took)
				}
			})
		}
		reads.Wait()
	})
}

// The only voter cannot even elect itself on a full disk, but its log is complete.
func TestOnlyVoterReadsWithAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(25 * 365 * 24 * time.Hour) // a bubble begins in 2000, before the log's epoch
		dir := t.TempDir()
		n := alone(t, dir, nil)
		n.must(t, newPeer(1))
		written := n.fsm.View().State().Index
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
		var disk badDisk
		n = open(t, dir, "a", disk.put)
		disk.fail(syscall.ENOSPC)
		n.run(t)
		testenv.Eventually(t, "the disk is reported", func() bool { return n.Trouble() != nil })
		if index, err := n.ReadIndex(t.Context()); index != written || err != nil {
			t.Errorf("ReadIndex() = %d, %v; want %d", index, err, written)
		}
	})
}
