package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/wait"
)

// timekeeper keeps the cluster's date at that of most members. The cluster's time runs by itself: see [fsm.Clock]. The leader reads the
// clocks of all members, and corrects the date only if a majority is ahead, or a majority is behind.
type timekeeper struct {
	*self // the name is known only after the log is open

	// reading is a lock for a round of calls, so that two rounds cannot correct the same error. It is a channel because virtual time
	// stands still while a goroutine waits for a mutex.
	reading chan struct{}

	mu        sync.Mutex // guards the following
	lastRound time.Time  // as leader; zero: none yet
	lastLead  int64      // of the machine's clock over [wait.Millis], at the last check
	wrong     clockErrors
	drift     time.Duration // by which the steady time here was ahead of the leader's, at its last call
}

// clockErrors has by how much the wrong clocks of members are ahead of the cluster's date.
type clockErrors map[table.MemberID]time.Duration

// clockQuestion is the leader's call. The answer is the time of the member's machine, in ms since 1970.
type clockQuestion struct {
	Steady int64       `json:"steady"` // ms; 0: the leader's clock is not confirmed
	Wrong  clockErrors `json:"wrong,omitempty"`
}

const (
	callClock Call[clockQuestion, int64] = "clock/1"

	clockCheckEvery = time.Second     // of this machine's clock
	clockRoundEvery = 5 * time.Second // of the clocks of all members
	clockWithin     = time.Second     // for an answer; a later one would be too inexact

	clockTolerance = 2 * time.Second        // the date is corrected if it differs more from a majority
	clockWrong     = 30 * time.Second       // status names a member whose clock differs more
	maxDrift       = 500 * time.Millisecond // of a follower's steady time
)

// now returns the cluster's date.
func (s *self) now() time.Time { return s.view.Clock().Now() }

// memberTime returns the time at which the certificates of other members must not have expired. Either clock may be far ahead, and the
// members can correct that only while they talk to each other.
//
// A member without the CA's key trusts its machine at a start. Otherwise such members could revive a cluster whose certificates have ended.
func (a *Authority) memberTime() time.Time {
	clock := a.view.Clock()
	if a.signer() == nil && !clock.Confirmed() {
		return clock.Machine()
	}
	return slices.MinFunc([]time.Time{clock.Machine(), clock.ProvenDate()}, time.Time.Compare)
}

func (k *timekeeper) handleCalls() {
	callClock.Handle(k.calls, func(_ context.Context, _ pki.Peer, q clockQuestion) (int64, error) {
		k.followLeader(q)
		return k.view.Clock().Machine().UnixMilli(), nil
	})
}

// followLeader slows this member's clock down if it runs faster than the leader's. Entries can only move it forward.
func (k *timekeeper) followLeader(q clockQuestion) {
	clock := k.view.Clock()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.wrong = q.Wrong; q.Steady == 0 {
		return
	}
	drift := time.Duration(clock.Proven()-q.Steady) * time.Millisecond
	if twice := min(drift, k.drift); twice > maxDrift { // a single call may have been delayed
		clock.Adjust(-twice)
		drift = 0
	}
	k.drift = drift
}

// run watches the clocks until ctx ends.
func (k *timekeeper) run(ctx context.Context, incarnation *Incarnation) error {
	for wait.Tick(ctx, clockCheckEvery) {
		if k.log.IsLeader() {
			k.check(ctx, clockRoundEvery)
		} else if incarnation.Epoch() != 0 {
			k.view.Clock().Confirm() // it has followed the entry of its own start
			k.mu.Lock()
			k.lastLead = k.machineLead() // so that no round delays its first entry as leader
			k.mu.Unlock()
		}
	}
	return nil
}

// entryTime returns the time for an entry at the leader.
func (k *timekeeper) entryTime(ctx context.Context) int64 {
	k.catchUp(ctx)
	return k.view.Clock().Proven()
}

