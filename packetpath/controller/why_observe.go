package controller

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/rpc"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// The member that was asked polls all members about both devices. Those with a path to one send the packets: see why_probe.go.
const (
	farthestMember = 400 * time.Millisecond // a round trip that is still usual
	pollEvery      = 100 * time.Millisecond
	answerWithin   = 1900 * time.Millisecond // for a device to confirm its configuration; an older member needs [runsWithin]
	directWithin   = 2 * time.Second         // for two devices to find a direct path
	observeWithin  = 3400 * time.Millisecond // for all but the sender's turn; a gateway reports a missing host after 3 s
	measureWithin  = 2500 * time.Millisecond // from the first sample on
	// measureUntil includes the request's wait for a quorum, and leaves the rest of 5 s to the calls before and after the observation.
	measureUntil = 4200 * time.Millisecond
	joinWithin   = time.Second // for two planets, unless the phone has just taken another identity
)

// polling is the state of [inquiry.Observe].
type polling struct {
	*inquiry
	id    uint64
	flow  *why.Flow
	test  bool
	turns why.Turns // belongs to the goroutine of Observe

	// Test packets go to each device once both have the rules of the check, and its turn has come.
	toSender, toReceiver atomic.Bool
	isMeasuring          atomic.Bool
	measuredFrom         time.Duration // belongs to the goroutine of Observe

	mu      sync.Mutex // guards the following
	reports map[vl1.Address]map[table.MemberID]datedReport
	targets []why.Target
	late    time.Duration // see [why.Observation.Late]
	trying  int           // members that have not yet answered about the target of a service
}

type datedReport struct {
	why.Report
	at time.Time
}

// current adds the age of the report to the device's silence. No newer report comes once the device has left the member.
func (r datedReport) current() why.Report {
	age := time.Since(r.at)
	r.Quiet += age
	if r.Answered != 0 {
		r.Answered += age
	}
	return r.Report
}

// Observe implements [why.World].
func (in *inquiry) Observe(flow *why.Flow, test bool) why.Observation {
	flow.Mark = why.FirstMark + rand.N[uint16](why.Marks)
	p := &polling{inquiry: in, id: rand.Uint64(), flow: flow, test: test, reports: map[vl1.Address]map[table.MemberID]datedReport{}}
	if test {
		in.joinPlanets(flow.Sender, flow.Receiver)
		in.joinPlanets(flow.Receiver, flow.Sender)
	}
	pairs := cmp.Or(in.pairsOf(flow.Sender), in.pairsOf(flow.Receiver))
	ctx, cancel := context.WithCancel(in.ctx)
	var polls sync.WaitGroup
	defer polls.Wait()
	defer cancel()
	p.start(ctx, &polls)
	for began := time.Now(); ; {
		due := time.Now().Add(pollEvery / 4)
		running := wait.For(ctx, pollEvery/4)
		p.noteDelay(time.Since(due))
		o, busy := p.observation()
		elapsed := time.Since(began)
		isOver := p.finished(&o, busy, elapsed) || elapsed > observeWithin+p.turns.Delay
		if needsSamples := p.measure(&o, elapsed); !running || (isOver && !needsSamples) {
			o.FoundDeadPath, o.Pairs = p.turns.FoundDeadPath, pairs
			return o
		}
	}
}

// joinPlanets does what the first ARP request of a real connection would, if only the first device has the foreign planet.
func (in *inquiry) joinPlanets(foreign, own vl1.Address) {
	if in.presence.join == nil || in.pairsOf(foreign) == nil || own == in.self.Address || in.presence.Foreign(own) != nil {
		return
	}
	in.presence.join(foreign, own)
	ctx, cancel := context.WithTimeout(in.ctx, joinWithin)
	defer cancel()
	for pairs := in.pairsOf(foreign); pairs != nil && !slices.Contains(pairs.Joined, own); pairs = in.pairsOf(foreign) {
		if !wait.For(ctx, pollEvery/4) {
			return
		}
	}
}

