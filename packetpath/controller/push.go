package controller

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// deliverNext makes the next attempt of a priority, or finds devices that need one. It reports whether there was anything to do.
func (w *worker) deliverNext(ctx context.Context, p priority) bool {
	if a, ok := w.deliveries.take(p, time.Now()); ok {
		w.deliver(ctx, &a)
		return true
	}
	targets, ok := w.deliveries.walkOn(p, w.view)
	if p == priorityBulk && len(targets) >= walkStep/2 {
		w.callHelper()
	}
	if len(targets) > 0 {
		w.deliveries.toTargets(slices.DeleteFunc(targets, func(t target) bool { return !w.reaches(t.deviceKey) || w.hasConfirmed(t) }))
	}
	return ok
}

// reaches reports whether a device is attached here. If it is not, another member may change its routes, so this one forgets them.
func (c *Controller) reaches(k deviceKey) bool {
	if c.root.Load().Reaches(k.device) {
		return true
	}
	c.rerouter.forget(c.devices.find(k))
	return false
}

// hasConfirmed reports whether a device has confirmed a configuration that covers a cause, because it got one for another reason.
func (w *worker) hasConfirmed(t target) bool {
	seen := w.devices.find(t.deviceKey)
	return seen != nil && seen.confirmed.Load() > t.serial && t.reason != reasonDeletion
}

// awaitRoot waits until the root answers, and reports whether it does. A member that returns from a partition is fenced for a moment, just
// when it has the most to push. A configuration also waits until a member that has just started knows the time, because it could be older
// than the one that the device has.
func (w *worker) awaitRoot(ctx context.Context, needsTime bool) bool {
	const every = 10 * time.Millisecond
	root := w.root.Load()
	ready := func() bool { return !root.Fenced() && (!needsTime || !w.clock.doubtful()) }
	return ready() || wait.Until(ctx, every, ready)
}

// deliver sends a device what the present state has for it: a configuration, or a refusal.
func (w *worker) deliver(ctx context.Context, a *attempt) {
	onlyRefusal := a.reasons == reasonSet(0).with(reasonRefusal)
	if !w.awaitRoot(ctx, !onlyRefusal) {
		return
	}
	state, signer := w.view.State(), w.signer(a.network)
	d, known := state.Networks.Device(a.network, a.device)
	switch {
	case signer == nil:
		w.deliveries.end(a)
	case known && d.HasAccess(w.date()) && d.HasKey && !onlyRefusal: // without a key, it has never sent a request
		w.pushConfiguration(ctx, a, state, d, signer)
	case a.reasons.has(reasonDeletion):
		w.pushDeletion(ctx, a, signer)
	case a.reasons.has(reasonRefusal):
		w.pushShutOut(ctx, a, state, signer)
	default:
		w.deliveries.end(a)
	}
}

// unknownRoutesPause is the pause between two attempts while this member waits to learn the routes of a device.
const unknownRoutesPause = 500 * time.Millisecond

func (w *worker) pushConfiguration(ctx context.Context, a *attempt, state *fsm.State, d *network.Device, signer *vl1.SecretIdentity) {
	n, _ := state.Networks.Network(a.network)
	now, seen := w.date(), w.devices.get(a.deviceKey)
	record := reach.At(n.Network, d, now)
	to := &recipient{id: vl1.Identity{Address: d.Address, Key: d.Key}, record: record, state: state, plain: seen.software().plain}
	plan := w.planRoutes(state, n, to.record, seen)
	w.announceHops(ctx, a.deviceKey, &plan)
	held, bindings := w.heldRoutes(seen, state, n, to.record, &plan), digestOfBindings(plan.bindings)
	switch {
	case a.reasons.onlyRoutes() && held.areRight(plan.toward(held.routes)) && seen.bindings.suffice(bindings):
		seen.unknownSince.Store(0) // the device may ask another member meanwhile, so a later push must wait in full
		w.deliveries.end(a)
		return
	case a.reasons == reasonSet(0).with(reasonDropList) && held.isInDoubt(): // the revocations must do until it asks
		w.dropLists.of(a.network).notePartial()
		seen.unknownSince.Store(0)
		w.deliveries.end(a)
		return
	case held.awaitsRequest && w.out.IsElsewhere(a.device): // its requests go there, so the wait would end without one
		w.rerouter.forget(seen)
		w.deliveries.end(a)
		return
	case held.awaitsRequest:
		w.deliveries.postpone(a, time.Now().Add(unknownRoutesPause))
		return
	}
	if state.Networks.News(n, d, &to.id, now) {
		select {
		case w.news <- network.Asked{Network: a.network, Device: to.id}: // it needs an address; the assignment causes another push
		default:
		}
	}
	w.callBeforePush(seen, a.deviceKey)
	to.routes, to.bindings = w.rerouter.forPush(seen, held, &plan), plan.bindings
	seen.bindings.pushed(bindings, a.update)
	w.noteHopUser(a.deviceKey, &plan, to.routes)
	to.space = w.space
	config := w.configure(n, to, seen, pushed, signer)
	w.deliveries.carries(a, to.edition)
	sent := w.sendConfiguration(a, to.routes, config, signer)
	w.count(ctx, a, sent, &w.counters.Pushed)
	if hasJustCome := w.steady()-seen.asked.Load() < askEvery; !sent && !hasJustCome { // one that has may not be attached yet
		w.rerouter.forget(seen)
		w.deliveries.end(a)
		return
	}
	if a.reasons.has(reasonAddress) {
		w.announceMoved(n.Network, to, seen.software().isAndroid)
	}
	if !a.isRetry && to.routes.takes > 0 && w.monitor != nil {
		w.monitor.AllowSilence(a.device, to.routes.takes)
	}
	if plan.isOnsite && !a.isRetry && !a.reasons.has(reasonCheck) {
		w.askForAddresses(state, n, a.device)
	}
	if sent {
		w.remindAfterPush(a.deviceKey, seen)
		w.deliveries.sent(a, to.routes.takes, time.Now())
	} else {
		w.deliveries.notAttached(a, to.routes.takes, time.Now())
	}
}

