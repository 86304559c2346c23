package controller

import (
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl2"
)

// This file decides for clusters below [gateway.RedirectLevel]. The others need no presumption: see lasting_routes.go.
//
// A member that has just started, or has just taken a device, does not know which routes the device holds. Only a request tells that. It
// must not remove a route to be safe, because the user of an exit node would send to the internet directly. It must not overwrite a stale
// route either, because the client would keep the old gateway while its requests name the new one. So:
//
//	the log shows that its routes lead to next hops            a push is safe
//	the gateway of the device has changed in the last minute   the member switches it
//	a failure in the last hour, or a choice by distance        pushes wait for its request, which comes within a minute
//	otherwise                                                  pushes wait for a few seconds; then it must have the wanted routes
//
// The last line holds because a client whose configuration is older than a minute asks every five seconds.

const (
	// staleAsksWithin is the time, in ms, in which a device with a stale configuration asks.
	staleAsksWithin = 6000
	// anyAsksWithin is the same for any device that is not in low-bandwidth mode.
	anyAsksWithin = askEvery + staleAsksWithin
	// requestArrivesWithin is how long a member waits for the request of such a device. The device repeats a request that is lost, and the
	// member removes its routes if none arrives.
	requestArrivesWithin = anyAsksWithin + 5*staleAsksWithin
	// lowBandwidthAsksWithin is the same for those in low-bandwidth mode.
	lowBandwidthAsksWithin = 65 * askEvery
)

// routeHistory has the recent states of the log from which devices may have got other routes. Any goroutine may use it.
type routeHistory struct {
	mu      sync.RWMutex                // guards the following
	current routeBasis                  // the state that the follower has handled; the view may be ahead
	changes map[deviceKey][]routeChange // of one device, or of [allDevices]
}

// routeBasis is the part of a state from which routes follow.
type routeBasis struct {
	networks *network.Set
	health   *gateway.HealthTable
}

type routeChange struct {
	at     int64      // ms, in steady time
	before routeBasis // zero once every ordinary device has asked since
}

// note records that the routes of a device or a network have changed at a time, from those of the current state.
func (h *routeHistory) note(k deviceKey, at int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.changes == nil {
		h.changes = map[deviceKey][]routeChange{}
	}
	h.changes[k] = append(h.changes[k], routeChange{at, h.current})
}

func (h *routeHistory) advance(to routeBasis) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current = to
}

// expire releases old states. Of these it keeps the time of the latest one.
func (h *routeHistory) expire(now int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for k, changes := range h.changes {
		var latestOld int64
		changes = slices.DeleteFunc(changes, func(c routeChange) bool {
			isOld := now-c.at > anyAsksWithin
			if isOld {
				latestOld = max(latestOld, c.at)
			}
			return isOld
		})
		if latestOld != 0 && now-latestOld <= lowBandwidthAsksWithin {
			changes = append(changes, routeChange{at: latestOld})
		}
		h.changes[k] = changes
		if len(changes) == 0 {
			delete(h.changes, k)
		}
	}
}

// of returns the states from which an ordinary device may have its routes. changedEarlier reports whether a device in low-bandwidth mode
// may have yet others.
func (h *routeHistory) of(k deviceKey, now int64) (recent []routeBasis, changedEarlier bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, c := range slices.Concat(h.changes[deviceKey{k.network, allDevices}], h.changes[k]) {
		if now-c.at <= anyAsksWithin && c.before.networks != nil {
			recent = append(recent, c.before)
		} else if now-c.at <= lowBandwidthAsksWithin {
			changedEarlier = true
		}
	}
	if h.current.networks != nil {
		recent = append(recent, h.current)
	}
	return recent, changedEarlier
}

// earlierRoutes returns the other routes that a device had in recent states.
func (c *Controller) earlierRoutes(state *fsm.State, k deviceKey, wanted []vl2.Route) (lists [][]vl2.Route, changedEarlier bool) {
	recent, changedEarlier := c.history.of(k, c.steady())
	for _, basis := range recent {
		n, exists := basis.networks.Network(k.network)
		d, known := basis.networks.Device(k.network, k.device)
		if !exists || !known || !gateway.HasRoutes(n.Network) && !slices.ContainsFunc(wanted, gateway.HasGateway) {
			continue
		}
		chooser := c.chooser(state)
		chooser.Networks, chooser.Health = basis.networks, basis.health
		if routes, _ := chooser.Routes(n, d); !slices.Equal(routes, wanted) {
			lists = append(lists, routes)
		}
	}
	return lists, changedEarlier
}

