package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A member that has just started, or has just taken a device, must know which routes the device may hold. Otherwise it would replace them
// to be safe. So the log has a record of each device in a network with gateways. Below [gateway.RedirectLevel], it has only the devices
// that follow next hops, and so also shows their system.

// hopSupport is what a member knows of the system of a device.
type hopSupport uint32

const (
	unknownSystem hopSupport = iota // it has sent no request to this member
	followsHops
	needsDirectRoutes
)

// hopSupportOf judges the system that a request names. Only Linux is known to take a MAC from an announcement that another node sends.
// Clients before 1.14.1 name no system.
func hopSupportOf(system string) hopSupport {
	if strings.HasPrefix(system, "linux/") {
		return followsHops
	}
	return needsDirectRoutes
}

// ipv6Hop is the kind of next hop that a device can use in IPv6. Linux can add only a route via the link-local one, and macOS only via the
// routable one. So a client that does not name its system gets neither.
type ipv6Hop string

const (
	unknownIPv6Hop ipv6Hop = ""
	linkLocalHop   ipv6Hop = "link-local"
	routableHop    ipv6Hop = "routable"
	noIPv6Hop      ipv6Hop = "none"
)

// ipv6HopOf judges a device by its last request to this member, or else by its record, which may be nil. A device keeps the first via
// that it gets for a range, and two members may push at once. So a member that has had no request must not choose another via.
func ipv6HopOf(s software, logged *hopUser) ipv6Hop {
	switch {
	case s.removal == gateway.RemovalByRange:
		return routableHop
	case s.removal == gateway.RemovalExact:
		return linkLocalHop
	case s.hopSupport != unknownSystem:
		return noIPv6Hop
	case logged != nil:
		return logged.IPv6Hop
	default:
		return unknownIPv6Hop
	}
}

// hopUser is the value of a record in [record.HopUsers].
type hopUser struct {
	Routes  []heldRoute `json:"routes,omitempty"`   // that the device may hold, sorted
	IPv6Hop ipv6Hop     `json:"ipv6_hop,omitempty"` // from [gateway.RedirectLevel] on; members of earlier versions leave it out
}

// equal reports whether two records have the same value. nil stands for no record.
func (u *hopUser) equal(other *hopUser) bool {
	if u == nil || other == nil {
		return u == other
	}
	return u.IPv6Hop == other.IPv6Hop && slices.Equal(u.Routes, other.Routes)
}

// heldRoute is a route that a device may hold.
type heldRoute struct {
	Target netip.Prefix `json:"target"`
	// Hop is the via of the route. Below [gateway.RedirectLevel] it is invalid for a direct route, whose switches the log need not follow.
	Hop netip.Addr `json:"hop,omitzero"`
}

// conflicts reports whether the device would ignore a route to a next hop.
func (u *hopUser) conflicts(r vl2.Route) bool {
	return slices.ContainsFunc(u.Routes, func(held heldRoute) bool { return held.Target == r.Target && held.Hop != r.Via })
}

const (
	hopUserQueue = 16_384
	maxHopUsers  = 200 // in one log entry
)

func (k deviceKey) recordKey() string { return k.network.String() + k.device.String() }

// loggedHopUser returns the record of a device, or nil.
func loggedHopUser(state *fsm.State, k deviceKey) *hopUser {
	r := state.Records.Get(record.HopUsers, k.recordKey())
	var user hopUser
	if r == nil || json.Unmarshal([]byte(r.Value), &user) != nil {
		return nil
	}
	return &user
}

// userAfter returns what the log should have of a device that was sent routes; nil: no record.
func (p *routePlan) userAfter(sent *routeState) *hopUser {
	if (len(p.hops) == 0 && !p.isLasting) || (sent.unknown && p.logged == nil) {
		return nil
	}
	var held []heldRoute
	if sent.unknown {
		held = slices.Clone(p.logged.Routes)
	}
	for _, r := range slices.Concat(sent.routes, sent.earlier) {
		switch {
		case r.Flags == gateway.FlagNextHop, p.isLasting && gateway.HasGateway(r):
			held = append(held, heldRoute{r.Target, r.Via})
		case gateway.HasGateway(r):
			held = append(held, heldRoute{Target: r.Target})
		}
	}
	slices.SortFunc(held, func(a, b heldRoute) int { return cmp.Or(a.Target.Compare(b.Target), a.Hop.Compare(b.Hop)) })
	return &hopUser{Routes: slices.Compact(held), IPv6Hop: p.ipv6Hop}
}

// noteHopUser queues the record of a device that was sent routes, if the log has another one.
func (c *Controller) noteHopUser(k deviceKey, plan *routePlan, sent *routeState) {
	user := plan.userAfter(sent)
	if user.equal(plan.logged) {
		return
	}
	r := record.Record{Collection: record.HopUsers, Key: k.recordKey()} // without a value, it deletes the record
	if user != nil {
		value, _ := json.Marshal(user) // plain data
		r.Network, r.Value = k.network, string(value)
	}
	select {
	case c.hopUsers <- r:
	default: // the next request of the device queues it again
	}
}

// logHopUsers proposes the queued records, and deletes those of forgotten devices, until ctx ends.
func (c *Controller) logHopUsers(ctx context.Context) {
	clean := time.NewTicker(cleanEvery)
	defer clean.Stop()
	for {
		var changes []record.Record
		select {
		case <-ctx.Done():
			return
		case first := <-c.hopUsers:
			latest := map[string]record.Record{first.Key: first}
			for range min(len(c.hopUsers), maxHopUsers-1) {
				r := <-c.hopUsers
				latest[r.Key] = r
			}
			changes = withinLimit(c.view.State().Records, slices.Collect(maps.Values(latest)), record.MaxHopUsers)
		case <-clean.C:
			if c.cluster.IsLeader() {
				changes = forgottenHopUsers(c.view.State())
			}
		}
		for part := range slices.Chunk(changes, maxHopUsers) {
			if _, err := c.log.Propose(ctx, &fsm.SetRecords{Changes: part}); err != nil {
				c.out.Debug("devices that use next hops are not in the log; their next requests retry that", "error", err)
				break
			}
		}
	}
}

// withinLimit leaves out the new records for which their network has no room.
func withinLimit(records *record.Set, changes []record.Record, limit int) []record.Record {
	added := map[vl2.NetworkID]int{}
	return slices.DeleteFunc(changes, func(r record.Record) bool {
		if r.Value == "" || records.Get(r.Collection, r.Key) != nil {
			return false
		}
		added[r.Network]++
		return records.Count(r.Collection, r.Network)+added[r.Network] > limit
	})
}

// forgottenHopUsers returns the deletions of the records whose devices are gone.
func forgottenHopUsers(state *fsm.State) (deletions []record.Record) {
	for r := range state.Records.In(record.HopUsers) {
		device, _ := vl1.ParseAddress(strings.TrimPrefix(r.Key, r.Network.String())) // no device has the address 0
		if _, known := state.Networks.Device(r.Network, device); !known {
			deletions = append(deletions, record.Record{Collection: r.Collection, Key: r.Key})
		}
	}
	return deletions
}
