package controller

import (
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl2"
)

// This file is for a route whose via changes. A switch of gateways needs that only for a route without a next hop: see next_hops.go.
//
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
	removalTakes = time.Second // for each route

	maxEarlier    = 4 * vl2.MaxRoutes
	maxKnownLists = 4096
)

// routeState is what a member knows of the routes that a device holds. It is immutable. nil stands for a device that may hold any.
type routeState struct {
	routes  []vl2.Route // of the last configuration; nil in [noGateways]
	digest  uint32      // of routes; 0: none of them has a gateway
	interim bool        // other routes must follow

	// The following are set until the device has confirmed that configuration.
	pending bool
	takes   time.Duration // for which the device may stand still
	earlier []vl2.Route   // which the device may hold instead
	unknown bool          // it may hold any instead
}

// noGateways is the state of all devices that hold no route through a gateway. So a network without gateways costs no memory.
var noGateways = &routeState{}

func digestOf(routes []vl2.Route) uint32 {
	b := make([]byte, 0, 512)
	for _, r := range routes {
		b, _ = r.Target.AppendBinary(b) // these never fail
		b, _ = r.Via.AppendBinary(append(b, byte(r.Via.BitLen())))
	}
	return max(crc32.ChecksumIEEE(b), 1)
}

// holding returns the state of a device that holds these routes.
func holding(routes []vl2.Route) *routeState {
	if !slices.ContainsFunc(routes, gateway.HasGateway) {
		return &routeState{routes: routes}
	}
	return &routeState{routes: routes, digest: digestOf(routes)}
}

// mayHold returns the state of a device that was sent these routes, and has not confirmed them.
func mayHold(routes []vl2.Route) *routeState {
	d := holding(routes)
	d.pending = true
	return d
}

// holds reports whether the device needs no configuration to have these routes.
func (d *routeState) holds(routes []vl2.Route) bool {
	return d != nil && !d.pending && d.digest == holding(routes).digest
}

// conflicts reports whether the device would ignore a route, because it may have another way to the target.
func (d *routeState) conflicts(r vl2.Route) bool {
	switch {
	case isDeadEnd(r): // the route that the device keeps leads nowhere either
		return false
	case d == nil || d.unknown: // such a device gets a next hop only if the log shows that it has no other: see [routePlan.toward]
		return isDirect(r)
	}
	differs := func(held vl2.Route) bool { return held.Target == r.Target && held.Via != r.Via }
	return slices.ContainsFunc(d.routes, differs) || slices.ContainsFunc(d.earlier, differs)
}

// next returns the state after the next configuration on the way to the wanted routes.
func (d *routeState) next(wanted []vl2.Route) *routeState {
	if d.holds(wanted) {
		if d.digest == 0 {
			return noGateways
		}
		return d
	}
	next := mayHold(wanted)
	if slices.ContainsFunc(wanted, d.conflicts) {
		routes := slices.DeleteFunc(slices.Clone(wanted), d.conflicts)
		// Another member may get further with the device than this one, and give it the wanted routes.
		next = &routeState{routes: routes, digest: digestOf(routes), interim: true, pending: true, earlier: slices.Clone(wanted)}
	}
	next.takes = d.timeToRemove(wanted, next.routes)
	return next.orElse(d)
}

