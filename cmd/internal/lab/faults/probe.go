package faults

import (
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// PingEvery is the interval of pings. All other intervals of probes are multiples of it.
const PingEvery = 250 * time.Millisecond

// Probe pings another device, or queries the DNS. The machines send its questions, and report each answer while they hold the lock.
type Probe struct {
	judge.Probe
	From, To *Device // To is nil for the DNS. Both are nil for the crowd

	judged bool // an answer was owed in this step
	barred bool // an answer was forbidden in this step

	lastApart time.Time // when it last had no answer while its devices used different members
}

// AddProbes begins to expect answers at all devices. It returns the probes.
func (t *Trial) AddProbes() (probes []*Probe) {
	add := func(from, to *Device, every time.Duration) {
		probes = append(probes, &Probe{Every: every, From: from, To: to})
	}
	for _, d := range t.Devices {
		switch to := t.Device(d.Pings); {
		case d.User: // there are many of them
			add(d, to, 4*PingEvery)
		case to != nil:
			add(d, to, PingEvery)
		}
		if d.Names {
			add(d, nil, 2*PingEvery)
		}
	}
	t.Change(func() { t.probes = append(t.probes, probes...) })
	return probes
}

// AddCrowdProbe adds a probe for all the devices that have none of their own. Its answer is that each of them is served.
func (t *Trial) AddCrowdProbe(every time.Duration) *Probe {
	p := &Probe{Every: every}
	t.Change(func() { t.probes = append(t.probes, p) })
	return p
}

// kind returns the kind of its figures.
func (p *Probe) kind() string {
	switch {
	case p.From == nil:
		return judge.Service
	case p.To == nil:
		return judge.Names
	}
	return judge.Pings
}

// IsDue reports whether a probe sends its question at a tick. Ticks are [PingEvery] apart.
func (t *Trial) IsDue(p *Probe, tick int) bool {
	t.Lock()
	defer t.Unlock()
	return tick%int(p.Every/PingEvery) == 0 && !time.Now().Before(p.From.QuietUntil)
}

func (p *Probe) String() string {
	switch p.kind() {
	case judge.Service:
		return "the crowd"
	case judge.Names:
		return p.From.String()
	}
	return p.From.String() + " to " + p.To.String()
}

// devices returns the ends of the probe that are devices.
func (p *Probe) devices() []*Device {
	return slices.DeleteFunc([]*Device{p.From, p.To}, func(d *Device) bool { return d == nil })
}

func (p *Probe) expect(now time.Time, w *judge.World) {
	owed, forbidden := p.Expected(w)
	p.Expect(now, owed, forbidden)
	p.judged = p.judged || owed
	p.barred = p.barred || forbidden
}

// Expected returns whether the rules owe the probe an answer, and whether they forbid one.
func (p *Probe) Expected(w *judge.World) (owed, forbidden bool) {
	switch p.kind() {
	case judge.Service: // no fault leaves the crowd without a member
		return true, false
	case judge.Names:
		return w.MustResolve(p.From.Name), false
	}
	return w.MustReach(p.From.Name, p.To.Name), w.MustNotReach(p.From.Name, p.To.Name)
}

// unwell returns the probes that do not get what they should, and the longest outage among them.
func (t *Trial) unwell() (probes []*Probe, longest time.Duration) {
	t.Lock()
	defer t.Unlock()
	now := time.Now()
	for _, p := range t.probes {
		if !p.Well(now) {
			probes = append(probes, p)
			longest = max(longest, p.Outage(now))
		}
	}
	return probes, longest
}

// noteApart notes which of some probes without an answer have their devices at different members.
func (t *Trial) noteApart(unwell []*Probe) {
	for _, p := range unwell {
		if p.To != nil && t.serverOf(p.From, "") != t.serverOf(p.To, "") {
			t.Lock()
			p.lastApart = time.Now()
			t.Unlock()
		}
	}
}
