package judge

import "time"

// Probe follows the answers to a question that is repeated at a fixed interval: a ping, or a DNS query.
type Probe struct {
	Every time.Duration

	owed      bool
	forbidden bool
	since     time.Time     // of the last answer, or since when one is owed
	longest   time.Duration // of the outages that have ended
	answered  time.Time
	leakBegan time.Time // zero: no forbidden answer came
	leak      time.Duration
}

// Expect sets whether answers are owed or forbidden from now on. With neither, the probe measures nothing.
func (p *Probe) Expect(now time.Time, owed, forbidden bool) {
	if owed != p.owed {
		p.longest = max(p.longest, p.Outage(now))
		p.since = now
	}
	if forbidden != p.forbidden {
		p.leakBegan = time.Time{}
	}
	p.owed = owed
	p.forbidden = forbidden
}

// Answer notes an answer.
func (p *Probe) Answer(now time.Time) {
	p.longest = max(p.longest, p.Outage(now))
	p.since = now
	p.answered = now
	if !p.forbidden {
		return
	}
	if p.leakBegan.IsZero() {
		p.leakBegan = now
	}
	p.leak = max(p.leak, now.Sub(p.leakBegan)+p.Every)
}

// Outage returns for how long an answer is overdue.
func (p *Probe) Outage(now time.Time) time.Duration {
	if !p.owed {
		return 0
	}
	return max(0, now.Sub(p.since)-p.Every)
}

// Well reports whether the probe gets the answers that are owed, and none that are forbidden. It allows for one lost packet.
func (p *Probe) Well(now time.Time) bool {
	answering := now.Sub(p.answered) < p.Every*5/2
	if p.forbidden {
		return !answering
	}
	return answering || !p.owed
}

// Take returns the longest outage since the last call, and the longest time from the first forbidden answer to the last.
// An outage that has not ended counts now, and again in the next call.
func (p *Probe) Take(now time.Time) (outage, leak time.Duration) {
	outage = max(p.longest, p.Outage(now))
	leak = p.leak
	p.longest = 0
	p.leak = 0
	p.leakBegan = time.Time{}
	return outage, leak
}

// Restart lets an outage that has not ended count from now.
func (p *Probe) Restart(now time.Time) { p.since = now }
