package cluster

import (
	"cmp"
	"context"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// strandedNamed is how many stranded devices are listed.
const strandedNamed = 100

var _ admin.StrandedFinder = (*Publisher)(nil)

// Stranded implements [admin.StrandedFinder].
func (p *Publisher) Stranded(ctx context.Context, without []netip.AddrPort) (*admin.Stranded, error) {
	state := p.view.State()
	if state.Planet == nil {
		return nil, errNoPlanet
	}
	working := slices.DeleteFunc(WorkingEndpoints(state, 0), func(e netip.AddrPort) bool {
		return slices.Contains(without, e) || slices.Contains(without, netip.AddrPortFrom(e.Addr(), 0))
	})
	return FindStranded(ctx, state, working), ctx.Err()
}

// WorkingEndpoints returns the endpoints at which devices reach the root, without those of one member. 0 leaves out no member.
func WorkingEndpoints(state *fsm.State, leaving table.MemberID) (all []netip.AddrPort) {
	for i := range state.Members {
		m := &state.Members[i]
		if m.ID == leaving || m.Status != fsm.StatusUp {
			continue
		}
		all = append(all, reachedEndpoints(state, m)...)
		if len(state.Members) == 1 { // an operator may have added endpoints to the planet by hand
			all = append(all, slices.DeleteFunc(ownInPlanet(state, m.ID), func(e netip.AddrPort) bool {
				return slices.Contains(m.Endpoints, e)
			})...)
		}
	}
	return all
}

// reachedEndpoints returns the endpoints of a member that are not known to be closed.
func reachedEndpoints(state *fsm.State, m *fsm.Member) []netip.AddrPort {
	closed := Unreached(state, m)
	return slices.DeleteFunc(slices.Clone(m.Endpoints), func(e netip.AddrPort) bool { return slices.Contains(closed, e) })
}

// FindStranded returns the devices that may know none of the working endpoints. It returns nil if no planet is published.
//
// The log has only the current planet, and the timestamp of the planet that each device reported last. So a device may be listed although
// an earlier planet had a working endpoint, too.
func FindStranded(ctx context.Context, state *fsm.State, working []netip.AddrPort) *admin.Stranded {
	if state.Planet == nil {
		return nil
	}
	ways := waysBackOf(state, working)
	found := &admin.Stranded{OtherRoots: ways.otherRoots, Unknown: countForgotten(state)}
	var named []strandedPeer
	EachPeer(ctx, state, func(r *table.Record) {
		switch {
		case ways.hasOne(r): // it finds the root
		case r.Planet == 0:
			found.Unknown++
		default:
			found.Count++
			named = append(named, strandedPeer{r.Address, state.Networks.Authorizes(r.Address), r.LastSeen, r.Planet})
			if len(named) == 2*strandedNamed {
				named = mostImportant(named)
			}
		}
	})
	for _, peer := range mostImportant(named) {
		found.Devices = append(found.Devices, peer.describe(state))
	}
	return found
}

// waysBack decides whether a device can find the root.
type waysBack struct {
	since4, since6 uint64 // the timestamp from which on all planets have a working endpoint in the family; MaxUint64: none has
	otherRoots     bool   // the current planet has another root, which can pass on the next one
	current        uint64 // the timestamp of the current planet
}

func waysBackOf(state *fsm.State, working []netip.AddrPort) waysBack {
	world := state.Planet.World
	w := waysBack{since4: math.MaxUint64, since6: math.MaxUint64, current: world.Timestamp}
	for _, root := range world.Roots {
		if root.Identity != state.Cluster.Root {
			w.otherRoots = true
			continue
		}
		for _, endpoint := range root.Endpoints {
			switch {
			case !slices.Contains(working, endpoint): // it helps nobody
			case endpoint.Addr().Is4():
				w.since4 = min(w.since4, publishedSince(state, endpoint))
			default:
				w.since6 = min(w.since6, publishedSince(state, endpoint))
			}
		}
	}
	return w
}

// publishedSince returns the timestamp of the first planet that is known to have an endpoint of the current one.
func publishedSince(state *fsm.State, endpoint netip.AddrPort) uint64 {
	v6 := endpoint.Addr().Is6()
	for i := range state.Members {
		m := &state.Members[i]
		published, _ := state.PublishedEndpoint(m, v6)
		if published == endpoint && m.PlanetOf(v6) != 0 {
			return m.PlanetOf(v6)
		}
		if published.Addr() == endpoint.Addr() { // the log dates only IP addresses, so the port of a later member may be newer
			break
		}
	}
	return state.Planet.World.Timestamp
}

// hasOne reports whether the planet of a device has another root, or a working endpoint in a family that the device has used.
func (w waysBack) hasOne(r *table.Record) bool {
	switch {
	case w.otherRoots && r.Planet >= w.current:
		return true
	case r.V4.IsValid() && !r.V6.IsValid():
		return r.Planet >= w.since4
	case r.V6.IsValid() && !r.V4.IsValid():
		return r.Planet >= w.since6
	}
	return r.Planet >= min(w.since4, w.since6)
}

// countForgotten counts the authorized devices that were online once, and have been away so long that the root has dropped their records.
func countForgotten(state *fsm.State) int {
	forgotten := map[vl1.Address]bool{}
	var r table.Record
	for n := range state.Networks.Networks() {
		for d := range state.Networks.Devices(n.ID) {
			if d.Authorized && d.Seen != 0 && !state.Peer(d.Address, &r) {
				forgotten[d.Address] = true
			}
		}
	}
	return len(forgotten)
}

type strandedPeer struct {
	address    vl1.Address
	authorized bool
	lastSeen   uint32
	planet     uint64
}

// mostImportant sorts the peers, and returns the first [strandedNamed].
func mostImportant(all []strandedPeer) []strandedPeer {
	slices.SortFunc(all, func(a, b strandedPeer) int {
		switch {
		case a.authorized == b.authorized:
			return cmp.Or(cmp.Compare(b.lastSeen, a.lastSeen), cmp.Compare(a.address, b.address))
		case a.authorized:
			return -1
		}
		return 1
	})
	return all[:min(len(all), strandedNamed)]
}

func (p strandedPeer) describe(state *fsm.State) admin.StrandedDevice {
	d := admin.StrandedDevice{
		Address: p.address, LastSeen: table.Epoch.Add(time.Duration(p.lastSeen) * time.Second).UTC(), Planet: millis(int64(p.planet)),
	}
	for id := range state.Networks.Authorizing(p.address) {
		d.Name = cmp.Or(d.Name, state.Networks.DeviceOrEmpty(id, p.address).Name)
	}
	return d
}
