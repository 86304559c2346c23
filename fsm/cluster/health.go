package cluster

import (
	"cmp"
	"context"
	"maps"
	"runtime"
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
	callHealth Call[fsm.HealthReport, None] = "health/1" // for the leader

	reportEvery = 2 * time.Second
	probeEvery  = 15 * time.Second // each member probes the public endpoints of every other one this often
)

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
	callHealth.Handle(h.calls, func(_ context.Context, from pki.Peer, r fsm.HealthReport) (None, error) {
		r.Member = table.MemberID(from.ID) // a member reports only about itself
		h.supervisor.Report(r)
		h.reachability.noteReport(r.Member)
		return None{}, nil
	})
}

// latest returns the last observation, false if there is no epoch yet.
func (h *health) latest() (fsm.HealthReport, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.report
	r.Probes = slices.SortedFunc(maps.Values(h.probes), func(a, b fsm.Probe) int { return cmp.Compare(a.Member, b.Member) })
	return r, r.Epoch != 0
}

// run observes this member, and reports to the leader if that is another member.
func (h *health) run(ctx context.Context) error {
	for {
		h.observe()
		if r, ok := h.latest(); ok && !h.log.IsLeader() {
			h.send(ctx, r)
		}
		if !wait.Tick(ctx, reportEvery) {
			return nil
		}
	}
}

func (h *health) send(ctx context.Context, r fsm.HealthReport) {
	ctx, cancel := context.WithTimeout(ctx, 2*reportEvery)
	defer cancel()
	if _, err := callHealth.AskLeader(ctx, h.calls, r); err != nil && ctx.Err() == nil {
		h.logger.Debug("health not reported", "error", err)
	}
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
	if d := now.Sub(h.at); !h.at.IsZero() && d > 0 {
		r.CPU = uint16(min(1000, float64(used.CPU-h.cpu)/float64(d)/float64(runtime.NumCPU())*1000))
		r.PPS = uint32(float64(received-h.received) / d.Seconds())
	}
	r.Load = r.CPU // the CPU is the first limit that a member reaches
	h.cpu, h.received, h.at, h.report = used.CPU, received, now, r
}

// probeOthers probes the public endpoints of all other members, one member at a time, spread over the interval.
func (h *health) probeOthers(ctx context.Context) error {
	for {
		others := slices.DeleteFunc(slices.Clone(h.view.State().Members), func(o fsm.Member) bool {
			return o.ID == h.id || len(o.Endpoints) == 0 || o.Status != fsm.StatusUp
		})
		pause := probeEvery / time.Duration(max(1, len(others)))
		for _, o := range others {
			h.probe(ctx, &o)
			if !wait.For(ctx, pause) {
				return nil
			}
		}
		h.keepProbesOf(others)
		if len(others) == 0 && !wait.For(ctx, pause) {
			return nil
		}
	}
}

func (h *health) probe(ctx context.Context, o *fsm.Member) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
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
	if rtt, ok := h.link.RTT(uint16(o.ID)); ok { // better than a HELLO: it is measured all the time
		p.RTT = max(1, uint32(rtt.Min.Microseconds())) // the minimum: a member that pauses for a moment is not farther away
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probes[o.ID] = p
}

// updateProbe takes the result of a probe out of turn.
func (h *health) updateProbe(member table.MemberID, asked, answered uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.probes[member] = fsm.Probe{Member: member, Asked: asked, Answered: answered, RTT: h.probes[member].RTT}
}

func (h *health) keepProbesOf(members []fsm.Member) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.probes, func(id table.MemberID, _ fsm.Probe) bool {
		return !slices.ContainsFunc(members, func(o fsm.Member) bool { return o.ID == id })
	})
}