// catchUp compares the clocks now if this member leads, and has just started or its machine's clock has just been set. Otherwise the next
// entry would get the date from before.
func (k *timekeeper) catchUp(ctx context.Context) {
	const never = 1<<63 - 1
	if k.log.IsLeader() {
		k.check(ctx, never)
	}
}

// check makes a round if the last one is older than maxAge, or if the machine's clock was set since. It corrects the date if necessary.
func (k *timekeeper) check(ctx context.Context, maxAge time.Duration) {
	if !k.due(maxAge) {
		return
	}
	correction := k.round(ctx, maxAge)
	if correction == nil {
		return
	}
	by := time.Duration(correction.Offset-k.view.State().Offsets.Date) * time.Millisecond
	if _, err := k.log.replica.ProposeOnce(ctx, correction); err == nil {
		k.logger.Warn("the cluster's time follows a correction of the members' clocks", "duration", by)
	} else if ctx.Err() == nil {
		k.logger.Warn("the cluster's time is not corrected", "error", err)
	}
}

func (k *timekeeper) machineLead() int64 { return k.view.Clock().Machine().UnixMilli() - wait.Millis() }

func (k *timekeeper) due(maxAge time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	jumped := (time.Duration(k.machineLead()-k.lastLead) * time.Millisecond).Abs() > clockTolerance
	started := k.lastRound.IsZero() && !k.view.Clock().Confirmed()
	return started || jumped || time.Since(k.lastRound) > maxAge
}

// round compares the clocks, and returns the entry that corrects the date, or nil.
func (k *timekeeper) round(ctx context.Context, maxAge time.Duration) *fsm.SetClock {
	k.reading <- struct{}{} // a round takes clockWithin at most
	defer func() { <-k.reading }()
	if !k.due(maxAge) {
		return nil
	}
	clock, state, lead := k.view.Clock(), k.view.State(), k.machineLead()
	began, dateThen := time.Now(), time.UnixMilli(clock.Proven()+state.Offsets.Date)
	date := func() time.Time { return dateThen.Add(time.Since(began)) } // entries may move the clock meanwhile
	poll := k.readClocks(ctx, state, date)
	by, decided := poll.verdict()
	var correction *fsm.SetClock
	// The time for which all members were off has really passed. So has the time since 1970.
	passed := !clock.Confirmed() || !wasSet(dateThen)
	switch canCorrect := state.Feature() >= fsm.ClockLevel; {
	case by > 0 && (passed || !canCorrect):
		clock.Adjust(max(0, date().Add(by).Sub(clock.ProvenDate())))
	case by != 0 && canCorrect:
		correction = &fsm.SetClock{Offset: state.Offsets.Date + by.Milliseconds()}
	default:
		by = 0
	}
	if decided {
		clock.Confirm()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastRound, k.lastLead, k.wrong = time.Now(), lead, poll.wrong(by)
	return correction
}

// wasSet reports whether a clock can be right. Machines without a battery start in 1970 or 2000.
func wasSet(t time.Time) bool { return t.After(table.Epoch) }

// readClocks asks the members for their time. At a start, it also asks those that are down: they wait for this leader's first entry.
func (k *timekeeper) readClocks(ctx context.Context, state *fsm.State, date func() time.Time) *clockPoll {
	clock := k.view.Clock()
	own := clock.Machine().Sub(date())
	poll := &clockPoll{date: date(), ahead: clockErrors{k.id: own}}
	for _, s := range state.Voters.Servers {
		if s.Voter {
			poll.voters++
		}
	}
	k.mu.Lock()
	q := clockQuestion{Wrong: k.wrong}
	k.mu.Unlock()
	if clock.Confirmed() {
		q.Steady, own = clock.Proven(), 0
	}
	ctx, cancel := context.WithTimeout(ctx, clockWithin)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex // guards poll
	for _, m := range state.Members {
		if up := m.Status == fsm.StatusUp; m.ID == k.id || !up && (clock.Confirmed() || m.Status != fsm.StatusDown) {
			continue
		}
		wg.Go(func() {
			began := time.Now()
			ms, err := callClock.Ask(ctx, k.calls, m.ID, q)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				poll.ahead[m.ID] = time.UnixMilli(ms).Sub(date()) + time.Since(began)/2
			case rpc.CodeOf(err) == rpc.CodeUnknownCall: // an older version, which follows the leader
				poll.assumed = append(poll.assumed, own)
			case m.Status == fsm.StatusUp:
				poll.silent++
			}
		})
	}
	wg.Wait()
	return poll
}

