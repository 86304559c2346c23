package gateway

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Two members probe a gateway: the one that serves it, and its standby. An ECHO shows that it runs. A call for its certificate shows that
// it is still in the network. What a member finds here is only a suspicion: see confirm.go.

const (
	probeRound   = 200 * time.Millisecond // clients answer six ECHOs a second
	probeAfter   = time.Second            // of silence; from then on, a gateway gets an ECHO in each round
	missedProbes = 8                      // in a row, for a suspicion

	// If the member hears no other device either, the fault may be its own. It then takes half a minute to suspect a gateway. So does
	// the leader for a gateway to which it has no path.
	doubtfulProbe = missedProbes * float64(probeRound) / float64(30*time.Second)
	maxControls   = 8
	controlsFor   = 5 * time.Second

	callEvery   = 3 * time.Second
	missedCalls = 5 // in a row, for a suspicion

	// returnWithin is how long a gateway that answers again waits for those that were lost together with it.
	returnWithin = 10 * time.Second
)

// suspicion is why a member thinks that a gateway has failed.
type suspicion uint8

const (
	notSuspected suspicion = iota
	silent                 // it does not answer ECHOs
	unseen                 // this member has no path to it
	left                   // it runs, but is not in the network
)

// probed is what one member has seen of a gateway.
type probed struct {
	health  Health    // in the log
	changed time.Time // when this member noticed that health
	missed  float64   // ECHOs in a row
	doubted float64   // the last part of missed, in which this member has heard no other device either
	hasPath bool
	echoed  time.Time
	called  time.Time
	calls   int       // without an answer
	revived time.Time // when it first answered after it went down
	checks  []*runningCheck
}

// Devices is how a [Monitor] reaches devices. Only Silence is called by several goroutines.
type Devices interface {
	// Silence returns the time since this member has heard a device. known is false if it has no session with it.
	Silence(device vl1.Address) (silence time.Duration, known bool)
	// HeardLately returns some devices that this member has heard a moment ago.
	HeardLately(most int) []vl1.Address
	// IsForeign reports whether a device is on a foreign planet, where it gets no ECHOs.
	IsForeign(device vl1.Address) bool
	// Probe sends an ECHO, and reports whether there is a path to the device.
	Probe(device vl1.Address) bool
	// RenewStandby tells the standby of a device to ask for a new path at once, if this member serves the device.
	RenewStandby(device vl1.Address)
	// AskForCertificate asks a device for its certificate of membership, and reports whether there is a path to it.
	AskForCertificate(k Key) bool
	// ExpectCertificates has the certificates of the next seconds passed to [Monitor.Presented].
	ExpectCertificates()
	// Reaches reports whether a device is attached to this member.
	Reaches(device vl1.Address) bool
	// SendProbe sends a frame to a gateway. Its answer is passed to [Monitor.Answered].
	SendProbe(Probe)
	// Flush sends what the other methods have queued.
	Flush()
}

// Monitor watches the gateways of all networks at one member.
type Monitor struct {
	cluster *cluster.Cluster
	out     *slog.Logger
	health  HealthCache

	lastCutOff time.Time // when a question about a suspect last reached no majority; only confirmAndLog uses it

	mu        sync.Mutex                // guards the following
	devices   Devices                   // nil before Run
	presented map[Key]time.Time         // when each gateway last presented its certificate here
	graceEnds map[vl1.Address]time.Time // until when each gateway may be silent
	answers   map[answerKey]*answerLog  // to the checks of all gateways
}

// NewMonitor returns a monitor. Call it before [cluster.Cluster.Run].
func NewMonitor(cl *cluster.Cluster, out *slog.Logger) *Monitor {
	mon := &Monitor{cluster: cl, out: out}
	callGateways.Handle(cl.Calls, func(_ context.Context, _ pki.Peer, gateways []Key) ([]report, error) {
		return mon.report(gateways), nil
	})
	callChecks.Handle(cl.Calls, func(_ context.Context, _ pki.Peer, checks []check) ([]checkReport, error) {
		return mon.reportChecks(checks), nil
	})
	return mon
}

// Presented records that a device has presented its certificate, if it is a gateway.
func (mon *Monitor) Presented(k Key) {
	mon.mu.Lock()
	defer mon.mu.Unlock()
	if _, isGateway := mon.presented[k]; isGateway {
		mon.presented[k] = time.Now()
	}
}

func (mon *Monitor) lastPresented(k Key) time.Time {
	mon.mu.Lock()
	defer mon.mu.Unlock()
	return mon.presented[k]
}

