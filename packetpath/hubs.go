package packetpath

import (
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A hub has more peers than its list of partners holds, and must be back for them although its member has lost that list. A root sees
// nothing of direct traffic, so the log stands in: when a hub roams, restarts or falls silent, all devices of its network are reset.

// hubKind is why a device counts as a hub of a network. Each kind has its own limit, so that laptops cannot use up that of a gateway.
type hubKind uint8

const (
	hubGateway hubKind = iota // or a bridge
	hubWatched                // an operator wants to know when it is offline
	hubBusy                   // it has met more peers than its list holds. Multicast does that to laptops, too
	hubUnknown                // its list was lost with a process, and its network is small
	hubKinds
)

const (
	// smallNetwork is the number of devices up to which a reset of all of them stands in for a list of partners that was lost.
	smallNetwork    = 4 * session.MaxPartners
	hubUsersPerTick = 1_000
)

// hubLimits bound the resets of a whole network, at each member. One beyond the limit waits, and serves all hubs of its kind.
var hubLimits = [hubKinds]struct {
	perSecond float64
	burst     int
}{
	hubGateway: {1.0 / 10, 6},
	hubWatched: {1.0 / 60, 6},
	hubBusy:    {1.0 / 600, 4},
	hubUnknown: {1.0 / 30, 6},
}

// hubKindOf returns false for a device that is no hub.
func hubKindOf(n *network.Entry, d *network.Device, hasManyPartners, hasLostPartners bool) (kind hubKind, isHub bool) {
	switch {
	case d.Bridge, n.HasGateway(d.Address):
		return hubGateway, true
	case n.WatchOf(d) > 0:
		return hubWatched, true
	case hasLostPartners && n.Authorized <= smallNetwork:
		return hubUnknown, true
	}
	return hubBusy, hasManyPartners
}

// hubs has the networks whose devices are to be reset. Any worker may add one, and the maintenance loop goes through them.
type hubs struct {
	mu     sync.Mutex // guards the rest
	passes []hubPass
	limits map[hubKey]*limiter.Bucket
}

type hubKey struct {
	network vl2.NetworkID
	kind    hubKind
}

// hubPass goes through the devices of a network once.
type hubPass struct {
	hubKey
	askedMs   int64
	isAllowed bool                                 // by its limit
	next      vl1.Address                          // the first device that is still to come
	except    [1 + session.MaxPartners]vl1.Address // the hub and its listed partners, which have their own reasons
}

// reportToUsers has all devices of the networks reset in which a device is a hub. If all its direct paths are dead, its partners
// must relay next, and so become known again.
func (r *Root) reportToUsers(s *session.Session, allPathsAreDead bool, now int64) {
	hasLostPartners := s.Marks.Has(session.MarkLostPartners)
	if allPathsAreDead {
		s.Marks.Set(session.MarkLostPartners, false)
	}
	networks := r.shared.View.State().Networks
	pass := hubPass{askedMs: now, except: [1 + session.MaxPartners]vl1.Address{s.ID.Address}}
	hasManyPartners := false
	if p := s.Partners.Load(); p != nil {
		hasManyPartners = p.Added.Load() > session.MaxPartners
		listed := pass.except[:1]
		for partner := range p.All {
			listed = append(listed, partner)
		}
	}
	for id := range networks.Authorizing(s.ID.Address) {
		n, exists := networks.Network(id)
		if !exists {
			continue
		}
		if kind, isHub := hubKindOf(n, networks.DeviceOrEmpty(id, s.ID.Address), hasManyPartners, hasLostPartners); isHub {
			pass.hubKey = hubKey{id, kind}
			r.hubs.add(&pass)
			r.shared.Resets.Wake()
		}
	}
}

// add adds a pass, or merges it with one that has not begun.
func (h *hubs) add(pass *hubPass) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.passes, func(p hubPass) bool { return p.hubKey == pass.hubKey && p.next == 0 })
	if i < 0 {
		h.passes = append(h.passes, *pass)
		return
	}
	waiting := &h.passes[i]
	waiting.askedMs = pass.askedMs
	for k, a := range waiting.except {
		if !slices.Contains(pass.except[:], a) {
			waiting.except[k] = 0
		}
	}
}

func (h *hubs) isIdle() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.passes) == 0
}

// due appends the next devices to be reset, up to the capacity of the slice.
func (h *hubs) due(devices []vl1.Address, networks *network.Set, now int64) []vl1.Address {
	h.mu.Lock()
	defer h.mu.Unlock()
	left := h.passes[:0]
	for i := range h.passes {
		pass := &h.passes[i]
		pass.isAllowed = pass.isAllowed || h.allows(pass.hubKey, now)
		isOver := now-pass.askedMs > directExpiry // clients have left the dead paths by themselves
		if pass.isAllowed {
			devices, isOver = pass.advance(devices, networks)
		}
		if !isOver {
			left = append(left, *pass)
		}
	}
	h.passes = left
	return devices
}

func (h *hubs) allows(key hubKey, now int64) bool {
	if h.limits == nil {
		h.limits = map[hubKey]*limiter.Bucket{}
	}
	if h.limits[key] == nil {
		h.limits[key] = &limiter.Bucket{}
	}
	limit := hubLimits[key.kind]
	return h.limits[key].Take(now, 1, limit.perSecond, limit.burst)
}

func (p *hubPass) advance(devices []vl1.Address, networks *network.Set) (_ []vl1.Address, isOver bool) {
	for d := range networks.DevicesFrom(p.network, p.next) {
		if len(devices) == cap(devices) {
			return devices, false
		}
		p.next = d.Address + 1
		if d.Authorized && !slices.Contains(p.except[:], d.Address) {
			devices = append(devices, d.Address)
		}
	}
	return devices, true
}

// advanceHubs reports the next devices of these networks to their members.
func (m *maintenance) advanceHubs() {
	for _, device := range m.root.hubs.due(m.hubUsers[:0], m.View.State().Networks, m.Now) {
		m.ReportToMember(reset.HubChanged, device)
	}
}
