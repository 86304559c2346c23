package controller

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/packetpath/internal/why"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// callProbe starts, continues or ends the probe of a device, and returns what it has seen so far.
	callProbe cluster.Call[probeRequest, why.Report] = "why/1"
	// callTarget makes a member try the target of a service.
	callTarget cluster.Call[forward.Port, why.Target] = "why-target/1"
)

type probeRequest struct {
	ID      uint64      `json:"id"`
	Flow    why.Flow    `json:"flow"`
	Device  vl1.Address `json:"device"`
	Test    bool        `json:"test,omitempty"`    // the device gets the rules of the check
	Send    bool        `json:"send,omitempty"`    // and now the test packets
	Measure bool        `json:"measure,omitempty"` // and the samples of [why.Meter]
	End     bool        `json:"end,omitempty"`
	// What the asking member has judged.
	NetworkRevision uint64 `json:"network_revision"`
	DeviceRevision  uint64 `json:"device_revision"`
}

const (
	maxProbes      = 64              // at one member
	probeFor       = 4 * time.Second // after the last request
	resendEvery    = 180             // ms; a client answers one ECHO in 166 ms
	rulesLostAfter = 500             // ms without an answer to a test packet
	targetWithin   = 1500 * time.Millisecond
)

// probe watches one device for one check. It implements [packetpath.Watcher].
type probe struct {
	id     vl1.Identity
	flow   why.Flow
	tests  bool // the configuration of the device has the rules of the check
	missed bool // see [why.Report.Missed]
	stop   func()
	expiry *time.Timer

	meter            why.Meter
	seen             atomic.Uint32
	arrived, relayed atomic.Int64 // [wait.Millis]; 0: never
	sent, pushed     atomic.Int64 // the same
	heard, answered  atomic.Int64 // the same
}

func (p *probe) Heard(verb vl1.Verb, payload []byte) bool {
	if p.meter.Take(&p.flow, verb, payload) {
		p.answered.Store(wait.Millis())
		return true
	}
	if isReceipt(verb, payload) { // it looks like a confirmation, but a client answers it even without the network
		return false
	}
	seen, taken := p.flow.Read(p.id.Address, verb, payload)
	if seen.Has(why.Alive) {
		p.answered.Store(wait.Millis())
	}
	if seen.Has(why.HearsPeer) {
		p.arrived.Store(wait.Millis())
	}
	if seen != 0 && verb != vl1.VerbOK && verb != vl1.VerbError { // those two return on the path of the question
		p.heard.Store(wait.Millis())
	}
	if p.pushed.Load() == 0 {
		seen &^= why.Configured // it confirms an earlier one
	}
	p.seen.Or(uint32(seen))
	return taken
}

func (p *probe) Relayed(source vl1.Address) {
	if source == p.flow.Peer(p.id.Address) {
		p.relayed.Store(wait.Millis())
	}
}

type probeKey struct {
	check  uint64
	device vl1.Address
}

// probeTable holds the probes of this member. Any goroutine may use it.
type probeTable struct {
	count atomic.Int32 // lets configurations skip the lock
	mu    sync.Mutex   // guards all
	all   map[probeKey]*probe
}

func (t *probeTable) get(k probeKey) *probe {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all[k]
}

// add calls start and stores the probe, unless the table is full or has the key.
func (t *probeTable) add(k probeKey, p *probe, start func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.all) >= maxProbes || t.all[k] != nil {
		return false
	}
	if t.all == nil {
		t.all = map[probeKey]*probe{}
	}
	start()
	t.all[k] = p
	t.count.Add(1)
	return true
}

// remove returns nil if the probe has ended before.
func (t *probeTable) remove(k probeKey) *probe {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.all[k]
	if p != nil {
		delete(t.all, k)
		t.count.Add(-1)
	}
	return p
}

// flowsOf returns the checks whose rules a device needs.
func (t *probeTable) flowsOf(id vl2.NetworkID, device vl1.Address) (flows []*why.Flow) {
	if t.count.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, p := range t.all {
		if k.device == device && p.flow.Network == id && p.tests {
			flows = append(flows, &p.flow)
		}
	}
	return flows
}

// withChecks returns the rules of a device: those of checks, those of next hops, and those of the network. If they do not all fit, it
// returns them without the checks, and false.
func withChecks(ofHops []vl2.Rule, ofNetwork []byte, device vl1.Address, flows []*why.Flow) ([]byte, bool) {
	plain := ofNetwork
	if len(ofHops) > 0 {
		plain = append(vl2.AppendRules(nil, ofHops), ofNetwork...)
	}
	if len(flows) == 0 {
		return plain, true
	}
	rules, _ := vl2.DecodeRules(ofNetwork) // the log accepts only valid rules
	for _, f := range flows {
		var fits bool
		if rules, fits = f.Extend(device, rules, ofHops...); !fits {
			return plain, false
		}
		ofHops = nil // rules has them now
	}
	return vl2.AppendRules(nil, rules), true
}