// knowledge is what a member knows or presumes of the routes of a device.
type knowledge struct {
	routes *routeState // nil: it may hold any
	stored *routeState // what the member had stored, from which routes was derived

	isPresumed    bool
	hasChanged    bool // the routes of the device have changed in the last minute; set only if isPresumed
	awaitsRequest bool // a push could do harm, and the device is about to tell its routes
}

// isInDoubt reports whether a push could take the routes of the device away for a moment.
func (k *knowledge) isInDoubt() bool { return k.awaitsRequest || k.routes == nil }

// areRight reports whether there is no sign that the device needs other routes.
func (k *knowledge) areRight(wanted []vl2.Route) bool {
	if k.isPresumed {
		return !k.hasChanged
	}
	return k.routes.holds(wanted)
}

// heldRoutes returns the routes that a device holds, for a push.
func (c *Controller) heldRoutes(seen *device, state *fsm.State, n *network.Entry, d *network.Device, plan *routePlan) *knowledge {
	stored, now := seen.routes.Load(), c.steady()
	hadLastConfigurationHere := now-max(seen.asked.Load(), seen.configured.Load()) < onlineFor
	if plan.isLasting {
		return plan.knowledgeOf(seen, hadLastConfigurationHere, now, awaitRequestFor(d, c.date()))
	}
	if stored != nil && hadLastConfigurationHere {
		return &knowledge{routes: stored, stored: stored}
	}
	direct, changedEarlier := c.earlierRoutes(state, deviceKey{n.ID, d.Address}, plan.direct)
	wanted := plan.asLogged(plan.direct)
	var earlier [][]vl2.Route
	for _, routes := range direct {
		if routes = plan.asLogged(routes); !slices.Equal(routes, wanted) {
			earlier = append(earlier, routes)
		}
	}
	seen.unknownSince.CompareAndSwap(0, now)
	isSettled := !changedEarlier && c.chooser(state).IsSettled(n, c.date()-lowBandwidthAsksWithin)
	isSettled = isSettled || wasJustLetIn(d, c.date())
	unknownFor := now - seen.unknownSince.Load()
	k := presume(wanted, earlier, isSettled, unknownFor)
	k.stored = stored
	// A device keeps a direct route until its first switch. So a new route waits for the request that shows the system.
	if plan.needsSystem && unknownFor < anyAsksWithin && gainsGatewayRoute(n.Network, wanted, earlier) {
		k.awaitsRequest = true
	}
	return k
}

// gainsGatewayRoute reports whether a device lacked one of its routes through gateways lately.
func gainsGatewayRoute(n *network.Network, wanted []vl2.Route, earlier [][]vl2.Route) bool {
	return slices.ContainsFunc(wanted, func(r vl2.Route) bool {
		lacks := func(routes []vl2.Route) bool { return !hasTarget(routes, r.Target) }
		return n.HasGatewayRoute(r.Target) && slices.ContainsFunc(earlier, lacks)
	})
}

// presume decides about a device whose routes are unknown. earlier are its other routes of the last minute. isSettled reports that it
// cannot have yet others. unknownFor is how long, in ms, the member has had the device without a request.
func presume(wanted []vl2.Route, earlier [][]vl2.Route, isSettled bool, unknownFor int64) *knowledge {
	k := &knowledge{routes: holding(wanted), isPresumed: true, hasChanged: len(earlier) > 0}
	for _, routes := range earlier {
		k.routes = mayHold(routes).orElse(k.routes)
	}
	switch {
	case !slices.ContainsFunc(wanted, isDirect): // a next hop is never stale
	case slices.ContainsFunc(wanted, k.routes.conflicts): // a gateway has really changed
	case isSettled:
		k.awaitsRequest = unknownFor < staleAsksWithin
	default:
		k.routes, k.awaitsRequest = nil, unknownFor < requestArrivesWithin
	}
	return k
}