// AllowSilence gives a device a grace period from now, if it is a gateway. A client does not answer while it removes routes.
func (mon *Monitor) AllowSilence(device vl1.Address, lasts time.Duration) {
	mon.mu.Lock()
	defer mon.mu.Unlock()
	if until, isGateway := mon.graceEnds[device]; isGateway && lasts > 0 && time.Until(until) < lasts {
		mon.graceEnds[device] = time.Now().Add(lasts + probeAfter)
	}
}

// track makes the monitor keep the times of these gateways only.
func (mon *Monitor) track(gateways map[Key]*probed) {
	mon.mu.Lock()
	defer mon.mu.Unlock()
	presented, graceEnds := map[Key]time.Time{}, map[vl1.Address]time.Time{}
	for k := range gateways {
		presented[k], graceEnds[k.Device] = mon.presented[k], mon.graceEnds[k.Device]
	}
	mon.presented, mon.graceEnds = presented, graceEnds
}

// prober is the part of a monitor that only the goroutine of [Monitor.Run] uses.
type prober struct {
	*Monitor
	nets     *network.Set // from which gateways was made
	gateways map[Key]*probed

	// controls are other devices. They are probed beside a silent gateway, to show that this member can hear at all.
	controls []vl1.Address
	chosen   time.Time

	checksFrom *network.Set // from which the checks of the gateways were made
	planned    time.Time    // when they were made
	belowLevel time.Time    // when the feature level was last too low for checks

	belowRedirects time.Time // the same for [CheckRedirect]
}

// Run probes gateways, and has their health logged, until ctx ends.
func (mon *Monitor) Run(ctx context.Context, devices Devices) {
	mon.mu.Lock()
	mon.devices = devices
	mon.mu.Unlock()
	var confirming sync.WaitGroup
	defer confirming.Wait()
	transitions := make(chan []transition)
	confirming.Go(func() { mon.confirmAndLog(ctx, transitions) })
	p := &prober{Monitor: mon}
	for pause := wait.Rest; wait.Tick(ctx, pause); {
		if all := p.round(mon.cluster.View().State(), time.Now()); len(all) > 0 {
			select {
			case transitions <- all:
			default: // the probes must go on meanwhile; the next round has the same transitions
			}
		}
		pause = probeRound
		if len(p.gateways) == 0 {
			pause = wait.Rest
		}
	}
}

// round probes the gateways that are due, and returns the changes of their health that this member proposes.
func (p *prober) round(state *fsm.State, now time.Time) (transitions []transition) {
	defer p.devices.Flush()
	p.followNetworks(state.Networks)
	p.followChecks(state, now)
	health, leads := p.health.Of(state), p.cluster.IsLeader()
	for k, h := range health.all {
		if leads && p.gateways[k] == nil {
			transitions = append(transitions, transition{Key: k, from: h})
		}
	}
	if len(p.gateways) == 0 {
		return transitions
	}
	p.devices.ExpectCertificates() // the answer to a call may arrive at any member
	hears := sync.OnceValue(func() bool { return p.hearsControls(now) })
	for k, g := range p.gateways {
		g.follow(health.Get(k), now)
		answers := p.echo(k.Device, g, now, leads, hears)
		p.call(k, g, now, answers)
		date := p.cluster.View().Clock().Now().UnixMilli()
		m, isChanged := g.transition(k, p.lastPresented(k), now, date)
		if g.isAboutToReturn(now) {
			p.devices.RenewStandby(k.Device) // it may have lost its path, and needs one before devices depend on the gateway
		}
		if !isChanged {
			m, isChanged = p.runChecks(k, g, answers, now, date)
		}
		if isChanged {
			transitions = append(transitions, m)
		}
	}
	return slices.DeleteFunc(transitions, func(m transition) bool {
		if m.suspicion == silent {
			return p.awaitsDoubted(m.Key)
		}
		return m.from.State == Down && m.to.State == Back && p.awaitsOthers(m.Key, now)
	})
}

// follow takes the health of a gateway from the log. A gateway that has left the network also fails the checks of its setup, which must
// not delay that verdict.
func (g *probed) follow(h Health, now time.Time) {
	if h.State != g.health.State || h.Since != g.health.Since {
		g.changed, g.missed, g.calls, g.revived = now, 0, 0, time.Time{}
	}
	g.health = h
}

// awaitsDoubted reports whether a silent gateway should stay up for a moment. If this member hears no device, the other gateways are about
// to be suspected, too, and devices must not switch to one of them.
func (p *prober) awaitsDoubted(k Key) bool {
	n, _ := p.nets.Network(k.Network)
	for a := range n.Gateways() {
		other := p.gateways[Key{k.Network, a}]
		if p.gateways[k].doubted >= 1 && other.doubted >= 1 && other.hasPath && other.health.works() && other.missed < missedProbes {
			return true
		}
	}
	return false
}

