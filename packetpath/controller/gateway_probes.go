package controller

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Two members probe a gateway: the one that serves it, and its standby. An ECHO shows that it runs. A call for its certificate shows that
// it is still in the network. What a member finds here is only a suspicion: see gateway_verdicts.go.

const (
	probeRound   = 250 * time.Millisecond // clients answer six ECHOs a second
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
	health  gatewayHealth // in the log
	changed time.Time     // when this member noticed that health
	missed  float64       // ECHOs in a row
	hasPath bool
	echoed  time.Time
	called  time.Time
	calls   int       // without an answer
	revived time.Time // when it first answered after it went down
}

// signs are the times at which gateways last presented their certificate. Any goroutine may use it.
type signs struct {
	mu   sync.Mutex // guards the maps
	last map[deviceKey]time.Time
	busy map[vl1.Address]time.Time // until when a gateway may be silent, because it removes routes
}

// note records a sign of a device, if it is a gateway.
func (s *signs) note(k deviceKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, isGateway := s.last[k]; isGateway {
		s.last[k] = time.Now()
	}
}

func (s *signs) of(k deviceKey) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last[k]
}

// excuse lets a device be silent for a time from now, if it is a gateway.
func (s *signs) excuse(device vl1.Address, lasts time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if until, isGateway := s.busy[device]; isGateway && lasts > 0 && time.Until(until) < lasts {
		s.busy[device] = time.Now().Add(lasts + probeAfter)
	}
}

func (s *signs) isExcused(device vl1.Address) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.busy[device])
}

// follow makes it record the signs of these gateways only.
func (s *signs) follow(gateways map[deviceKey]*probed) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, busy := map[deviceKey]time.Time{}, map[vl1.Address]time.Time{}
	for k := range gateways {
		last[k], busy[k.device] = s.last[k], s.busy[k.device]
	}
	s.last, s.busy = last, busy
}

// prober probes the gateways of all networks. One goroutine owns it.
type prober struct {
	*Controller
	root     *packetpath.Root
	out      *packetpath.Messenger
	nets     *network.Set // from which gateways was made
	gateways map[deviceKey]*probed

	// controls are other devices. They are probed beside a silent gateway, to show that this member can hear at all.
	controls []vl1.Address
	chosen   time.Time

	lansChecked time.Time
}

// probeGateways probes gateways, and has their health logged, until ctx ends.
func (c *Controller) probeGateways(ctx context.Context, root *packetpath.Root) {
	var judging sync.WaitGroup
	defer judging.Wait()
	motions := make(chan []motion)
	judging.Go(func() { c.judgeGateways(ctx, motions) })
	p := &prober{Controller: c, root: root, out: root.NewMessenger()}
	for pause := wait.Rest; wait.Tick(ctx, pause); {
		if all := p.round(c.view.State(), time.Now()); len(all) > 0 {
			select {
			case motions <- all:
			default: // the probes must go on meanwhile; the next round has the same motions
			}
		}
		if pause = probeRound; len(p.gateways) == 0 {
			pause = wait.Rest
		}
	}
}

// round probes the gateways that are due, and returns the changes of their health that this member proposes.
func (p *prober) round(state *fsm.State, now time.Time) (motions []motion) {
	defer p.out.Flush()
	p.followNetworks(state.Networks)
	health, leads := p.gatewayHealth(state), p.cluster.IsLeader()
	for k, h := range health {
		if leads && p.gateways[k] == nil {
			motions = append(motions, motion{deviceKey: k, from: h})
		}
	}
	if len(p.gateways) == 0 {
		return motions
	}
	p.expectCertificates() // the answer to a call may arrive at any member
	p.checkLANs(state, now)
	hears := sync.OnceValue(func() bool { return p.hearsControls(now) })
	for k, g := range p.gateways {
		if h := health[k]; h != g.health {
			g.health, g.changed, g.missed, g.calls, g.revived = h, now, 0, 0, time.Time{}
		}
		answers := p.echo(k.device, g, now, leads, hears)
		p.call(k, g, now, answers)
		if m, ok := g.motion(k, p.signs.of(k), now, p.date()); ok {
			motions = append(motions, m)
		}
	}
	return slices.DeleteFunc(motions, func(m motion) bool { return m.to.State == gatewayBack && p.awaitsOthers(m.deviceKey, now) })
}

