package controller

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A client knows its routes by their target alone. If a configuration gives a target another gateway, the system keeps the old one for
// good. So the target must leave the configuration first:
//
//	held       192.168.7.0/24 via A
//	interim    no route to it            repeated until the device confirms it
//	wanted     192.168.7.0/24 via B
//
// Other prefixes that carry the traffic in between would make it slower: on Linux, a client stands still for a second for each route that
// it removes. They could not stay either, because they would go before the device's own way to a LAN with that range.
//
// The revision of a configuration has a digest of its routes in the upper half. Each request names the revision that the device holds, so
// any member can tell whether the device needs an interim step.

const (
	removalTakes = time.Second          // for each route
	repeatAfter  = 3 * removalTakes / 2 // doubles with each repetition
	maxRepeats   = 5                    // after that, the next request of the device goes on

	maxEarlier    = 4 * vl2.MaxRoutes
	maxKnownLists = 4096
)

// delivery is what a member knows of the routes that a device holds. It is immutable. nil stands for a device that may hold any.
type delivery struct {
	routes  []vl2.Route // of the last configuration
	digest  uint32      // of routes; 0: none of them has a gateway
	interim bool        // other routes must follow

	// The following are set until the device has confirmed that configuration.
	sent    int           // how often it was sent
	takes   time.Duration // for which the device may stand still
	earlier []vl2.Route   // which the device may hold instead
	unknown bool          // it may hold any instead
}

func digestOf(routes []vl2.Route) uint32 {
	b := make([]byte, 0, 512)
	for _, r := range routes {
		b, _ = r.Target.AppendBinary(b) // these never fail
		b, _ = r.Via.AppendBinary(append(b, byte(r.Via.BitLen())))
	}
	return max(crc32.ChecksumIEEE(b), 1)
}

// holding returns the state of a device that holds these routes.
func holding(routes []vl2.Route) *delivery {
	if !slices.ContainsFunc(routes, gateway.HasGateway) {
		return &delivery{routes: routes}
	}
	return &delivery{routes: routes, digest: digestOf(routes)}
}

func (d *delivery) isPending() bool { return d != nil && d.sent > 0 }

// holds reports whether the device needs no configuration to have these routes.
func (d *delivery) holds(routes []vl2.Route) bool {
	if d == nil {
		return !slices.ContainsFunc(routes, gateway.HasGateway)
	}
	return !d.isPending() && d.digest == holding(routes).digest
}

// conflicts reports whether the device would ignore a route, because it may have another way to the target.
func (d *delivery) conflicts(r vl2.Route) bool {
	if d == nil || d.unknown {
		return gateway.HasGateway(r)
	}
	differs := func(held vl2.Route) bool { return held.Target == r.Target && held.Via != r.Via }
	return slices.ContainsFunc(d.routes, differs) || slices.ContainsFunc(d.earlier, differs)
}

// next returns the state after the next configuration on the way to the wanted routes.
func (d *delivery) next(wanted []vl2.Route) *delivery {
	next := holding(wanted)
	if next.digest != 0 && d.holds(wanted) {
		return d
	}
	if slices.ContainsFunc(wanted, d.conflicts) {
		routes := slices.DeleteFunc(slices.Clone(wanted), d.conflicts)
		// Another member may get further with the device than this one, and give it the wanted routes.
		next = &delivery{routes: routes, digest: digestOf(routes), interim: true, earlier: slices.Clone(wanted)}
	}
	if next.digest == 0 && (d == nil || d.digest == 0 && !d.isPending()) {
		return nil
	}
	if d != nil && d.digest == next.digest {
		next.sent = d.sent
	}
	next.sent++
	next.takes = d.timeToRemove(wanted, next.routes)
	return next.orElse(d)
}

// orElse notes that the device may hold the routes of another state instead. d must not be shared yet.
func (d *delivery) orElse(other *delivery) *delivery {
	if other == nil || other.unknown || len(d.earlier)+len(other.earlier) > maxEarlier {
		d.earlier, d.unknown = nil, true
		return d
	}
	for _, r := range slices.Concat(other.routes, other.earlier) {
		if !slices.Contains(d.earlier, r) {
			d.earlier = append(d.earlier, r)
		}
	}
	return d
}

// timeToRemove returns how long a device needs for the routes that the next configuration lacks. Without a state, it may have the wanted.
func (d *delivery) timeToRemove(wanted, next []vl2.Route) (takes time.Duration) {
	held := wanted
	if d != nil && !d.unknown {
		held = gateway.FirstOfEachTarget(slices.Concat(d.routes, d.earlier))
	}
	for _, r := range held {
		switch {
		case slices.ContainsFunc(next, func(kept vl2.Route) bool { return kept.Target == r.Target }):
		case r.Target.Bits() == 0: // clients install it as two halves
			takes += 2 * removalTakes
		default:
			takes += removalTakes
		}
	}
	return takes
}

// revision returns the revision of a configuration with these routes.
func (d *delivery) revision(n *network.Network) uint64 {
	if d == nil || d.digest == 0 {
		return n.Revision
	}
	return uint64(d.digest)<<32 | uint64(uint32(n.Revision))
}

// awaitedBit marks the ID of an update whose confirmation matters. The upper half of the ID is the digest.
const awaitedBit = 2