func (c *Controller) handleChecks(calls *cluster.Calls) {
	callProbe.Handle(calls, func(ctx context.Context, _ pki.Peer, q probeRequest) (why.Report, error) {
		return c.probeHere(ctx, &q), nil
	})
	callTarget.Handle(calls, func(ctx context.Context, _ pki.Peer, p forward.Port) (why.Target, error) {
		return c.tryTargetHere(ctx, p), nil
	})
}

func (c *Controller) tryTargetHere(ctx context.Context, port forward.Port) (t why.Target) {
	if c.forwards == nil {
		return t
	}
	ctx, cancel := context.WithTimeout(ctx, targetWithin)
	defer cancel()
	var err error
	if t.To, err = c.forwards.Try(ctx, port); err != nil {
		t.Failure = err.Error()
	}
	return t
}

// probeHere answers [callProbe]. It waits for no device.
func (c *Controller) probeHere(ctx context.Context, q *probeRequest) (r why.Report) {
	if q.End {
		c.endProbe(ctx, probeKey{q.ID, q.Device})
		return r
	}
	root, state := c.root.Load(), c.view.State()
	r.Reaches = root != nil && root.Reaches(q.Device)
	if !r.Reaches || !q.Flow.Valid() {
		return r
	}
	n, _ := state.Networks.Network(q.Flow.Network)
	d, ok := state.Networks.Device(q.Flow.Network, q.Device)
	switch {
	case root.Fenced() || c.clock.doubtful():
		r.Failure = "its server does not serve devices at the moment"
		return r
	case !ok || !d.HasKey:
		r.Failure = "its server does not have it in this network"
		return r
	}
	p := c.probeOf(ctx, n, d, q)
	if p == nil {
		r.Failure = fmt.Sprintf("its server runs %d checks already", maxProbes)
		return r
	}
	r.Behind = n.Revision < q.NetworkRevision || d.Revision < q.DeviceRevision
	r.Ahead = n.Revision > q.NetworkRevision || d.Revision > q.DeviceRevision
	r.FormerRules = c.firstSteps.formerRules(n.Network, d, c.steady()) != nil
	r.InLAN = c.isInLAN(state, n, d, q.Flow.Dest)
	client := c.devices.get(deviceKey{n.ID, d.Address})
	r.LinkOnly = client.software().isAndroid // the app would take the MAC of the root for that of the other device
	switch {
	case client.software().plain:
		r.Untestable = "its client is too old for rules"
	case q.Test && !p.tests:
		r.Untestable = fmt.Sprintf("a client holds %d rules, and those of the network leave no room for the check", vl2.MaxRules)
	}
	interrupts := c.pushInterrupts(state, n, d)
	if now := wait.Millis(); now-p.sent.Load() >= resendEvery {
		c.contact(ctx, p, q.Send, !r.Behind && !interrupts)
		if q.Send {
			c.sendTests(ctx, p, n.Network, r.LinkOnly)
		}
		p.sent.Store(now)
	}
	if q.Measure {
		c.sendSamples(ctx, p)
		r.ToMembers = c.roundTripsToMembers(state)
	}
	p.report(root, &r)
	switch routes := client.routes.Load(); {
	case interrupts && r.Seen.Has(why.Joined):
		r.Failure = "it has just come to its server, where a check would interrupt its routes"
	case routes != nil && routes.interim && r.Seen.Has(why.Configured):
		r.Failure = "its routes are changing at this moment"
		r.Seen &^= why.Configured
	}
	return r
}

// probeOf returns the probe for a request, and begins it if needed. It returns nil if there is no room.
func (c *Controller) probeOf(ctx context.Context, n *network.Entry, d *network.Device, q *probeRequest) *probe {
	key := probeKey{q.ID, q.Device}
	if p := c.probes.get(key); p != nil {
		p.expiry.Reset(probeFor)
		return p
	}
	p := &probe{id: vl1.Identity{Address: d.Address, Key: d.Key}, flow: q.Flow}
	_, fits := withChecks(nil, reach.Rules(n.Network, d), d.Address, append(c.probes.flowsOf(n.ID, d.Address), &p.flow))
	p.tests, p.missed = q.Test && fits, c.deliveries.isOverdue(deviceKey{n.ID, d.Address})
	p.heard.Store(wait.Millis())
	start := func() {
		p.stop = c.root.Load().Watch(d.Address, p)
		p.expiry = time.AfterFunc(probeFor, func() { // the asking member has died
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			c.endProbe(ctx, key)
		})
	}
	if !c.probes.add(key, p, start) {
		return nil
	}
	return p
}

