package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/wait"
)

// A firewall can close the leader's cluster port while its own connections still work. Raft notices nothing, because only the leader
// calls. But the others can then neither report nor write, and the leader would declare them down. So a leader that misses reports asks
// these members to call it back, and hands over if those that cannot are a quorum.

const (
	callBack Call[None, bool] = "call-back/1" // the answer is whether the member has reached its leader

	callBackWithin = 3 * time.Second
	// giveWayAfter is the number of checks in a row that must fail. Loss can delay a single call for seconds.
	giveWayAfter = 2
)

// reachability finds out whether the voters reach this member while it leads.
type reachability struct {
	self

	mu       sync.Mutex
	reported map[table.MemberID]time.Time // when the last report of a member arrived
}

func (r *reachability) handleCalls() {
	callBack.Handle(r.calls, func(ctx context.Context, from pki.Peer, _ None) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, callBackWithin)
		defer cancel()
		_, err := callStats.Ask(ctx, r.calls, table.MemberID(from.ID), None{})
		return err == nil, nil
	})
}

func (r *reachability) noteReport(from table.MemberID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reported[from] = time.Now()
}

func (r *reachability) run(ctx context.Context) error {
	failures := 0
	for wait.Tick(ctx, reportEvery) {
		cutOff := r.cutOffQuorum(ctx)
		if cutOff == nil {
			failures = 0
			continue
		}
		failures++
		if failures < giveWayAfter {
			continue
		}
		failures = 0
		r.logger.Warn("the other voters cannot connect to this leader, so it hands over", "hint", "open its cluster port, TCP and UDP")
		if _, err := r.log.replica.TransferLeadership(ctx, "", cutOff...); err != nil {
			r.logger.Warn("leadership not handed over", "error", err)
		}
	}
	return nil
}

// cutOffQuorum returns the voters that this leader reaches but that do not reach it, if they are a quorum.
func (r *reachability) cutOffQuorum(ctx context.Context) (cutOff []string) {
	if !r.log.IsLeader() {
		return nil
	}
	silent, quorum := r.silentVoters()
	if len(silent) < quorum {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*callBackWithin)
	defer cancel()
	cutOff = make([]string, len(silent))
	var asking sync.WaitGroup
	for i, id := range silent {
		asking.Go(func() {
			if reached, err := callBack.Ask(ctx, r.calls, id, None{}); err == nil && !reached {
				cutOff[i] = pki.MemberID(id).String()
			}
		})
	}
	asking.Wait()
	cutOff = slices.DeleteFunc(cutOff, func(server string) bool { return server == "" })
	if len(cutOff) < quorum {
		return nil
	}
	return cutOff
}

// silentVoters returns the other voters whose reports are overdue, and the size of a quorum.
func (r *reachability) silentVoters() (silent []table.MemberID, quorum int) {
	state, voters := r.view.State(), 0
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range state.Members {
		id := state.Members[i].ID
		if !votes(state, id) {
			continue
		}
		voters++
		if id != r.id && time.Since(r.reported[id]) > 5*reportEvery/2 { // every second report may be left out
			silent = append(silent, id)
		}
	}
	return silent, voters/2 + 1
}
