package netadmin

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// findings keeps the result of a check for each network, and repeats the check only for those that have changed. A request checks a
// limited number of devices. [findings.run] does the rest, and requests get the earlier results until then. Any goroutine may use it.
type findings struct {
	check func(*network.Set, *network.Entry) []problem.Problem // may read all devices of the network

	mu        sync.Mutex   // guards the following
	set       *network.Set // the changes up to this state are in stale
	stale     map[vl2.NetworkID]bool
	byNetwork map[vl2.NetworkID]finding // those with problems
	isRunning bool
	isWanted  bool          // a request has left stale networks
	checking  vl2.NetworkID // by run; 0: none, or a request has a later result
}

type finding []problem.Problem

// checkedAtOnce is how many devices and networks a request may check.
const checkedAtOnce = 5000

// list returns the problems of each network that has any, ascending by ID. Callers must not change them.
func (f *findings) list(set func() *network.Set) (all []finding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(set())
	budget := checkedAtOnce
	for id := range f.stale {
		if budget <= 0 && f.isRunning {
			break
		}
		budget--
		if n, _ := f.set.Network(id); n.Devices <= budget || !f.isRunning {
			budget -= n.Devices
			delete(f.stale, id)
			f.store(id, f.check(f.set, n))
		}
	}
	f.isWanted = len(f.stale) > 0
	for _, id := range slices.Sorted(maps.Keys(f.byNetwork)) {
		all = append(all, f.byNetwork[id])
	}
	return all
}

// advance marks the networks that have changed. The lock is held.
func (f *findings) advance(set *network.Set) {
	if set == f.set && f.byNetwork != nil {
		return
	}
	if f.byNetwork == nil {
		f.byNetwork = map[vl2.NetworkID]finding{}
	}
	if len(f.stale) == 0 { // a map that once had all networks would stay large
		f.stale = map[vl2.NetworkID]bool{}
	}
	for was, n := range set.ChangedNetworks(f.set) {
		if n == nil {
			delete(f.stale, was.ID)
			f.store(was.ID, nil)
		} else {
			f.stale[n.ID] = true
		}
	}
	if f.set != nil {
		for d := range set.ChangedDevices(f.set.Changed()) {
			f.stale[d.Network] = true
		}
	}
	f.set = set
}

// store is called with the lock held.
func (f *findings) store(id vl2.NetworkID, found finding) {
	if id == f.checking {
		f.checking = 0
	}
	if len(found) == 0 {
		delete(f.byNetwork, id)
	} else {
		f.byNetwork[id] = found
	}
}

// run checks the networks that requests have left, with at most 5 % of a processor, until ctx ends.
func (f *findings) run(ctx context.Context, set func() *network.Set) {
	f.mu.Lock()
	f.isRunning, f.isWanted = true, true // the first request need not wait for all networks
	f.mu.Unlock()
	for pause := time.Duration(0); wait.For(ctx, pause) && wait.Tick(ctx, wait.Rest); {
		began := time.Now()
		for _, id := range f.wanted(set) {
			if ctx.Err() == nil {
				f.checkUnlocked(id)
			}
		}
		pause = 20 * time.Since(began)
	}
}

// wanted returns the stale networks, if a request has left any. It also releases the old state if there are no requests.
func (f *findings) wanted(set func() *network.Set) []vl2.NetworkID {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advance(set())
	if !f.isWanted {
		return nil
	}
	f.isWanted = false
	return slices.Collect(maps.Keys(f.stale))
}

// checkUnlocked checks a network without making requests wait.
func (f *findings) checkUnlocked(id vl2.NetworkID) {
	f.mu.Lock()
	set, isStale := f.set, f.stale[id]
	delete(f.stale, id)
	f.checking = id
	f.mu.Unlock()
	if !isStale {
		return
	}
	n, _ := set.Network(id)
	found := f.check(set, n)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.checking == id {
		f.store(id, found)
	}
}