// contact asks whether the device answers and has joined, and plans the push of the rules of the check.
func (c *Controller) contact(ctx context.Context, p *probe, isTesting, mayPush bool) {
	seen, now := why.Seen(p.seen.Load()), wait.Millis()
	if lastWasUnanswered := !seen.Has(why.Alive) && p.sent.Load() != 0; lastWasUnanswered {
		c.messages.send(ctx, func(w *worker) { w.out.Doubt(p.id.Address) })
	}
	if seen.Has(why.Alive) {
		c.sendStamped(ctx, p, vl1.VerbEcho, p.flow.TimedEcho)
	} else {
		c.sendProbe(ctx, p, vl1.VerbEcho, p.flow.Echo())
	}
	if seen.Has(why.Alive) && !seen.Has(why.Joined) {
		c.sendProbe(ctx, p, vl1.VerbExtFrame, p.flow.Knock())
	}
	// An older configuration may have overtaken that of the check. Then the device drops the test packets.
	mayHaveLostRules := isTesting && !seen.Has(why.HasAddress) && now-p.pushed.Load() >= rulesLostAfter
	if mayPush && (p.pushed.Load() == 0 || mayHaveLostRules) {
		p.pushed.Store(now)
		c.deliveries.toDevice(deviceKey{p.flow.Network, p.id.Address}, reasonCheck, 0, time.Now())
	}
}

// sendTests sends one round of test packets.
func (c *Controller) sendTests(ctx context.Context, p *probe, n *network.Network, linkOnly bool) {
	if seen := why.Seen(p.seen.Load()); p.tests && seen.Has(why.Configured) {
		c.sendProbe(ctx, p, vl1.VerbError, p.flow.Challenge())
		c.sendFrames(ctx, p, n, p.flow.Frames(p.id.Address, seen, linkOnly)...)
	}
}

// sendSamples sends those that are due.
func (c *Controller) sendSamples(ctx context.Context, p *probe) {
	if !p.tests || !why.Seen(p.seen.Load()).Has(why.Configured) {
		return
	}
	for range p.meter.Due(time.Now()) {
		c.sendStamped(ctx, p, vl1.VerbExtFrame, func(now time.Time) []byte { return p.flow.Sample(p.id.Address, now) })
	}
}

// sendStamped is [Controller.sendProbe] for a payload with the time at which it leaves.
func (c *Controller) sendStamped(ctx context.Context, p *probe, verb vl1.Verb, payload func(now time.Time) []byte) {
	c.messages.send(ctx, func(w *worker) {
		w.out.ToDevice(&p.id, packetpath.ReturnPath{}, verb, payload(time.Now()))
		w.out.Flush()
	})
}

func (c *Controller) roundTripsToMembers(state *fsm.State) map[string]time.Duration {
	if c.cluster == nil {
		return nil
	}
	all := map[string]time.Duration{}
	for i := range state.Members {
		if rtt, ok := c.cluster.RoundTripTo(state.Members[i].ID); ok {
			all[state.Members[i].Name] = rtt
		}
	}
	return all
}

func (c *Controller) sendFrames(ctx context.Context, p *probe, n *network.Network, frames ...why.Frame) {
	credentials, _ := c.Credentials(n, nil)
	if credentials == nil {
		return
	}
	for _, f := range p.flow.WithRepair(p.id.Address, frames) {
		c.sendProbe(ctx, p, vl1.VerbExtFrame, p.flow.Wrap(p.id.Address, credentials.Membership, f))
	}
}

// sendProbe sends a packet from the root itself, not from a controller.
func (c *Controller) sendProbe(ctx context.Context, p *probe, verb vl1.Verb, payload []byte) {
	c.messages.send(ctx, func(w *worker) { w.out.ToDevice(&p.id, packetpath.ReturnPath{}, verb, payload) })
}

// endProbe takes the rules of the check away.
func (c *Controller) endProbe(ctx context.Context, key probeKey) {
	p := c.probes.remove(key)
	if p == nil {
		return
	}
	p.expiry.Stop()
	p.stop()
	state := c.view.State()
	n, _ := state.Networks.Network(p.flow.Network)
	_, exists := state.Networks.Device(p.flow.Network, p.id.Address)
	if !p.tests || !exists || p.pushed.Load() == 0 {
		return
	}
	if why.Seen(p.seen.Load()).Has(why.Open) && p.flow.Protocol == why.TCP {
		c.sendFrames(ctx, p, n.Network, p.flow.Reset())
	}
	// The queue of messages keeps the push behind the test packets, which need the rules.
	c.messages.send(ctx, func(*worker) { c.deliveries.toDevice(deviceKey{n.ID, p.id.Address}, reasonCheck, 0, time.Now()) })
}

func (p *probe) report(root *packetpath.Root, r *why.Report) {
	since := func(t *atomic.Int64) time.Duration {
		if t.Load() == 0 {
			return 0
		}
		return time.Duration(1+wait.Millis()-t.Load()) * time.Millisecond
	}
	r.Seen, r.Missed = why.Seen(p.seen.Load()), p.missed
	r.Arrived, r.Relayed, r.Quiet = since(&p.arrived), since(&p.relayed), since(&p.heard)
	r.Readings = p.meter.Read(time.Now())
	r.Answered = since(&p.answered)
	r.NAT = root.NAT(p.id.Address)
	peer, _ := root.Peer(p.id.Address)
	for _, at := range peer.Paths {
		if at.Preferred {
			r.TCP, r.RoundTrip = at.TCP, at.RTT
		}
		if at.Confirmed && !at.TCP {
			r.Endpoints = append(r.Endpoints, at.Endpoint.Addr())
		}
	}
}