// sendConfiguration sends a push, and reports whether the device is attached here. A push to a whole network goes without a signature, as
// answers do. The device then confirms the ID of the packet. That ID has no room for the digest of routes that need a confirmation.
func (w *worker) sendConfiguration(a *attempt, routes *routeState, config vl2.Dictionary, signer *vl1.SecretIdentity) (sent bool) {
	if a.reasons.priority() == priorityBulk && !routes.pending {
		if chunk, fits := vl2.AppendUnsignedChunk(w.space.chunk, a.network, config); fits {
			if packet, ok := w.out.PushWithID(signer.Address, a.device, vl1.VerbNetworkConfig, chunk); ok {
				w.deliveries.alsoConfirmedBy(a, uint32(packet))
				return true
			}
		}
	}
	sent = true
	vl2.Chunks(a.network, routes.updateID(a.update), config, signer, func(chunk []byte) {
		sent = w.out.Push(signer.Address, a.device, vl1.VerbNetworkConfig, chunk) && sent
	})
	return sent
}

// pushDeletion tells a device that its network is gone. A device that was in it first gets a configuration without addresses and routes, in
// which no frame passes. Otherwise it would keep its last configuration, and continue to use the network.
func (w *worker) pushDeletion(ctx context.Context, a *attempt, signer *vl1.SecretIdentity) {
	if a.formerKey != nil {
		dropAll := vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})
		n := &network.Entry{Network: &network.Network{ID: a.network, NoBroadcast: true, Rules: dropAll}}
		record := &network.Device{Network: a.network, Address: a.device}
		seen := w.devices.get(a.deviceKey)
		to := &recipient{id: vl1.Identity{Address: a.device, Key: *a.formerKey}, record: record, time: w.issue(seen, record, 0)}
		to.membership.issued = 1 // void, so that it is of no use if the network is created again
		vl2.Chunks(a.network, uint64(a.update), configuration(n, to, to.time, signer), signer, func(chunk []byte) {
			w.out.Push(signer.Address, a.device, vl1.VerbNetworkConfig, chunk)
		})
	}
	sent := w.out.PushRefusal(a.device, a.network, vl1.ErrorNotFound)
	w.count(ctx, a, sent, &w.counters.ShutOut)
	if sent && a.formerKey != nil {
		w.deliveries.sent(a, 0, time.Now())
	} else {
		w.deliveries.end(a)
	}
}

// count counts a push, if it was sent.
func (w *worker) count(ctx context.Context, a *attempt, sent bool, counter *uint64) {
	if !sent {
		return
	}
	w.countSince(a.since, counter)
	w.logPush(ctx, a)
	if a.isRetry {
		w.counters.retries.Add(1)
		return
	}
	for r := range a.reasons.all {
		w.counters.byReason[r].Add(1)
	}
}

func (c *Controller) logPush(ctx context.Context, a *attempt) {
	if !c.out.Enabled(ctx, slog.LevelDebug) {
		return // the arguments would be allocated
	}
	c.out.Debug("pushed to a device", "network", a.network, "peer", a.device, "reason", a.reasons.String(), "retry", a.isRetry)
}

// countSince counts a message, and records its delay since the log entry. since is 0 without one.
func (w *worker) countSince(since int64, counter *uint64) {
	atomic.AddUint64(counter, 1)
	if since != 0 {
		w.counters.delay(w.clock.peek() - since)
	}
}

// confirmation is the answer of a device to a push.
type confirmation struct {
	deviceKey
	update uint64
}

var _ packetpath.ReportReceiver = (*Controller)(nil)

// Configured implements [packetpath.ReportReceiver].
func (c *Controller) Configured(device vl1.Address, id vl2.NetworkID, update uint64) {
	if update>>32 == receiptMark {
		select {
		case c.receipts <- receipt{recipientOf{id.Controller(), device}, uint32(update)}:
		default: // the revocations are repeated
		}
		return
	}
	select {
	case c.confirmations <- confirmation{deviceKey{id, device}, update}:
	default: // the push is repeated
	}
}

// readConfirmation ends a delivery. A device that has confirmed an interim step gets the wanted routes next.
func (w *worker) readConfirmation(c confirmation) {
	done, isCurrent := w.deliveries.confirm(c.deviceKey, uint32(c.update))
	seen := w.devices.find(c.deviceKey)
	if seen == nil {
		return
	}
	seen.bindings.confirmed(uint32(c.update))
	if isCurrent {
		seen.confirmed.Store(done.built)
		seen.confirm(done.edition)
		for _, update := range done.updates { // an unsigned push is confirmed by the ID of its packet
			seen.bindings.confirmed(update)
		}
	}
	if w.rerouter.confirm(seen, c.network, c.update) {
		w.deliveries.toDevice(c.deviceKey, reasonReroute, 0, time.Now())
	}
}