// awaitsOthers reports whether a gateway that answers again should stay down for a moment. If only the way to the gateways was broken,
// all are about to answer, and devices must not switch to the first.
func (p *prober) awaitsOthers(k Key, now time.Time) bool {
	g := p.gateways[k]
	n, _ := p.nets.Network(k.Network)
	for a := range n.Gateways() {
		other := p.gateways[Key{k.Network, a}]
		isLate := other.health.State == Down && other.revived.IsZero()
		if isLate && g.health.apart(other.health) <= togetherMS && now.Sub(g.revived) < returnWithin {
			return true
		}
	}
	return false
}

// followNetworks makes the list of gateways that of a state.
func (p *prober) followNetworks(nets *network.Set) {
	if nets == p.nets {
		return
	}
	next := map[Key]*probed{}
	for n := range nets.Networks() {
		for a := range n.Gateways() {
			k := Key{n.ID, a}
			next[k] = cmp.Or(p.gateways[k], &probed{})
		}
	}
	if !maps.Equal(next, p.gateways) {
		p.track(next)
	}
	p.nets, p.gateways = nets, next
}

// echo sends an ECHO to a gateway if it is due, and counts the one before. It reports whether the gateway answers.
func (p *prober) echo(device vl1.Address, g *probed, now time.Time, leads bool, hears func() bool) (answers bool) {
	silence, known := p.devices.Silence(device)
	if known && silence < probeAfter {
		g.missed, g.doubted = 0, 0
		return true
	}
	if g.health.State == Down && now.Sub(g.echoed) < probeAfter {
		return false
	}
	isOverdue := now.Sub(g.echoed) < silence // the ECHO before has had no answer
	g.hasPath, g.echoed = p.devices.Probe(device), now
	switch {
	case g.health.State == Down:
	case !g.hasPath && leads:
		g.missed += doubtfulProbe
	case !g.hasPath:
		g.missed = 0
	case !isOverdue:
		return true
	case hears():
		if g.doubted >= 1 { // the member was cut off for seconds, so the gateway gets the full time to answer
			g.missed = 0
		}
		g.missed, g.doubted = g.missed+1, 0
	default:
		g.missed, g.doubted = g.missed+doubtfulProbe, g.doubted+doubtfulProbe
	}
	return false
}

// hearsControls probes some other devices, and reports whether one has answered in the last rounds. It is also true if there is none.
func (p *prober) hearsControls(now time.Time) bool {
	if now.Sub(p.chosen) > controlsFor {
		p.controls, p.chosen = p.devices.HeardLately(maxControls), now
	}
	asked, heard := 0, false
	for _, a := range p.controls {
		if silence, known := p.devices.Silence(a); known && silence < 2*probeRound {
			heard = true
		}
		if p.devices.Probe(a) {
			asked++
		}
	}
	return heard || asked <= 1 // the silent gateway is among them
}

// call asks a gateway for its certificate if that is due.
func (p *prober) call(k Key, g *probed, now time.Time, answers bool) {
	if p.lastPresented(k).After(g.called) {
		g.calls = 0
	}
	isForeign := p.devices.IsForeign(k.Device)
	if now.Sub(g.called) < callEvery || !answers && !isForeign {
		return
	}
	if p.devices.AskForCertificate(k) {
		g.called = now
		g.calls++
	} else {
		g.calls = 0
	}
}

// transition returns the change of health that this member proposes, if any. presented is when the gateway last presented its certificate here.
func (g *probed) transition(k Key, presented, now time.Time, date int64) (transition, bool) {
	m := transition{Key: k, from: g.health, to: g.health}
	switch {
	case g.health.State == Down:
	case g.missed >= missedProbes && g.hasPath:
		m.suspicion = silent
	case g.missed >= missedProbes:
		m.suspicion, g.missed = unseen, 0 // another member is likely to have it, so do not ask in each round
	case g.calls > missedCalls:
		m.suspicion = left
	}
	isFresh := presented.After(g.changed) && now.Sub(presented) < 2*callEvery
	if !isFresh {
		g.revived = time.Time{}
	} else if g.revived.IsZero() {
		g.revived = now
	}
	if m.suspicion != notSuspected {
		m.to = g.health.afterFailure(date)
	} else if isFresh {
		m.to = g.health.afterAnswer(date)
	}
	return m, m.to != m.from
}

// isAboutToReturn reports whether a gateway that is down was asked for its certificate in this round, or has just presented it.
func (g *probed) isAboutToReturn(now time.Time) bool {
	return g.health.State == Down && (g.called.Equal(now) || g.revived.Equal(now))
}

// suspects returns the gateways of the transitions that the other members must confirm.
func suspects(transitions []transition) []transition {
	return slices.DeleteFunc(slices.Clone(transitions), func(m transition) bool { return m.suspicion == notSuspected })
}