// orElse notes that the device may hold the routes of another state instead. d must not be shared yet.
func (d *routeState) orElse(other *routeState) *routeState {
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
func (d *routeState) timeToRemove(wanted, next []vl2.Route) (takes time.Duration) {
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
func (d *routeState) revision(n *network.Network) uint64 {
	if d == nil || d.digest == 0 {
		return n.Revision
	}
	return uint64(d.digest)<<32 | uint64(uint32(n.Revision))
}

// updateID returns the ID of a configuration with these routes. The device confirms a push with it. The upper half is the digest.
func (d *routeState) updateID(lowerHalf uint32) uint64 {
	return uint64(d.digest)<<32 | uint64(lowerHalf)
}

// rerouter takes devices to their routes. Any goroutine may use it.
type rerouter struct {
	mu    sync.Mutex                // guards known, and changes of [device.routes] other than from nil
	known map[routeList]*routeState // lists that devices hold; they share them
}

type routeList struct {
	network vl2.NetworkID
	digest  uint32
}

// settled returns the shared state of devices that hold the routes of d. It is called with mu held.
func (r *rerouter) settled(id vl2.NetworkID, d *routeState) *routeState {
	if d.digest == 0 {
		return noGateways
	}
	key := routeList{id, d.digest}
	if r.known[key] == nil {
		if r.known == nil || len(r.known) >= maxKnownLists {
			r.known = map[routeList]*routeState{}
		}
		r.known[key] = &routeState{routes: d.routes, digest: d.digest}
	}
	return r.known[key]
}

// named returns the state of a device whose request names the routes with a digest, or nil if they are unknown. It is called with mu held.
func (r *rerouter) named(id vl2.NetworkID, digest uint32, candidates [][]vl2.Route) *routeState {
	for _, routes := range candidates {
		if digestOf(routes) == digest {
			return r.settled(id, &routeState{routes: routes, digest: digest})
		}
	}
	return r.known[routeList{id, digest}]
}

// withoutSomeGateways returns the lists that a device holds after an interim step, or in the LAN of a gateway.
func withoutSomeGateways(wanted []vl2.Route) [][]vl2.Route {
	lists := [][]vl2.Route{slices.DeleteFunc(slices.Clone(wanted), gateway.HasGateway)}
	for i, route := range wanted {
		if gateway.HasGateway(route) {
			lists = append(lists, slices.Delete(slices.Clone(wanted), i, i+1))
		}
	}
	return lists
}

// heldBy returns the state that a request shows. earlier returns other routes that the device may have. It is called with mu held.
func (r *rerouter) heldBy(q *vl2.Request, n *network.Network, last *routeState, wanted []vl2.Route, earlier func() [][]vl2.Route) *routeState {
	var held *routeState
	switch digest := uint32(q.Revision >> 32); {
	case q.Revision == 0: // it has no configuration
		held = noGateways
	case last != nil && digest == last.digest:
		return r.settled(n.ID, last)
	case digest == 0 && q.Revision == n.Revision && len(n.GatewayRoutes) == 0: // from a version without digests
		held = r.settled(n.ID, holding(wanted))
	case digest == 0:
	case digest == digestOf(wanted):
		held = r.named(n.ID, digest, [][]vl2.Route{wanted})
	default:
		held = r.named(n.ID, digest, append(earlier(), withoutSomeGateways(wanted)...))
	}
	if held == nil || last == nil || last == noGateways {
		return held
	}
	unsure := &routeState{routes: held.routes, digest: held.digest, pending: true} // a push may have overtaken the request
	return unsure.orElse(last)
}

// forAnswer returns the routes that answer a request. earlier returns the other direct routes that the device had lately.
func (r *rerouter) forAnswer(seen *device, q *vl2.Request, n *network.Network, plan *routePlan, earlier func() [][]vl2.Route) *routeState {
	seen.unknownSince.Store(0)
	if q.Revision>>32 == 0 && !slices.ContainsFunc(plan.direct, gateway.HasGateway) {
		if seen.routes.Load() == noGateways || seen.routes.CompareAndSwap(nil, noGateways) {
			return noGateways // the usual case takes no lock
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var held *routeState
	if plan.isLasting {
		held = r.heldOrLogged(q, seen.routes.Load(), plan)
	} else {
		others := func() [][]vl2.Route { return plan.forms(append(earlier(), plan.direct)) }
		held = r.heldBy(q, n, seen.routes.Load(), plan.asLogged(plan.direct), others)
	}
	next := held.next(plan.toward(held))
	seen.routes.Store(next)
	return next
}

// heldOrLogged returns the state that a request shows, or else that of the log. It is called with mu held.
func (r *rerouter) heldOrLogged(q *vl2.Request, last *routeState, plan *routePlan) *routeState {
	// Another member may have replaced the routes that this one has sent.
	if last != nil && (last.unknown || (last.digest != uint32(q.Revision>>32) && !plan.wasJustConfigured)) {
		last = nil
	}
	others := func() [][]vl2.Route { return [][]vl2.Route{plan.direct} }
	logged := plan.loggedRoutes()
	if held := r.heldBy(q, plan.network, last, plan.toward(logged), others); held != nil && !held.unknown {
		return held
	}
	return logged
}

// forRefusal notes the routes of a device that is refused. Its client keeps them, and misses every switch until it is let in again.
func (r *rerouter) forRefusal(seen *device, q *vl2.Request) {
	if q.Revision == 0 { // it has no configuration, so the push that lets it in can have next hops
		seen.routes.CompareAndSwap(nil, noGateways)
	}
	digest, last := uint32(q.Revision>>32), seen.routes.Load()
	if digest == 0 || last != nil && (last.unknown || last.digest == digest) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	seen.routes.Store(&routeState{pending: true, unknown: true})
}

// forPush returns the routes of a push.
func (r *rerouter) forPush(seen *device, held *knowledge, plan *routePlan) *routeState {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := held.routes
	if stored := seen.routes.Load(); stored != held.stored { // a request or a confirmation has come meanwhile
		last = stored
	}
	if plan.isLasting && (last == nil || last.unknown) {
		last = plan.loggedRoutes()
	}
	next := last.next(plan.toward(last))
	seen.routes.Store(next)
	seen.unknownSince.Store(0)
	return next
}

// forget is for a device that this member cannot tell of a change. Another member may do so.
func (r *rerouter) forget(seen *device) {
	if seen == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	seen.routes.Store(nil)
	seen.bindings.forget()
	seen.unknownSince.Store(0)
}

// confirm notes that a device has applied an update, and reports whether other routes must follow.
func (r *rerouter) confirm(seen *device, id vl2.NetworkID, update uint64) (more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := seen.routes.Load()
	if last == nil || !last.pending || last.digest != uint32(update>>32) {
		return false
	}
	seen.routes.Store(r.settled(id, last))
	return last.interim
}
