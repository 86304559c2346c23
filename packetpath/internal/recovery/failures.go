package recovery

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/timing"
)

// Failures numbers what has failed around a member, or has come back. The zero value is ready. Any goroutine may use it.
//
// A failure counts until every client has dropped its paths to it. So a device that comes later, or turns to it later, is reset, too.
type Failures struct {
	adding sync.Mutex
	recent atomic.Pointer[[]failure] // the oldest first
	latest atomic.Uint32
}

type failure struct {
	number uint32
	reason Reason
	member table.MemberID // for [FormerUsers]
	ms     int64
}

func (f *failure) counts(now int64) bool {
	if f.reason.Rule().Scope == AllDevices { // what is back misleads no device that comes later
		return now-f.ms < 2*timing.Tick
	}
	return now-f.ms < timing.PathExpiry
}

// Add adds a failure. Endpoints that close together are one.
func (fs *Failures) Add(why Reason, member table.MemberID, now int64) {
	fs.adding.Lock()
	defer fs.adding.Unlock()
	var recent []failure
	for _, f := range fs.all() {
		if why == EndpointClosed && f.reason == why && now-f.ms < timing.Jitter {
			return
		}
		if f.counts(now) {
			recent = append(recent, f)
		}
	}
	recent = append(recent, failure{fs.Latest() + 1, why, member, now})
	fs.recent.Store(&recent)
	fs.latest.Add(1)
}

func (fs *Failures) all() []failure {
	if all := fs.recent.Load(); all != nil {
		return *all
	}
	return nil
}

// Latest returns the number of the latest failure.
func (fs *Failures) Latest() uint32 { return fs.latest.Load() }

// Concerning returns the reasons of the failures that a device may relay through, and has not been reset for.
func (fs *Failures) Concerning(r *Record, isOldClient, isWithdrawn bool, now int64) (due Set) {
	since := r.SinceKeepalive(now)
	for _, f := range slices.Backward(fs.all()) {
		if f.number <= r.failure.Load() {
			break
		}
		// A device that has left a withdrawn member since then was meant to.
		mayRelayElsewhere := !r.RelaysHere(now) && !(isWithdrawn && now-since > f.ms-timing.KeepaliveOverdue)
		hasTurnedAway := r.has(flagRegular) && since < timing.Alive
		concerns := [ScopeCount]bool{
			FormerUsers: r.HasFormer(f.member) || (mayRelayElsewhere && (hasTurnedAway || r.hadJustCome(f.ms))),
			OldClients:  isOldClient,
			Unattached:  mayRelayElsewhere,
			AllDevices:  !isWithdrawn || !r.RelaysHere(now),
		}
		if f.counts(now) && concerns[f.reason.Rule().Scope] && !IsSwitchedOff(f.reason) {
			due |= f.reason.Set()
		}
	}
	return due
}

// SweepsSince counts the failures after a number that concern a large part of all devices.
func (fs *Failures) SweepsSince(number uint32) (n int) {
	for _, f := range fs.all() {
		if f.number > number && f.reason.Rule().Scope >= Unattached {
			n++
		}
	}
	return n
}
