package controller

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// push is a message to a device that is not the answer to a request.
type push struct {
	ask         bool // only probe whether the device answers
	rollCall    bool // only ask for its certificate
	onlyRoutes  bool // not to a device that has confirmed the routes that it should have
	network     vl2.NetworkID
	device      vl1.Address
	refuse      vl1.ErrorCode // not 0: the device is no longer in the network
	deleted     bool          // the network is gone, and the device was in it
	key         vl1.PublicKey // of the device, if deleted or for a test
	revocations []byte        // not nil: a payload of NETWORK_CREDENTIALS; then network only selects the controller
	since       int64         // time of the log entry that caused the push, ms; 0: unknown

	request *packetpath.NetworkRequest // revocations also take its path; nil: none
	test    *testPacket                // not nil: only this is sent
}

const (
	followEvery = 100 * time.Millisecond
	cleanEvery  = time.Minute
)

// Started reports whether the root answers for all controllers in the log.
func (c *Controller) Started() bool { return c.started.Load() }

// follow watches the networks for changes, and notifies the devices that are attached here. Changes that arrive meanwhile are handled
// together in the next round.
func (c *Controller) follow(ctx context.Context, root *packetpath.Root) {
	state := c.view.State()
	f := &follower{Controller: c, ctx: ctx, root: root, old: state.Networks, shutOut: shutOut{}, outboxes: map[recipientOf]*outbox{}}
	f.lastReturn, f.certificateOffset, f.clockLead = lastReturn(state), state.Offsets.Certificates, c.clock.peek()-wait.Millis()
	f.gateways, f.switches = c.health.Of(state), map[vl2.NetworkID]*gatewaySwitch{}
	f.shutOut.load(state)
	c.anyShutOut.Store(len(f.shutOut) > 0)
	c.open(state.Networks, root)
	c.started.Store(true)
	tick, changed := wait.NextTick(followEvery), (<-chan struct{})(nil) // changed is set while the loop rests
	for cleaned := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case r := <-c.reminders:
			f.queueReminder(r)
			if changed != nil {
				tick, changed = wait.NextTick(followEvery), nil
			}
		case <-changed:
			tick, changed = wait.NextTick(followEvery), nil
		case now := <-tick:
			tick, changed = wait.NextTick(followEvery), nil
			state := c.view.State()
			if root.Fenced() {
				continue // it would send nothing
			}
			f.notify(state)
			if now.Sub(cleaned) > cleanEvery {
				cleaned = now
				f.shutOut.expire(state)
				c.counters.online.Store(int64(c.devices.expire(c.steady())))
			}
			if f.mayRest() {
				tick, changed = wait.NextTick(wait.Rest), c.view.Changed(state)
			}
		}
	}
}

// mayRest reports whether nothing is due within [wait.Rest], unless the log changes.
func (f *follower) mayRest() bool {
	for _, list := range f.shutOut {
		if len(list.unsent) > 0 {
			return false
		}
	}
	return len(f.repeats)+len(f.switches)+len(f.outboxes) == 0
}

type follower struct {
	*Controller
	ctx        context.Context
	root       *packetpath.Root
	old        *network.Set // the state that devices were last notified of
	lastReturn int64        // when a member last came up in that state, ms
	shutOut    shutOut
	outboxes   map[recipientOf]*outbox
	gateways   *gateway.HealthTable // that devices were last notified of
	switches   map[vl2.NetworkID]*gatewaySwitch
	repeats    []repeat // ascending by time

	lansChecked time.Time

	certificateOffset int64 // of that state
	clockLead         int64 // of the clock over [wait.Millis], in the last round
}

// send queues a push that the last change has caused, if the device is attached here.
func (f *follower) send(p push) {
	if f.root.Reaches(p.device) {
		p.since = f.changedAt()
		f.enqueue(p)
	} else {
		f.rerouter.forget(f.devices.find(deviceKey{p.network, p.device}))
	}
}

// changedAt returns the time of the last change, as certificates count it.
func (f *follower) changedAt() int64 {
	if f.old.ChangedAt() == 0 {
		return 0
	}
	return f.view.State().CertificateTimeAt(f.old.ChangedAt())
}

func (f *follower) enqueue(p push) {
	select {
	case f.pushes <- p:
	case <-f.ctx.Done():
	}
}

// notify sends devices what is new in a state.
func (f *follower) notify(state *fsm.State) {
	if state.Networks != f.old {
		f.changes(state)
	}
	f.followGateways(state, time.Now())
	f.checkLANs(state, time.Now())
	f.followTime(state)
	f.pushAgain(wait.Millis())
	if up := lastReturn(state); up != f.lastReturn {
		f.lastReturn = up
		if state.Feature() < network.HorizonLevel { // the member may have signed later certificates while it was away
			for id := range f.shutOut {
				f.shutOut.repeat(id, state.CertificateTime())
			}
		}
	}
	for _, id := range f.oldClients.overtaken(state) { // devices with a new certificate refuse those that stood still
		f.spreader.add(id, 0, nil)
	}
	f.anyShutOut.Store(len(f.shutOut) > 0)
	f.revoke(wait.Millis())
}

// lastReturn returns when a member last came up, in ms.
func lastReturn(state *fsm.State) (last int64) {
	for i := range state.Members {
		last = max(last, state.Members[i].Up)
	}
	return last
}