func (in *inquiry) pairsOf(device vl1.Address) *admin.UpstreamPairs {
	if d := in.presence.Foreign(device); d != nil {
		return d.Pairs
	}
	return nil
}

func (p *polling) noteDelay(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.late = max(p.late, d)
}

func (p *polling) start(ctx context.Context, polls *sync.WaitGroup) {
	devices := []vl1.Address{p.flow.Sender}
	if p.service == "" {
		devices = append(devices, p.flow.Receiver)
	}
	members := p.members()
	for _, a := range devices {
		p.reports[a] = map[table.MemberID]datedReport{}
		for _, m := range members {
			// This stays if the member never answers. The log may be too old to rule out that the device is there.
			p.record(m, a, why.Report{Failure: fmt.Sprintf("server %s does not answer this server", m.Name)})
		}
	}
	service, exists := p.described.Service(p.service)
	if p.test && exists && why.IsForwarded(service, p.flow.Traffic) {
		p.trying = len(members)
		for _, m := range members {
			polls.Go(func() { p.tryTarget(ctx, m) })
		}
	}
	for _, a := range devices {
		for _, m := range members {
			polls.Go(func() { p.poll(ctx, m, a) })
		}
	}
}

// members returns this member, and all others that are not down.
func (p *polling) members() []*fsm.Member {
	if p.cluster == nil {
		return []*fsm.Member{{}}
	}
	all := []*fsm.Member{{ID: p.cluster.ID(), Name: p.cluster.Name()}}
	for i := range p.state.Members {
		if m := &p.state.Members[i]; m.ID != p.cluster.ID() && m.Status != fsm.StatusDown {
			all = append(all, m)
		}
	}
	return all
}

func (p *polling) isSelf(m *fsm.Member) bool { return p.cluster == nil || m.ID == p.cluster.ID() }

// mayServe reports whether a device may be at a member, as far as this member can tell.
func (p *polling) mayServe(m *fsm.Member, device vl1.Address) bool {
	if foreign := p.presence.Foreign(device); foreign != nil {
		return foreign.Member == m.Name
	}
	var peer table.Record
	if !p.state.PeerKeyless(device, &peer) {
		return false
	}
	v4, has4 := p.state.Attached(&peer, false)
	v6, has6 := p.state.Attached(&peer, true)
	return has4 && v4 == m.ID || has6 && v6 == m.ID || !has4 && !has6
}

// observation returns what is known so far. busy is true while the target of a service is being tried.
func (p *polling) observation() (o why.Observation, busy bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	merged := func(device vl1.Address) why.Report {
		var all []why.Report
		for _, m := range p.members() {
			r := p.reports[device][m.ID].current()
			if p.mayServe(m, device) { // its failure is the one to show
				all = slices.Insert(all, 0, r)
			} else {
				all = append(all, r)
			}
		}
		return why.Merge(all)
	}
	o = why.Observation{Sender: merged(p.flow.Sender), Receiver: merged(p.flow.Receiver), Targets: slices.Clone(p.targets), Late: p.late}
	answered := slices.ContainsFunc(p.targets, func(t why.Target) bool { return t.To != "" && t.Failure == "" })
	return o, p.trying > 0 && !answered
}

// finished reports whether waiting can change nothing. It starts the test packets when both devices are ready.
func (p *polling) finished(o *why.Observation, busy bool, elapsed time.Duration) bool {
	ready := o.Sender.Seen.Has(why.Configured) && (p.service != "" || o.Receiver.Seen.Has(why.Configured))
	switch {
	case !ready:
		return elapsed > answerWithin
	case !p.test || o.Sender.Untestable != "" || o.Receiver.Untestable != "":
		return true
	}
	p.toSender.Store(true)
	if p.service == "" && p.turns.ReceiverMayBegin(o, elapsed) {
		p.toReceiver.Store(true)
	}
	return !busy && o.Complete(p.flow, elapsed < directWithin+p.turns.Delay)
}

