package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

const (
	callHash       Call[None, hashes] = "hash/1" // one hash for every [fsm.HashInterval] entries; only the previous release calls it
	callRecentHash Call[None, hashes] = "hash/2" // [fsm.FSM.RecentHashes]

	callHashAt Call[uint64, hashes] = "hash-at/1" // the recent hash of one index, if there is one; since quietLevel

	checkEvery   = 10 * time.Second
	recheckEvery = 2 * time.Second // until the state is known to be right
	checkWithin  = 5 * time.Second
)

// hashes are the state hashes that a member remembers.
type hashes struct {
	Version string            `json:"version"` // of the software: different versions may hash different fields
	Hashes  []fsm.IndexedHash `json:"hashes"`  // ascending by index
	Repair  *datadir.Repair   `json:"repair,omitempty"`
}

// Comparison is the outcome of a comparison of this member's state with that of the majority, or else of another member.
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

// ballot is the hashes of one member.
type ballot struct {
	name   string
	votes  bool
	hashes []fsm.IndexedHash
}

// verdict is the result of a check.
type verdict struct {
	Comparison
	outvoted bool     // more than half of the voters have Theirs
	disputes []string // there is no such majority, and these members have another state than this one
}

// judge compares this member's state with that of the others. voters is their number, with those that did not answer.
func judge(own ballot, others []ballot, voters int) (v verdict) {
	count := map[fsm.IndexedHash]int{}
	for _, b := range append([]ballot{own}, others...) {
		for _, h := range b.hashes {
			count[h] += bit(b.votes)
		}
	}
	for _, mine := range slices.Backward(own.hashes) {
		for theirs, n := range count {
			if theirs.Index == mine.Index && n > voters/2 {
				return verdict{Comparison: Comparison{mine.Index, mine.Hash, theirs.Hash}, outvoted: mine != theirs}
			}
		}
		if v = dispute(mine, others); len(v.disputes) > 0 {
			return v
		}
	}
	return v
}

// dispute returns the voters that have another hash at an index.
func dispute(mine fsm.IndexedHash, others []ballot) (v verdict) {
	for _, b := range others {
		if c := compare([]fsm.IndexedHash{mine}, b.hashes); b.votes && c.Differs() {
			v.Comparison, v.disputes = c, append(v.disputes, b.name)
		}
	}
	return v
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}

// ConsistencyChecker compares this member's state with that of the others. A bug, bad memory or a bad disk can make the same entries lead
// to a different state. More than half of the voters decide which one is right; the leader counts like any other. A member that they
// outvote stops, and repairs itself (repair.go).
type ConsistencyChecker struct {
	self
	fsm      *fsm.FSM
	withdraw func(ctx context.Context, why string) error

	latest  atomic.Pointer[verdict]                            // of the last check that found a common index
	repairs atomic.Pointer[map[table.MemberID]*datadir.Repair] // of the other members, as they last reported them

	// These belong to the goroutine of run.
	turn   int      // of the spot checks
	epochs []uint16 // of the members, when all that are up last answered
}

func newConsistencyChecker(c *Cluster) *ConsistencyChecker {
	version := build.Current().Version
	callHash.Handle(c.Calls, func(context.Context, pki.Peer, None) (hashes, error) {
		return hashes{Version: version, Hashes: c.FSM.Hashes()}, nil
	})
	callRecentHash.Handle(c.Calls, func(context.Context, pki.Peer, None) (hashes, error) {
		return hashes{Version: version, Hashes: c.FSM.RecentHashes(), Repair: c.repair.Load()}, nil
	})
	callHashAt.Handle(c.Calls, func(_ context.Context, _ pki.Peer, index uint64) (hashes, error) {
		at := slices.DeleteFunc(c.FSM.RecentHashes(), func(h fsm.IndexedHash) bool { return h.Index != index })
		return hashes{Version: version, Hashes: at}, nil
	})
	checker := &ConsistencyChecker{self: c.self, fsm: c.FSM, withdraw: c.withdraw}
	checker.repairs.Store(new(map[table.MemberID]*datadir.Repair))
	return checker
}

// Latest returns the last comparison, nil if there was none yet.
func (c *ConsistencyChecker) Latest() *Comparison {
	if v := c.latest.Load(); v != nil {
		return &v.Comparison
	}
	return nil
}

// ListProblems returns a problem if the state of this member differs from that of others.
func (c *ConsistencyChecker) ListProblems() []problem.Problem {
	v := c.latest.Load()
	switch {
	case v == nil || !v.Differs():
		return nil
	case v.outvoted:
		return problem.StateDiffers.If("", v.describe("the majority's")+"; this member restarts, and takes the state of the others")
	}
	const advice = "; no majority of the voters agrees, so all go on serving: " +
		"start the voters that are down, or let the member with the wrong state take the other one: rootctl member demote NAME"
	return problem.StateDiffers.If("", v.describe("that of "+strings.Join(v.disputes, " and "))+advice)
}