// updateID returns a new ID for a configuration with these routes. The device confirms a push with it.
func (d *delivery) updateID() uint64 {
	if !d.isPending() {
		return rand.Uint64()&^awaitedBit | 1
	}
	return uint64(d.digest)<<32 | uint64(rand.Uint32()) | awaitedBit
}

// rerouter takes devices to their routes. Any goroutine may use it.
type rerouter struct {
	mu    sync.Mutex              // guards known, and all changes of [device.routes]
	known map[routeList]*delivery // lists that devices hold; they share them
}

type routeList struct {
	network vl2.NetworkID
	digest  uint32
}

// settled returns the shared state of devices that hold the routes of d. It is called with mu held.
func (r *rerouter) settled(id vl2.NetworkID, d *delivery) *delivery {
	if d.digest == 0 {
		return nil // so a network without gateways needs no state
	}
	key := routeList{id, d.digest}
	if r.known[key] == nil {
		if r.known == nil || len(r.known) >= maxKnownLists {
			r.known = map[routeList]*delivery{}
		}
		r.known[key] = &delivery{routes: d.routes, digest: d.digest}
	}
	return r.known[key]
}

// heldBy returns the state that a request shows. It is called with mu held.
func (r *rerouter) heldBy(q *vl2.Request, n *network.Network, last *delivery, wanted []vl2.Route) *delivery {
	var held *delivery
	switch digest := uint32(q.Revision >> 32); {
	case q.Revision == 0: // it has no configuration
		held = &delivery{}
	case digest == 0 && q.Revision == n.Revision && len(n.GatewayRoutes) == 0: // from a version without digests
		held = r.settled(n.ID, holding(wanted))
	case digest == 0:
	case last != nil && digest == last.digest:
		return r.settled(n.ID, last)
	case digest == digestOf(wanted):
		held = r.settled(n.ID, holding(wanted))
	default:
		held = r.known[routeList{n.ID, digest}]
	}
	if held == nil || last == nil {
		return held
	}
	unsure := &delivery{routes: held.routes, digest: held.digest, sent: 1} // a push may have overtaken the request
	return unsure.orElse(last)
}

// forAnswer returns the routes that answer a request.
func (r *rerouter) forAnswer(seen *device, q *vl2.Request, n *network.Network, wanted []vl2.Route) *delivery {
	if q.Revision>>32 == 0 && seen.routes.Load() == nil && !slices.ContainsFunc(wanted, gateway.HasGateway) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.heldBy(q, n, seen.routes.Load(), wanted).next(wanted)
	seen.routes.Store(next)
	return next
}

// isInTouch reports whether a device has had its last configuration from this member, as far as that can tell.
func (c *Controller) isInTouch(seen *device) bool {
	return c.steady()-max(seen.asked.Load(), seen.configured.Load()) < onlineFor
}

// forPush returns the routes of a push. isCurrent is false if the device may have had configurations from another member meanwhile.
func (r *rerouter) forPush(seen *device, wanted []vl2.Route, isCurrent bool) *delivery {
	if seen.routes.Load() == nil && !slices.ContainsFunc(wanted, gateway.HasGateway) {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	last := seen.routes.Load()
	if !isCurrent {
		last = nil
	}
	next := last.next(wanted)
	seen.routes.Store(next)
	return next
}

// forget is for a device that this member cannot tell of a change. Another member may do so.
func (r *rerouter) forget(seen *device) {
	if seen == nil || seen.routes.Load() == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	seen.routes.Store(nil)
}

// confirm notes that a device has applied an update, and reports whether other routes must follow.
func (r *rerouter) confirm(seen *device, id vl2.NetworkID, update uint64) (more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := seen.routes.Load()
	if !last.isPending() || last.digest != uint32(update>>32) {
		return false
	}
	seen.routes.Store(r.settled(id, last))
	return last.interim
}

// confirmation is the answer of a device to a push.
type confirmation struct {
	deviceKey
	update uint64
}

var _ packetpath.ReportReceiver = (*Controller)(nil)

// Configured implements [packetpath.ReportReceiver].
func (c *Controller) Configured(device vl1.Address, id vl2.NetworkID, update uint64) {
	if update&awaitedBit == 0 {
		return
	}
	select {
	case c.confirmations <- confirmation{deviceKey{id, device}, update}:
	default: // the push is repeated
	}
}

// readConfirmation sends the wanted routes to a device that has confirmed an interim step.
func (w *worker) readConfirmation(c confirmation) {
	if seen := w.devices.find(c.deviceKey); seen != nil && w.rerouter.confirm(seen, c.network, c.update) {
		w.push(&push{network: c.network, device: c.device})
	}
}

// pushUnlessConfirmed pushes the configuration of a device after a pause, unless its routes have another state by then.
func (c *Controller) pushUnlessConfirmed(k deviceKey, seen *device, d *delivery, pause time.Duration) {
	time.AfterFunc(pause, func() {
		if seen.routes.Load() != d {
			return
		}
		select {
		case c.repeats <- push{network: k.network, device: k.device}:
		default: // the next request goes on
		}
	})
}

// awaitConfirmation plans the repetition of a push that changes routes.
func (c *Controller) awaitConfirmation(k deviceKey, seen *device, d *delivery) {
	if d.isPending() && d.sent == 1 && c.monitor != nil {
		c.monitor.AllowSilence(k.device, d.takes)
	}
	if d.isPending() && d.sent <= maxRepeats {
		c.pushUnlessConfirmed(k, seen, d, max(d.takes, repeatAfter<<(d.sent-1)))
	}
}