// measure begins the measurement once the path is settled, and reports whether it goes on.
func (p *polling) measure(o *why.Observation, elapsed time.Duration) bool {
	const answeredWithin = time.Second // a member that sends no sample by then is too old for it
	if !p.isMeasuring.Load() {
		if p.service != "" || !o.CanMeasure(elapsed < directWithin+p.turns.Delay) {
			return false
		}
		p.measuredFrom = elapsed
		p.isMeasuring.Store(true)
	}
	took, hasBegun := elapsed-p.measuredFrom, o.Sender.Readings.Sent > 0 && o.Receiver.Readings.Sent > 0
	hasTime := took < measureWithin && admin.WaitedForQuorum(p.ctx)+elapsed < measureUntil
	return !o.IsMeasured() && hasTime && (hasBegun || took < answeredWithin)
}

func (p *polling) record(m *fsm.Member, device vl1.Address, r why.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !r.Reaches && p.reports[device][m.ID].Seen != 0 {
		return // the device has left, and what it has shown stays true
	}
	r.Member = m.Name
	p.reports[device][m.ID] = datedReport{r, time.Now()}
}

// poll asks one member about one device until ctx ends. A device may come to the member at any time.
func (p *polling) poll(ctx context.Context, m *fsm.Member, device vl1.Address) {
	q := probeRequest{ID: p.id, Flow: *p.flow, Device: device, Test: p.test, NetworkRevision: p.entry.Revision}
	if d, ok := p.state.Networks.Device(p.entry.ID, device); ok {
		q.DeviceRevision = d.Revision
	}
	needsEnd, maySend := p.mayServe(m, device), &p.toReceiver
	if device == p.flow.Sender {
		maySend = &p.toSender
	}
	for {
		q.Send, q.Measure = maySend.Load(), p.isMeasuring.Load()
		asked := time.Now()
		r, err := p.askMember(ctx, m, &q)
		if r.Reaches {
			p.noteDelay(time.Since(asked) - farthestMember)
		}
		switch {
		case rpc.CodeOf(err) == rpc.CodeUnknownCall:
			p.askOlderMember(ctx, m, device)
			return
		case err == nil:
			p.record(m, device, r)
			needsEnd = needsEnd || r.Reaches
		}
		if !wait.For(ctx, pollEvery) {
			break
		}
	}
	if !needsEnd {
		return
	}
	q.End = true
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*pollEvery)
	defer cancel()
	_, _ = p.askMember(ending, m, &q) // the member also ends the probe by itself
}

func (p *polling) askMember(ctx context.Context, m *fsm.Member, q *probeRequest) (why.Report, error) {
	if p.isSelf(m) {
		return p.probeHere(ctx, q), nil
	}
	return callProbe.Ask(ctx, p.cluster.Calls, m.ID, *q)
}

// askOlderMember finds out the one thing that a member without [callProbe] can tell: whether the device answers.
func (p *polling) askOlderMember(ctx context.Context, m *fsm.Member, device vl1.Address) {
	failure := fmt.Sprintf("its server, %s, runs an older version that cannot send test packets", m.Name)
	if p.mayServe(m, device) {
		p.record(m, device, why.Report{Failure: failure})
	}
	switch at, err := callRuns.Ask(ctx, p.cluster.Calls, m.ID, device); {
	case err == nil && at != "":
		p.record(m, device, why.Report{Reaches: true, Seen: why.Alive, Failure: failure})
	case err == nil && p.presence.Foreign(device) == nil: // the call does not cover devices of a foreign planet
		p.record(m, device, why.Report{Reaches: p.mayServe(m, device)})
	case !p.mayServe(m, device):
		p.record(m, device, why.Report{})
	}
}

func (p *polling) tryTarget(ctx context.Context, m *fsm.Member) {
	port := forward.Port{Network: p.flow.Network, Service: p.service, Protocol: p.flow.Protocol, Port: p.flow.Port}
	var target why.Target
	var err error
	if p.isSelf(m) {
		target = p.tryTargetHere(ctx, port)
	} else {
		target, err = callTarget.Ask(ctx, p.cluster.Calls, m.ID, port)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.trying--
	if err == nil {
		target.Member = m.Name
		p.targets = append(p.targets, target)
	}
}