func (v *verdict) describe(theirs string) string {
	return fmt.Sprintf("state differs from %s at index %d: %.12s… here, %.12s… there", theirs, v.Index, v.Mine, v.Theirs)
}

func (c *ConsistencyChecker) repairOf(id table.MemberID) *datadir.Repair {
	return (*c.repairs.Load())[id]
}

// run checks until ctx ends, or until this member is outvoted.
func (c *ConsistencyChecker) run(ctx context.Context) error {
	for c.awaitNextCheck(ctx) {
		if len(c.view.State().Members) < 2 {
			c.latest.Store(nil)
			continue
		}
		v := c.check(ctx)
		if v.Index == 0 {
			continue // an election, an upgrade, or a member that lags behind
		}
		before := c.latest.Swap(&v)
		if v.Differs() && (before == nil || !before.Differs() || v.outvoted) {
			c.logger.Error("state differs from that of other members",
				"index", v.Index, "hash", v.Mine.String(), "their_hash", v.Theirs.String())
		}
		if v.outvoted {
			return c.withdraw(ctx, v.describe("the majority's"))
		}
	}
	return nil
}

// awaitNextCheck returns false if ctx ended. An idle log gets a new hash less often than checkEvery. Then the check follows that hash.
func (c *ConsistencyChecker) awaitNextCheck(ctx context.Context) bool {
	last := c.Latest()
	isOpen := last == nil || last.Differs()
	if isOpen && len(c.view.State().Members) > 1 {
		return wait.Tick(ctx, recheckEvery)
	}
	began, known := time.Now(), c.lastHashed()
	for hasNewHash := false; wait.Tick(ctx, wait.Rest); hasNewHash = c.lastHashed() != known { // the others get a moment to have it, too
		if waited := time.Since(began); waited >= checkEvery && hasNewHash || waited >= 2*checkEvery {
			return true
		}
	}
	return false
}

// lastHashed returns the index of this member's newest hash.
func (c *ConsistencyChecker) lastHashed() uint64 {
	if all := c.fsm.RecentHashes(); len(all) > 0 {
		return all[len(all)-1].Index
	}
	return 0
}

// spotCheck compares the newest hash with that of one voter, in turn, and reports whether they agree. It does not ask while there is a
// reason to ask all members: the last check has found a difference, a member has started, or one reports a repair.
func (c *ConsistencyChecker) spotCheck(ctx context.Context, state *fsm.State) (v verdict, agree bool) {
	last, own := c.Latest(), c.fsm.RecentHashes()
	voters := slices.DeleteFunc(Ring(state, c.id), func(id table.MemberID) bool { return !votes(state, id) })
	hasRepair := slices.ContainsFunc(slices.Collect(maps.Values(*c.repairs.Load())), func(r *datadir.Repair) bool { return r != nil })
	isCalm := last != nil && !last.Differs() && !hasRepair && slices.Equal(c.epochs, epochsOf(state))
	if !isCalm || state.Feature() < quietLevel || len(own) == 0 || len(voters) == 0 {
		return v, false
	}
	ctx, cancel := context.WithTimeout(ctx, checkWithin/2)
	defer cancel()
	c.turn++
	theirs, err := callHashAt.Ask(ctx, c.calls, voters[c.turn%len(voters)], own[len(own)-1].Index)
	v.Comparison = compare(own, theirs.Hashes)
	return v, err == nil && v.Index != 0 && !v.Differs()
}

func epochsOf(state *fsm.State) (epochs []uint16) {
	for i := range state.Members {
		epochs = append(epochs, state.Members[i].Epoch)
	}
	return epochs
}

func (c *ConsistencyChecker) check(ctx context.Context) verdict {
	state := c.view.State()
	if v, agree := c.spotCheck(ctx, state); agree {
		return v
	}
	c.epochs = epochsOf(state)
	var others []ballot
	repairs := map[table.MemberID]*datadir.Repair{}
	for _, r := range c.askAll(ctx, state) {
		if r.err != nil {
			repairs[r.member.ID] = c.repairOf(r.member.ID)
			if r.member.Status == fsm.StatusUp {
				c.epochs = nil // it may have a repair to report, so the next check asks all again
			}
			continue
		}
		repairs[r.member.ID] = r.answer.Repair
		if r.answer.Version == build.Current().Version {
			others = append(others, ballot{r.member.Name, votes(state, r.member.ID), r.answer.Hashes})
		}
	}
	c.repairs.Store(&repairs)
	own := ballot{c.name, votes(state, c.id), c.fsm.RecentHashes()}
	return judge(own, others, len(voterIDs(state)))
}

// askAll also asks members that are down by this member's state, because that may be the wrong one.
func (c *ConsistencyChecker) askAll(ctx context.Context, state *fsm.State) (all []reply[hashes]) {
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	for i := range state.Members {
		if m := &state.Members[i]; m.ID != c.id {
			all = append(all, reply[hashes]{member: m})
		}
	}
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i].answer, all[i].err = callRecentHash.Ask(ctx, c.calls, all[i].member.ID, None{}) })
	}
	wg.Wait()
	return all
}
