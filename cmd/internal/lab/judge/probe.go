package judge

import "time"

// Probe follows the answers to a question that is repeated at a fixed interval: a ping, or a DNS query.
type Probe struct {
	Every time.Duration

	owed      bool
	forbidden bool
	since     time.Time // of the last answer, or since when one is owed
	outages   []Outage  // that have ended: the longest one, and all that break the rule
	answered  time.Time
	leakBegan time.Time // zero: no forbidden answer came
	leak      time.Duration
}

// Outage is a time in which an answer was overdue.
type Outage struct {
	Ended  time.Time
	Length time.Duration
	IsOpen bool // it goes on
}

// Began returns when the answer became overdue.
func (o Outage) Began() time.Time { return o.Ended.Add(-o.Length) }

// Expect sets whether answers are owed or forbidden from now on. With neither, the probe measures nothing.
func (p *Probe) Expect(now time.Time, owed, forbidden bool) {
	if owed != p.owed {
		p.keep(Outage{Ended: now, Length: p.Outage(now)})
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
	p.keep(Outage{Ended: now, Length: p.Outage(now)})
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

// keep keeps each outage that breaks the rule, because a known limit may explain only one of them.
func (p *Probe) keep(o Outage) {
	switch {
	case len(p.outages) == 0, min(p.outages[0].Length, o.Length).Seconds() > OutageLimit:
		p.outages = append(p.outages, o)
	case o.Length > p.outages[0].Length:
		p.outages[0] = o
	}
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

// Take returns what has happened since the last call: the outages that break the rule, or else the longest one, and the longest time
// from the first forbidden answer to the last. An outage or a leak that has not ended counts now, and again in the next call.
func (p *Probe) Take(now time.Time) (outages []Outage, leak time.Duration) {
	isWell := p.Well(now)
	p.keep(Outage{Ended: now, Length: p.Outage(now), IsOpen: !isWell && p.owed})
	outages, leak = p.outages, p.leak
	p.outages, p.leak = nil, 0
	if isWell {
		p.leakBegan = time.Time{}
	}
	return outages, leak
}

// Restart lets an outage that has not ended count from now.
func (p *Probe) Restart(now time.Time) { p.since = now }
