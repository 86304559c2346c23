package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	callHealth Call[healthReport, None] = "health/1" // for the leader

	reportEvery = 2 * time.Second // every second report is left out if it has no news
	// probeEvery is the time in which a member probes the public endpoints of every other one. While all answer, it probes only two in
	// that time.
	probeEvery = 15 * time.Second
	// firstProbeTries is how often the first probe of a member must fail. That member must check the identity of this process's prober,
	// which has a low priority on a busy machine.
	firstProbeTries = 3
	// missedByLink is the silence from which the link has missed something of a member.
	missedByLink = 1200 * time.Millisecond
)

// healthReport is a report on its way to the leader.
type healthReport struct {
	fsm.HealthReport
	SameProbes bool `json:"same_probes,omitempty"` // as in the log, so they are left out; since quietLevel
}

// health sends the leader this member's load, and the results of its probes of the other members' public endpoints.
type health struct {
	self
	root         vl1.Identity // the identity that all members serve
	incarnation  *Incarnation
	locator      *Locator
	link         *link.Link
	prober       *prober
	supervisor   *replica.Supervisor // takes the reports while this member leads
	reachability *reachability
	usage        func() Usage
	cores        int
	diskFree     func() uint64 // nil: that of the log
	traffic      func() (sessions int, received uint64)

	mu     sync.Mutex // guards the following
	report fsm.HealthReport
	probes map[table.MemberID]fsm.Probe

	cpu      time.Duration // of the process, at the last observation
	received uint64        // packets, at the last observation
	at       time.Time     // of the last observation
}

func (h *health) handleCalls() {
	h.reachability.handleCalls()
	callHealth.Handle(h.calls, func(_ context.Context, from pki.Peer, r healthReport) (None, error) {
		r.Member = table.MemberID(from.ID) // a member reports only about itself
		if logged := h.logged(r.Member); r.SameProbes && logged != nil {
			r.Probes = logged.Probes
		}
		h.supervisor.Report(r.HealthReport)
		h.reachability.noteReport(r.Member)
		return None{}, nil
	})
}

// logged returns the report of a member in the log, or nil.
func (h *health) logged(id table.MemberID) *fsm.HealthReport {
	if m, ok := h.view.State().Member(id); ok {
		return m.Health
	}
	return nil
}

// latest returns the last observation, false if there is no epoch yet.
func (h *health) latest() (fsm.HealthReport, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.report
	r.Probes = slices.SortedFunc(maps.Values(h.probes), func(a, b fsm.Probe) int { return cmp.Compare(a.Member, b.Member) })
	for i := range r.Probes {
		if rtt, ok := h.link.RTT(uint16(r.Probes[i].Member)); ok { // better than a HELLO: it is measured more often
			r.Probes[i].RTT = max(1, uint32(rtt.Min.Microseconds())) // the minimum: a member that pauses for a moment is not farther away
		}
	}
	return r, r.Epoch != 0
}

// run observes this member, and reports to the leader if that is another member.
func (h *health) run(ctx context.Context) error {
	var informed string // the leader that has got the report of the last turn
	for {
		h.observe()
		r, ok := h.latest()
		leader, isQuiet := h.log.leaderID(), h.view.State().Feature() >= quietLevel
		switch {
		case !ok || h.log.IsLeader(), isQuiet && leader == informed && !replica.ReportDiffers(h.logged(h.id), &r):
			informed = ""
		case h.send(ctx, r, isQuiet):
			informed = leader
		}
		if !wait.Tick(ctx, reportEvery) {
			return nil
		}
	}
}

// send reports whether the leader has got the report, and without a delay that would make the next one late.
func (h *health) send(ctx context.Context, r fsm.HealthReport, isQuiet bool) (inTime bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*reportEvery)
	defer cancel()
	began, report := time.Now(), healthReport{HealthReport: r}
	if logged := h.logged(h.id); isQuiet && logged != nil && !replica.ProbesDiffer(logged.Probes, r.Probes) {
		report.Probes, report.SameProbes = nil, true
	}
	_, err := callHealth.AskLeader(ctx, h.calls, report)
	if err != nil && ctx.Err() == nil {
		h.logger.Debug("health not reported", "error", err)
	}
	return err == nil && time.Since(began) < reportEvery
}