// awaitsOthers reports whether a gateway that answers again should stay down for a moment. If only the way to the gateways was broken,
// all are about to answer, and devices must not switch to the first.
func (p *prober) awaitsOthers(k deviceKey, now time.Time) bool {
	g := p.gateways[k]
	n, _ := p.nets.Network(k.network)
	for a := range n.Gateways() {
		other := p.gateways[deviceKey{k.network, a}]
		isLate := other.health.State == gatewayDown && other.revived.IsZero()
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
	next := map[deviceKey]*probed{}
	for n := range nets.Networks() {
		for a := range n.Gateways() {
			k := deviceKey{n.ID, a}
			if next[k] = p.gateways[k]; next[k] == nil {
				next[k] = &probed{}
			}
		}
	}
	if !maps.Equal(next, p.gateways) {
		p.signs.follow(next)
	}
	p.nets, p.gateways = nets, next
}

// echo sends an ECHO to a gateway if it is due, and counts the one before. It reports whether the gateway answers.
func (p *prober) echo(device vl1.Address, g *probed, now time.Time, leads bool, hears func() bool) (answers bool) {
	silence, known := p.root.Silence(device)
	if known && silence < probeAfter {
		g.missed = 0
		return true
	}
	if g.health.State == gatewayDown && now.Sub(g.echoed) < probeAfter {
		return false
	}
	isOverdue := now.Sub(g.echoed) < silence // the ECHO before has had no answer
	g.hasPath, g.echoed = p.out.Probe(device), now
	switch {
	case g.health.State == gatewayDown:
	case !g.hasPath && leads:
		g.missed += doubtfulProbe
	case !g.hasPath:
		g.missed = 0
	case !isOverdue:
		return true
	case hears():
		g.missed++
	default:
		g.missed += doubtfulProbe
	}
	return false
}

// hearsControls probes some other devices, and reports whether one has answered in the last rounds. It is also true if there is none.
func (p *prober) hearsControls(now time.Time) bool {
	if now.Sub(p.chosen) > controlsFor {
		p.controls, p.chosen = p.root.HeardLately(maxControls), now
	}
	asked, heard := 0, false
	for _, a := range p.controls {
		if silence, known := p.root.Silence(a); known && silence < 2*probeRound {
			heard = true
		}
		if p.out.Probe(a) {
			asked++
		}
	}
	return heard || asked <= 1 // the silent gateway is among them
}

// call asks a gateway for its certificate if that is due.
func (p *prober) call(k deviceKey, g *probed, now time.Time, answers bool) {
	if p.signs.of(k).After(g.called) {
		g.calls = 0
	}
	isForeign := p.upstream != nil && p.upstream(k.device) != nil // it gets no ECHOs
	if now.Sub(g.called) < callEvery || !answers && !isForeign {
		return
	}
	if p.out.PushRefusal(k.device, k.network, vl1.ErrorNeedMembership) {
		g.called = now
		g.calls++
	} else {
		g.calls = 0
	}
}

// motion returns the change of health that this member proposes, if any. sign is when the gateway last presented its certificate here.
func (g *probed) motion(k deviceKey, sign, now time.Time, date int64) (motion, bool) {
	m := motion{deviceKey: k, from: g.health, to: g.health}
	switch {
	case g.health.State == gatewayDown:
	case g.missed >= missedProbes && g.hasPath:
		m.suspicion = silent
	case g.missed >= missedProbes:
		m.suspicion, g.missed = unseen, 0 // another member is likely to have it, so do not ask in each round
	case g.calls > missedCalls:
		m.suspicion = left
	}
	isFresh := sign.After(g.changed) && now.Sub(sign) < 2*callEvery
	if !isFresh {
		g.revived = time.Time{}
	} else if g.revived.IsZero() {
		g.revived = now
	}
	if m.suspicion != notSuspected {
		m.to = g.health.afterFailure(date)
	} else if isFresh {
		m.to = g.health.afterSign(date)
	}
	return m, m.to != m.from
}

// suspects returns the gateways of the motions that need the word of the other members.
func suspects(motions []motion) []motion {
	return slices.DeleteFunc(slices.Clone(motions), func(m motion) bool { return m.suspicion == notSuspected })
}