// changes notifies the devices that a change affects.
func (f *follower) changes(state *fsm.State) {
	old, next := f.old, state.Networks
	f.old = next
	f.open(next, f.root)
	forgotten := f.shutOut.update(old, state)
	for n := range next.Networks() {
		was, existed := old.Network(n.ID)
		if existed && was != n && (was.Network != n.Network || !slices.Equal(was.Bridges, n.Bridges)) {
			f.spreader.add(n.ID, f.changedAt(), nil)
			f.repeatNetwork(was, n)
		}
		if !existed || was.Public && !n.Public { // its devices did not get the revocations, or did not need them
			f.shutOut.repeat(n.ID, state.CertificateTime())
		}
	}
	f.revoke(wait.Millis()) // before the pushes, which take seconds after a large change
	for d := range next.ChangedDevices(old.Changed()) {
		was, _ := old.Device(d.Network, d.Address)
		if gateway.ChangesRoutes(next, was, d) {
			f.spreader.add(d.Network, f.changedAt(), nil)
		}
		switch {
		case d.Authorized:
			f.send(push{network: d.Network, device: d.Address})
			f.repeatDevice(next, was, d)
		case was != nil && was.Authorized:
			f.send(push{network: d.Network, device: d.Address, refuse: vl1.ErrorAccessDenied})
		}
	}
	for _, d := range forgotten {
		if n, ok := next.Network(d.network); ok && n.HasGateway(d.device) {
			f.spreader.add(n.ID, f.changedAt(), nil)
		}
		f.send(push{network: d.network, device: d.device, refuse: vl1.ErrorAccessDenied})
	}
	for n := range old.Networks() {
		if _, ok := next.Network(n.ID); !ok {
			f.spreader.add(n.ID, f.changedAt(), old)
		}
	}
}

// deliver sends a push once the root answers. A member that returns from a partition is fenced for a moment, just when it has the most to
// push. A configuration also waits until a member that has just started knows the time: it could be older than the one that the device has.
func (w *worker) deliver(ctx context.Context, p *push) {
	const every = 10 * time.Millisecond
	root := w.root.Load()
	ready := func() bool { return !root.Fenced() && (!p.configures() || !w.clock.doubtful()) }
	if ready() || wait.Until(ctx, every, ready) {
		w.push(p)
	}
}

// configures reports whether the push sends a configuration.
func (p *push) configures() bool {
	return p.deleted || !p.ask && !p.rollCall && p.test == nil && p.revocations == nil && p.refuse == 0
}

// push sends one push. It uses the current configuration, which may be newer than the push.
func (w *worker) push(p *push) {
	if p.ask {
		w.out.Ask(p.device)
		return
	}
	if p.test != nil {
		w.sendTest(p)
		return
	}
	signer := w.signer(p.network)
	if signer == nil {
		return
	}
	if p.rollCall {
		w.call(p)
		return
	}
	if p.revocations != nil {
		w.sent(w.out.PushRevocations(signer.Address, p.device, p.request, p.revocations), &w.counters.Revoked, p)
		return
	}
	if p.deleted {
		w.empty(p, signer)
	}
	if p.refuse != 0 {
		w.sent(w.pushRefusal(p), &w.counters.ShutOut, p)
		return
	}
	state := w.view.State()
	nets := state.Networks
	n, ok := nets.Network(p.network)
	d, known := nets.Device(p.network, p.device)
	now := w.date()
	if !ok || !known || !d.HasAccess(now) || !d.HasKey { // without a key, it has never sent a request
		return
	}
	id := vl1.Identity{Address: d.Address, Key: d.Key}
	if nets.News(n, d, &id, now) {
		select {
		case w.news <- network.Asked{Network: p.network, Device: id}: // it needs an address; the assignment causes another push
		default:
		}
	}
	seen := w.devices.get(deviceKey{p.network, p.device})
	to := &recipient{id: id, record: d.At(now), state: state, plain: seen.plain.Load()}
	wanted, _ := w.routesOf(state, n, to.record)
	if p.onlyRoutes && seen.routes.Load().holds(wanted) {
		return
	}
	w.callBeforePush(seen, p)
	to.routes = w.rerouter.forPush(seen, wanted, w.isInTouch(seen))
	sent := true
	chunks(to, w.configure(n, to, seen, pushed, signer), signer, func(chunk []byte) {
		sent = w.out.Push(signer.Address, p.device, vl1.VerbNetworkConfig, chunk) && sent
	})
	if sent || w.steady()-seen.asked.Load() < askEvery { // a device that has just come may not be attached yet
		w.awaitConfirmation(deviceKey{p.network, p.device}, seen, to.routes)
	}
	w.sent(sent, &w.counters.Pushed, p)
}

// sent counts a successful push, and records its delay since the log entry.
func (w *worker) sent(ok bool, counter *uint64, p *push) {
	if !ok {
		return
	}
	atomic.AddUint64(counter, 1)
	if p.since != 0 {
		w.counters.delay(w.clock.peek() - p.since)
	}
}

// empty sends a configuration without addresses and routes, in which no frame passes. Otherwise devices would keep their last
// configuration, and continue to use the deleted network.
func (w *worker) empty(p *push, signer *vl1.SecretIdentity) {
	n := &network.Entry{Network: &network.Network{ID: p.network, NoBroadcast: true, Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})}}
	record := &network.Device{Network: p.network, Address: p.device}
	seen := w.devices.get(deviceKey{p.network, p.device})
	to := &recipient{id: vl1.Identity{Address: p.device, Key: p.key}, record: record, time: w.issue(seen, record, 0)}
	to.membership.issued = 1 // void, so that it is of no use if the network is created again
	chunks(to, configuration(n, to, to.time, signer), signer, func(chunk []byte) {
		w.out.Push(signer.Address, p.device, vl1.VerbNetworkConfig, chunk)
	})
}
