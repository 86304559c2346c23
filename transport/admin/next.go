package admin

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// NextPlanet is the planet with the present endpoints of all members.
type NextPlanet struct {
	World    *vl1.World       `json:"-"`                 // unsigned, newer than the current one
	Added    []netip.AddrPort `json:"added,omitzero"`    // to this root
	Removed  []netip.AddrPort `json:"removed,omitzero"`  // from this root
	LeftOut  []netip.AddrPort `json:"left_out,omitzero"` // did not fit
	Unserved []string         `json:"unserved,omitzero"` // names of members without an endpoint in it
}

func (n *NextPlanet) Changed() bool { return len(n.Added)+len(n.Removed) > 0 }

// Next returns the planet with the present endpoints of all members that have been up. Endpoints in the held planet keep their
// order, new ones follow, and address families are interleaved. Next is a pure function, so a member that signs by itself and an
// operator who signs offline get the same result. Its timestamp is now, but always newer than that of the held planet.
//
// If a planet cannot hold all endpoints, each member keeps its first endpoints before any member gets more.
func Next(held *vl1.World, root vl1.Identity, members []Member, now time.Time) (*NextPlanet, error) {
	at := slices.IndexFunc(held.Roots, func(r vl1.Root) bool { return r.Identity == root })
	if at < 0 {
		return nil, fmt.Errorf("next planet: the current planet does not contain the root %s", root.Address)
	}
	old := held.Roots[at].Endpoints
	wanted, left := choose(old, members)
	if len(wanted) == 0 {
		return nil, fmt.Errorf("next planet: no server has an endpoint, so devices would have no root")
	}
	n := &NextPlanet{LeftOut: left}
	var kept []netip.AddrPort
	for _, ap := range old {
		if slices.Contains(wanted, ap) {
			kept = append(kept, ap)
		} else {
			n.Removed = append(n.Removed, ap)
		}
	}
	for _, ap := range wanted {
		if !slices.Contains(old, ap) {
			n.Added = append(n.Added, ap)
		}
	}
	for i := range members {
		m := &members[i]
		if !slices.ContainsFunc(m.Endpoints, func(ap netip.AddrPort) bool { return slices.Contains(wanted, ap) }) {
			n.Unserved = append(n.Unserved, m.Name)
		}
	}
	w := *held
	w.Roots = slices.Clone(held.Roots)
	if n.Changed() {
		w.Roots[at].Endpoints = vl1.Interleave(slices.Concat(kept, n.Added))
	}
	w.Timestamp = max(uint64(now.UnixMilli()), held.Timestamp+1)
	w.Signature = vl1.Signature{}
	n.World = &w
	return n, w.Check()
}

// choose returns the endpoints for the planet, and those that do not fit. It takes one endpoint of each member in turn, first
// those that are in the planet already.
func choose(old []netip.AddrPort, members []Member) (wanted, left []netip.AddrPort) {
	var queues [][]netip.AddrPort
	for i := range members {
		m := &members[i]
		if m.Epoch == 0 { // has never been up
			continue
		}
		q := slices.Clone(m.Endpoints)
		slices.SortStableFunc(q, func(a, b netip.AddrPort) int { return rank(old, a) - rank(old, b) })
		queues = append(queues, q)
	}
	for turn := 0; ; turn++ {
		some := false
		for _, q := range queues {
			if turn >= len(q) {
				continue
			}
			some = true
			switch {
			case slices.Contains(wanted, q[turn]):
			case len(wanted) < vl1.MaxEndpoints:
				wanted = append(wanted, q[turn])
			default:
				left = append(left, q[turn])
			}
		}
		if !some {
			return wanted, left
		}
	}
}

func rank(old []netip.AddrPort, ap netip.AddrPort) int {
	if slices.Contains(old, ap) {
		return 0
	}
	return 1
}
