package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/wait"
)

const (
	callHash Call[None, hashes] = "hash/1"

	checkEvery = 30 * time.Second
)

// hashes are the state hashes that a member remembers, one for every [fsm.HashInterval] entries.
type hashes struct {
	Version string            `json:"version"` // of the software: different versions may hash different fields
	Hashes  []fsm.IndexedHash `json:"hashes"`  // ascending by index
}

// Comparison is the outcome of a comparison of this member's state with the leader's.
type Comparison struct {
	Index        uint64 // the last log index for which both had a hash; 0: none
	Mine, Theirs fsm.Hash
}

// Differs reports whether the same log led to a different state here.
func (c *Comparison) Differs() bool { return c != nil && c.Mine != c.Theirs }

// compare compares at the last index that both have.
func compare(mine, theirs []fsm.IndexedHash) Comparison {
	for i, j := len(mine)-1, len(theirs)-1; i >= 0 && j >= 0; {
		switch a, b := &mine[i], &theirs[j]; {
		case a.Index > b.Index:
			i--
		case a.Index < b.Index:
			j--
		default:
			return Comparison{a.Index, a.Hash, b.Hash}
		}
	}
	return Comparison{}
}

// ConsistencyChecker compares this member's state with the leader's. A bug or bad memory can make the same entries
// lead to a different state. The check finds such a member before its answers do harm.
type ConsistencyChecker struct {
	leads  func() bool
	mine   func() []fsm.IndexedHash
	leader func(context.Context) (hashes, error)
	// yield gives the leadership away: the others must not copy a state that differs.
	yield func(context.Context)
	alarm func(Comparison)

	latest atomic.Pointer[Comparison] // the last comparison that found a common index
}

func newConsistencyChecker(s self, f *fsm.FSM) *ConsistencyChecker {
	callHash.Handle(s.calls, func(context.Context, pki.Peer, None) (hashes, error) {
		return hashes{build.Current().Version, f.Hashes()}, nil
	})
	return &ConsistencyChecker{
		leads: s.log.IsLeader, mine: f.Hashes,
		leader: func(ctx context.Context) (hashes, error) { return callHash.AskLeader(ctx, s.calls, None{}) },
		yield: func(ctx context.Context) {
			if _, err := s.log.replica.TransferLeadership(ctx, ""); err != nil {
				s.logger.Error("state mismatch; leadership transfer failed", "error", err)
			}
		},
		alarm: func(d Comparison) {
			s.logger.Error("state differs from the leader's", "index", d.Index, "hash", d.Mine.String(), "leader_hash", d.Theirs.String())
		},
	}
}

// Latest returns the last comparison, nil if there was none yet.
func (c *ConsistencyChecker) Latest() *Comparison { return c.latest.Load() }

// Problem describes a state that differs, "" if it does not.
func (c *ConsistencyChecker) Problem() string {
	d := c.latest.Load()
	if !d.Differs() {
		return ""
	}
	return fmt.Sprintf("state differs from the leader's at index %d: %.12s… here, %.12s… there; stop this member, keep a copy of its data directory for a bug report, remove it and join again", d.Index, d.Mine, d.Theirs)
}

func (c *ConsistencyChecker) run(ctx context.Context) error {
	for wait.For(ctx, checkEvery) {
		c.check(ctx)
	}
	return nil
}

func (c *ConsistencyChecker) check(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	if c.leads() {
		if c.latest.Load().Differs() {
			c.yield(ctx)
		}
		return
	}
	theirs, err := c.leader(ctx)
	if err != nil || theirs.Version != build.Current().Version {
		return // an election, or an upgrade: the next check is soon
	}
	found := compare(c.mine(), theirs.Hashes)
	if found.Index == 0 {
		return
	}
	c.latest.Store(&found)
	if found.Differs() {
		c.alarm(found)
	}
}
