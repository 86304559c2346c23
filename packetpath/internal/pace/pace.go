// Package pace shares the spare capacity of a member among the jobs that concern many devices.
//
// Capacity is not known in advance, so it is found as in TCP's congestion control. A job begins at its usual rate. While it has more to
// do and the member keeps up with its packets, the rate grows. When packets begin to wait, all rates fall. While a job is short of
// capacity, less urgent ones get only their lowest rate.
//
// The package has no clock, and starts no goroutine. Times are in ms.
package pace

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// The factors of one call of [Pacer.Adjust], which comes ten times a second.
const (
	urgentGrowth = 1.1
	// slowGrowth is for jobs that also load other members. The health reports show that load only after seconds.
	slowGrowth = 1.03
	decay      = 0.98 // towards the usual rate, after the work is done
	backOff    = 0.6

	lowestShare = 0.1 // of the usual rate. So urgent work ends even on a member that never keeps up
)

const (
	shortFor     = 300 // after a refusal, in which a job counts as short of capacity
	backOffEvery = 200 // the queue needs this time to show the effect of the last reduction

	// behindFor is the time for which a member counts as behind after a sign of that. It outlasts the checks of a path.
	behindFor = 3_000
	// A member that has been behind for overloadedAfter counts as overloaded, until it has kept up for overloadedFor.
	overloadedAfter, overloadedFor = 10_000, 60_000
)

// Load is what a member sees of its own backlog at one moment. The zero value is that of an idle member.
type Load struct {
	Loss       float64 // the share of the datagrams since the last look that found a socket full
	Fill       float64 // of its fullest socket, from 0 to 1
	WaitedMs   int64   // for which some datagram has been in a socket
	Newcomers  int     // packets that wait for a key agreement
	IsLate     bool    // this look has come much later than planned
	AnyoneBusy bool    // the log shows a high load of some member
}

// losesAnswers reports whether answers of devices are probably lost or late at the member itself.
func (l Load) losesAnswers() bool { return l.Loss >= 0.05 || l.Fill > 1.0/2 || l.WaitedMs >= 300 }

// slowsDown reports whether the member has a backlog that a job would add to.
func (l Load) slowsDown(j Job) bool {
	return l.Loss >= 0.01 || l.Fill > 1.0/8 || l.WaitedMs > 0 || l.IsLate || (l.Newcomers > 1_000 && j != Admissions)
}

// Pacer has the budgets of all jobs of a member. The zero value is ready. Any goroutine may use it, and no method allocates.
type Pacer struct {
	behindUntil, overloadedUntil atomic.Int64

	mu          sync.Mutex // guards the rest
	jobs        [jobCount]budget
	behindSince int64
}

// budget is the token bucket of a job.
type budget struct {
	limit       float64 // the rate that an operator has set; 0: none
	speed       float64 // the rate as a multiple of the usual one, or of the limit; 0: 1
	isWaiting   bool    // for a more urgent job
	steps       float64 // that it may take now; negative after [Pacer.Spend]
	filledMs    int64
	refusedMs   int64
	backedOffMs int64
}

func (b *budget) rate(j Job) float64 {
	speed := cmp.Or(b.speed, 1)
	if b.isWaiting {
		speed = lowestShare
	}
	return speed * cmp.Or(b.limit, termsOf[j].usual)
}

func (b *budget) mostSaved(j Job) float64 {
	return max(1, termsOf[j].burst, b.rate(j)*termsOf[j].savedMs/1000)
}

// has reports whether the job may take n steps. The clocks of goroutines differ by the length of their batches.
func (b *budget) has(j Job, n int, now int64) bool {
	b.steps = min(b.steps+b.rate(j)*float64(max(0, now-b.filledMs))/1000, b.mostSaved(j))
	b.filledMs = max(b.filledMs, now)
	if b.steps < float64(n) {
		b.refusedMs = now
		return false
	}
	return true
}

func (b *budget) backOff(now int64) {
	if now-b.backedOffMs >= backOffEvery {
		b.speed, b.backedOffMs = max(lowestShare, cmp.Or(b.speed, 1)*backOff), now
	}
}

// Allows reports whether a job may take a step now. Ask only if there is one to take: a refusal makes the rate grow.
func (p *Pacer) Allows(j Job, now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.jobs[j].has(j, 1, now)
}

// Spend accounts for a step that was taken.
func (p *Pacer) Spend(j Job) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := &p.jobs[j]
	b.steps = max(b.steps-1, -b.mostSaved(j))
}

// Take takes n steps, or none if the job has fewer. It reports whether it took them.
func (p *Pacer) Take(j Job, n int, now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := &p.jobs[j]
	if !b.has(j, n, now) {
		return false
	}
	b.steps -= float64(n)
	return true
}

// Rate returns the steps that a job may take in a second.
func (p *Pacer) Rate(j Job) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return int(p.jobs[j].rate(j))
}

// Limit makes a job begin at a rate, and never exceed it. 0 ends that.
func (p *Pacer) Limit(j Job, rate int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if b := &p.jobs[j]; b.limit != float64(rate) {
		b.limit, b.speed = float64(rate), 1
	}
}

// Want notes that a job has work which it has put off because of its [Pacer.Rate].
func (p *Pacer) Want(j Job, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs[j].refusedMs = now
}

// BackOff lowers the rate of a job whose steps wait somewhere else, such as in the log or at another member.
func (p *Pacer) BackOff(j Job, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.jobs[j].backOff(now)
}

// Adjust sets the rates by the present load.
func (p *Pacer) Adjust(load Load, now int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if load.losesAnswers() {
		p.noteBehind(now)
	}
	mostUrgent := optimization // of the jobs that are short of capacity
	for j := range jobCount {
		b := &p.jobs[j]
		isShort := now-b.refusedMs < shortFor
		b.isWaiting = termsOf[j].urgency > mostUrgent
		if isShort && j.isUrgent() && b.limit == 0 { // a job that is held by its limit leaves capacity
			mostUrgent = min(mostUrgent, termsOf[j].urgency)
		}
		switch {
		case load.slowsDown(j):
			b.backOff(now)
		case now-b.backedOffMs >= backOffEvery:
			b.speed = nextSpeed(j, b, isShort && !b.isWaiting && (j.isUrgent() || !load.AnyoneBusy))
		}
	}
}

// nextSpeed returns the speed of a job at a member that keeps up.
func nextSpeed(j Job, b *budget, mayGrow bool) float64 {
	speed, highest := cmp.Or(b.speed, 1), termsOf[j].highest/termsOf[j].usual
	switch {
	case speed < 1:
		return min(1, speed*urgentGrowth)
	case !mayGrow || b.limit != 0:
		return max(1, speed*decay)
	case j.isUrgent():
		return min(highest, speed*urgentGrowth)
	}
	return min(highest, speed*slowGrowth)
}

func (p *Pacer) noteBehind(now int64) {
	if !p.IsBehind(now) {
		p.behindSince = now
	}
	p.behindUntil.Store(now + behindFor)
	if now-p.behindSince >= overloadedAfter {
		p.overloadedUntil.Store(now + overloadedFor)
	}
}

// IsBehind reports whether the member has lately been too slow for its packets. A missing answer then says nothing about the device or
// the way to it.
func (p *Pacer) IsBehind(now int64) bool { return now < p.behindUntil.Load() }

// IsOverloaded reports whether that has lasted, although all jobs have slowed down.
func (p *Pacer) IsOverloaded(now int64) bool { return now < p.overloadedUntil.Load() }
