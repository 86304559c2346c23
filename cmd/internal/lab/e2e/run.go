// Package e2e tests rootd from the outside, as real processes. The tests in package e2e_test follow an operator through one topic each;
// process_test.go has their helpers. The code of this package checks that a cluster gives true answers.
//
// For that, clients change and read a few objects through both APIs, while members are cut off, killed, paused and replaced. Afterwards
// porcupine searches the history of each object for an order of its operations that explains every answer.
//
//	run.go      one run, from the first member to the result
//	cluster.go  the members
//	network.go  proxies between the members, which hold back or drop traffic
//	dialer.go   which process opened a connection
//	faults.go   the faults
//	objects.go  what clients change and read; objects_*.go have the requests for each
//	client.go   how they do it: timeouts, keys, retries
//	request.go  one HTTP request
//	history.go  what they saw
//	model.go    the rules for one object
//	verdict.go  the search, and the explanation of a failure
//
// A run needs Linux, but no privileges. All traffic stays on loopback.
package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// Options describe a run.
type Options struct {
	// Seed determines the faults, their order and length, and the choices of each client. Timing differs from run to run.
	Seed   uint64
	Bin    string        // directory with rootd and rootctl
	Dir    string        // empty directory for the members' data and logs
	Faults []string      // names from [Faults], in any order; each happens once
	Outage time.Duration // if not 0, the cluster also loses its quorum for this long
}

// Result is what a run found, and how much work it did.
type Result struct {
	Findings []Finding
	Work     Work
	Faults   []Event
}

const (
	// patience limits each wait for the cluster. It is long, because a slow machine is not a failure.
	patience = 5 * time.Minute

	changesAfterFault = 12 // acknowledged changes that show that the cluster has recovered
	leastPerObject    = 8  // acknowledged changes, and current reads, that each object needs before a run may end
)

// Run starts a cluster, runs clients and faults, and checks the history. An error means that the run could not finish, for example
// because a member crashed or the cluster did not recover. The result then covers the history so far, or is nil.
func Run(ctx context.Context, o Options) (*Result, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	c := newCluster(o.Bin, o.Dir, abort)
	defer c.close()
	if err := c.found(ctx); err != nil {
		return nil, err
	}
	objects, err := createObjects(ctx, c.endpoint(0))
	if err != nil {
		return nil, err
	}
	if err := c.grow(ctx); err != nil {
		return nil, err
	}
	w := &workload{seed: o.Seed, cluster: c, objects: objects, history: newHistory(), stop: make(chan struct{})}
	var clients sync.WaitGroup
	for id := range clientCount {
		clients.Go(func() { w.newClient(id).run(ctx) })
	}
	if err := disturb(ctx, &o, w); err != nil {
		abort(err)
	}
	close(w.stop)
	overdue := time.AfterFunc(patience, func() { abort(fmt.Errorf("a repeated change got no definite answer within %v", patience)) })
	clients.Wait()
	overdue.Stop()

	err = context.Cause(ctx)
	if err == nil {
		err = w.readEverywhere(ctx)
	}
	c.close()
	return judge(w.history, objects), err
}

// disturb runs the faults one after the other, and then waits until the clients have done enough.
func disturb(ctx context.Context, o *Options, w *workload) error {
	plan, err := planFaults(rand.New(rand.NewPCG(o.Seed, 0)), o.Faults, o.Outage)
	if err != nil {
		return err
	}
	for _, f := range plan {
		if err := w.waitChanges(ctx, changesAfterFault); err != nil {
			return err
		}
		victim, role, err := f.chooseVictim(ctx, w.cluster)
		if err != nil {
			return err
		}
		start := w.history.now()
		what := fmt.Sprintf("%s: %s (%s)", f.name, victim.name, role)
		err = f.inject(ctx, w.cluster, victim, f.length)
		w.history.addFault(Event{What: what, Start: start, End: w.history.now()})
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	if err := w.waitChanges(ctx, changesAfterFault); err != nil {
		return err
	}
	return eventually(ctx, "use every object", func(context.Context) error { return w.history.covers(w.objects, leastPerObject) })
}

// eventually calls try until it succeeds.
func eventually(ctx context.Context, what string, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, patience/5)
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if !wait.For(ctx, 100*time.Millisecond) {
			return fmt.Errorf("%s: %w; last attempt: %w", what, context.Cause(ctx), err)
		}
	}
}