// clockPoll is the result of one round.
type clockPoll struct {
	date    time.Time       // of the cluster
	ahead   clockErrors     // of all members that answered, and the leader
	assumed []time.Duration // the same for members that cannot report their clock
	silent  int             // members that are up and did not answer
	voters  int
}

// verdict returns how far a majority of the clocks is at least ahead of the date, or behind it. Silent members count against a change.
// Clocks that were never set do not count at all. decided is false if too few members answered.
func (p *clockPoll) verdict() (by time.Duration, decided bool) {
	all := slices.AppendSeq(slices.Clone(p.assumed), maps.Values(p.ahead))
	if len(all) <= p.voters/2 {
		return 0, false
	}
	if wasSet(p.date) {
		all = slices.DeleteFunc(all, func(ahead time.Duration) bool { return !wasSet(p.date.Add(ahead)) })
	}
	majority := (len(all)+p.silent)/2 + 1
	if len(all) < majority {
		return 0, false
	}
	slices.Sort(all)
	switch atLeast, atMost := all[len(all)-majority], all[majority-1]; {
	case atLeast > clockTolerance:
		return atLeast, true
	case atMost < -clockTolerance:
		return atMost, true
	}
	return 0, true
}

// wrong returns the clocks that are wrong after the date has moved.
func (p *clockPoll) wrong(moved time.Duration) clockErrors {
	wrong := clockErrors{}
	for id, ahead := range p.ahead {
		if (ahead - moved).Abs() > clockWrong {
			wrong[id] = ahead - moved
		}
	}
	return wrong
}

// problems names the machines whose clock is wrong.
func (k *timekeeper) problems() (all []problem.Problem) {
	clock, state := k.view.Clock(), k.view.State()
	k.mu.Lock()
	wrong := clockErrors{}
	maps.Copy(wrong, k.wrong)
	k.mu.Unlock()
	delete(wrong, k.id)
	if machine := clock.Machine(); !wasSet(machine) {
		all = append(all, problem.ClockWrong.Newf(k.name,
			"the clock of member %s was never set, it shows %d: %s", k.name, machine.UTC().Year(), clockFix))
	} else if own := machine.Sub(clock.Now()); own.Abs() > clockWrong {
		wrong[k.id] = own
	}
	return clockProblems(wrong, state, clock.Now(), all)
}

const clockFix = "turn on time synchronization there (timedatectl set-ntp true)"

// clockProblems appends a problem for each wrong clock. If the cluster's date is what is wrong, and cannot go back, it returns only that.
func clockProblems(wrong clockErrors, state *fsm.State, date time.Time, all []problem.Problem) []problem.Problem {
	behind := 0
	for _, id := range slices.Sorted(maps.Keys(wrong)) {
		direction := "ahead of"
		if wrong[id] < 0 {
			direction = "behind"
			behind++
		}
		name, by := state.MemberName(id), roughly(wrong[id].Abs())
		all = append(all, problem.ClockWrong.Newf(name, "the clock of member %s is %s %s the cluster's time: %s", name, by, direction, clockFix))
	}
	if state.Feature() < fsm.ClockLevel && behind > len(state.Members)/2 {
		const text = "the cluster's time, %s, is ahead of the members' clocks: if they are right, rootctl upgrade finalize corrects it"
		return []problem.Problem{problem.ClusterTimeAhead.Newf("", text, date.UTC().Format(time.DateTime+"Z"))}
	}
	return all
}

// roughly returns a duration that may be many years long, for people.
func roughly(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= 2*day {
		return fmt.Sprintf("%d days", d.Round(day)/day)
	}
	return d.Round(time.Second).String()
}