func (h *health) observe() {
	now, used, log := time.Now(), h.usage(), h.log.replica.Stats()
	sessions, received := h.traffic()

	h.mu.Lock()
	defer h.mu.Unlock()
	r := fsm.HealthReport{
		Member: h.id, Epoch: h.incarnation.Epoch(), RSS: used.Resident, Sessions: uint32(sessions),
		LogLag: uint32(log.LastIndex - min(log.LastIndex, log.AppliedIndex)), DiskFree: log.DiskFree, Geo: h.locator.database(),
	}
	if h.diskFree != nil {
		r.DiskFree = h.diskFree()
	}
	if d := now.Sub(h.at); !h.at.IsZero() && d > 0 {
		r.CPU = uint16(min(1000, float64(used.CPU-h.cpu)/float64(d)/float64(h.cores)*1000))
		r.PPS = uint32(float64(received-h.received) / d.Seconds())
	}
	r.Load = r.CPU // the CPU is the first limit that a member reaches
	h.cpu, h.received, h.at, h.report = used.CPU, received, now, r
}

// probeOthers probes the public endpoints of the other members, one member at a time.
func (h *health) probeOthers(ctx context.Context) error {
	for turn := 0; ; turn++ {
		state := h.view.State()
		others := slices.DeleteFunc(Ring(state, h.id), func(id table.MemberID) bool {
			o, _ := state.Member(id)
			return len(o.Endpoints) == 0
		})
		pause := probeEvery / time.Duration(max(1, len(others)))
		unknown, allAnswer := h.keepProbesOf(others)
		if allAnswer {
			pause = max(pause, probeEvery/2)
		}
		if len(others) > 0 {
			o, _ := state.Member(cmp.Or(unknown, others[turn%len(others)]))
			h.probe(ctx, o)
		}
		if !wait.For(ctx, pause) {
			return nil
		}
	}
}

// probe records which endpoints of a member answer.
func (h *health) probe(ctx context.Context, o *fsm.Member) {
	h.mu.Lock()
	_, isKnown := h.probes[o.ID]
	h.mu.Unlock()
	for try := 1; ; try++ {
		p := h.probeOnce(ctx, o)
		if ctx.Err() != nil || !h.saysAnything(p) {
			return
		}
		if isKnown || p.Answered != 0 || try == firstProbeTries {
			h.mu.Lock()
			h.probes[o.ID] = p
			h.mu.Unlock()
			return
		}
	}
}

// probeOnce sets no time limit. The first probe of a process must generate an identity, and a slow machine needs many seconds for that.
func (h *health) probeOnce(ctx context.Context, o *fsm.Member) fsm.Probe {
	p := fsm.Probe{Member: o.ID}
	me, isMember := h.view.State().Member(h.id)
	for _, found := range h.prober.probe(ctx, h.root, h.prober.routed(o.Endpoints)) {
		if !found.OK && isMember && !silenceCounts(me, found.Endpoint) {
			continue
		}
		bit := uint32(1) << slices.Index(o.Endpoints, found.Endpoint)
		p.Asked |= bit
		if found.OK {
			p.Answered |= bit
			if rtt := uint32(found.RTTMillis * 1000); p.RTT == 0 || rtt < p.RTT {
				p.RTT = max(1, rtt)
			}
		}
	}
	return p
}

// saysAnything reports whether a probe tells something about the endpoints of a member. If the link misses that member, too, the cause
// may be here. The result would then outlast the outage, and keep devices from a member that works.
func (h *health) saysAnything(p fsm.Probe) bool {
	silence, wasHeard := h.link.Silence(uint16(p.Member))
	return p.Answered != 0 || !wasHeard || silence < missedByLink
}

// updateProbe takes the result of a probe out of turn.
func (h *health) updateProbe(member table.MemberID, asked, answered uint32) {
	if !h.saysAnything(fsm.Probe{Member: member, Asked: asked, Answered: answered}) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probes[member] = fsm.Probe{Member: member, Asked: asked, Answered: answered, RTT: h.probes[member].RTT}
}

// keepProbesOf drops the results for all but the given members. It returns one of these that has no result yet, or 0, and whether all
// have answered at each endpoint.
func (h *health) keepProbesOf(members []table.MemberID) (unknown table.MemberID, allAnswer bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.probes, func(id table.MemberID, _ fsm.Probe) bool { return !slices.Contains(members, id) })
	allAnswer = true
	for _, id := range members {
		p, known := h.probes[id]
		if !known {
			unknown = cmp.Or(unknown, id)
		}
		allAnswer = allAnswer && known && p.Answered == p.Asked
	}
	return unknown, allAnswer
}
