// Package arrivals follows devices that a page has let in, until they reach their network. A page only reads the last result. So the
// checks go on after the page is closed, and more requests cause no more test packets.
//
// Each member follows the devices whose pages it has served, and keeps that only in memory.
package arrivals

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// patience is how long a failure may be that of a device which is still connecting. A phone accepts one new identity in 10 s.
	patience  = 40 * time.Second
	followFor = time.Hour
	keptFor   = time.Minute // after a success, for the page

	pause        = 2 * time.Second
	watchedPause = 10 * time.Second // after a failure is settled, while its page is open
	idlePause    = 2 * time.Minute

	mostFollowed = 256 // further pages wait until there is room, or until a settled one can be dropped
	mostChecks   = 8   // at a time; operators need the same room for their checks
)

// Device is a device in a network.
type Device struct {
	Network vl2.NetworkID
	Address vl1.Address
}

// Result is the last check of a device. Its stage is "" before the first one.
type Result struct {
	controller.Arrival
	Device
	// IsSettled is false while the device may only need more time.
	IsSettled bool
}

// IsIn reports whether nothing is left to wait for.
func (r *Result) IsIn() bool {
	switch r.Stage {
	case controller.ArrivalReached, controller.ArrivalAlone, controller.ArrivalAnswers, controller.ArrivalUntested:
		return true
	default:
		return false
	}
}

// Options configure a [Follower].
type Options struct {
	Check     func(context.Context, vl2.NetworkID, vl1.Address, controller.Arrival) controller.Arrival
	HasAccess func(Device) bool
	// Report is called once for each stage in which a device has settled with a finding.
	Report func(context.Context, *Result)
	Logger *slog.Logger
}

// Follower follows devices. Any goroutine may use it.
type Follower struct {
	o      Options
	added  chan *followed
	checks chan struct{} // a semaphore

	mu  sync.Mutex // guards all, and the fields of its values
	all map[Device]*followed
}

type followed struct {
	last  Result
	asked time.Time // by a page
}

// New returns a follower.
func New(o Options) *Follower {
	return &Follower{o: o, added: make(chan *followed, mostFollowed), checks: make(chan struct{}, mostChecks), all: map[Device]*followed{}}
}

// Follow returns the last result for a device, and begins to follow it if needed. It does not wait.
func (f *Follower) Follow(d Device) Result {
	f.mu.Lock()
	defer f.mu.Unlock()
	entry := f.all[d]
	if entry == nil {
		entry = &followed{last: Result{Device: d}}
		if len(f.all) < mostFollowed || f.dropOne() {
			select {
			case f.added <- entry:
				f.all[d] = entry
			default: // the page asks again
			}
		}
	}
	entry.asked = time.Now()
	return entry.last
}

// dropOne makes room by forgetting a settled device whose page is closed. The caller holds f.mu.
func (f *Follower) dropOne() bool {
	for d, entry := range f.all {
		if entry.last.IsSettled && time.Since(entry.asked) > keptFor {
			delete(f.all, d)
			return true
		}
	}
	return false
}

// Failures returns the devices that have settled without reaching anything.
func (f *Follower) Failures() (all []Result) {
	f.mu.Lock()
	for _, entry := range f.all {
		if entry.last.IsSettled && !entry.last.IsIn() {
			all = append(all, entry.last)
		}
	}
	f.mu.Unlock()
	slices.SortFunc(all, func(a, b Result) int {
		return cmp.Or(cmp.Compare(a.Network, b.Network), cmp.Compare(a.Address, b.Address))
	})
	return all
}

// Run makes the checks until ctx ends.
func (f *Follower) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case entry := <-f.added:
			running.Go(func() { f.follow(ctx, entry) })
		case <-ctx.Done():
			return
		}
	}
}

func (f *Follower) follow(ctx context.Context, entry *followed) {
	r, began := entry.last, time.Now() // only this goroutine writes it
	defer f.forget(entry)
	defer func() { // like the handler of a page, a check must not crash the root
		if p := recover(); p != nil {
			f.o.Logger.Error("the check of a new device has failed", "error", fmt.Sprintf("%v\n%s", p, debug.Stack()))
		}
	}()
	var reported []controller.ArrivalStage
	for time.Since(began) < followFor && f.o.HasAccess(r.Device) && f.check(ctx, &r) {
		r.IsSettled = r.IsIn() || needsOperator(r.Stage) || time.Since(began) > patience
		if r.IsSettled && r.Finding != "" && !slices.Contains(reported, r.Stage) {
			reported = append(reported, r.Stage)
			f.o.Report(ctx, &r)
		}
		f.mu.Lock()
		entry.last = r
		f.mu.Unlock()
		if r.IsIn() {
			wait.For(ctx, keptFor)
			return
		}
		if !f.awaitTurn(ctx, entry) {
			return
		}
	}
}

// needsOperator reports whether more time does not help.
func needsOperator(stage controller.ArrivalStage) bool {
	return stage == controller.ArrivalForbidden || stage == controller.ArrivalNoAddress
}

// check returns false if ctx has ended. The result would then be that of a silent device.
func (f *Follower) check(ctx context.Context, r *Result) bool {
	select {
	case f.checks <- struct{}{}:
		defer func() { <-f.checks }()
		r.Arrival = f.o.Check(ctx, r.Network, r.Address, r.Arrival)
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// awaitTurn returns when the next check is due, or false if the device is no longer followed.
func (f *Follower) awaitTurn(ctx context.Context, entry *followed) bool {
	for checked := time.Now(); wait.For(ctx, pause); {
		f.mu.Lock()
		last, isWatched, isListed := entry.last, entry.asked.After(checked), f.all[entry.last.Device] == entry
		f.mu.Unlock()
		switch waited := time.Since(checked); {
		case !isListed, !f.o.HasAccess(last.Device):
			return false
		case !last.IsSettled, waited >= idlePause, isWatched && waited >= watchedPause:
			return true
		}
	}
	return false
}

func (f *Follower) forget(entry *followed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if d := entry.last.Device; f.all[d] == entry {
		delete(f.all, d)
	}
}
