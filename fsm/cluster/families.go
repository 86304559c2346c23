package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// The log has one address for each member. A machine that lacks its family reaches the member at the same port of an endpoint in the other
// family. Only the dial and the link know about that, so the logged address stays the one name of a member's place.

// OtherAddress returns the cluster port of a member in the family that its address is not of, or "" if it has no endpoint there.
func OtherAddress(address string, endpoints []netip.AddrPort) string {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return "" // a name may have both families
	}
	for _, e := range endpoints {
		if e.Addr().Is4() != at.Addr().Is4() {
			return netip.AddrPortFrom(e.Addr(), at.Port()).String()
		}
	}
	return ""
}

// AlternativeAddresses returns where a joining machine may reach a member other than at its logged address. A member behind a NAT logs its
// public address only when another member needs it.
func AlternativeAddresses(m *join.Member) []string {
	logged, _ := netip.ParseAddrPort(m.Address) // a name has no alternative
	return appendNew(nil, OtherAddress(m.Address, m.Endpoints), publicAddress(logged, m.Endpoints))
}

// router chooses the address family in which this machine reaches another member.
type router struct {
	view     *fsm.View
	contacts []datadir.Contact // for the time without a log
	prober   *probe.Prober
	dialTCP  func(ctx context.Context, address string) (net.Conn, error)

	mu      sync.Mutex // guards the following
	routes  map[netip.AddrPort]bool
	checked time.Time // when routes was begun
}

// routesFor is how long a look at the routes counts. The link asks several times a second.
const routesFor = 5 * time.Second

// choose returns the address, or the other address of its member if this machine has a route only to that one.
func (r *router) choose(address string) string {
	other := r.other(address)
	if other == "" || r.hasRoute(address) || !r.hasRoute(other) {
		return address
	}
	return other
}

func (r *router) other(address string) string {
	state := r.view.State()
	for i := range state.Members {
		if m := &state.Members[i]; m.Address == address {
			return OtherAddress(address, m.Endpoints)
		}
	}
	for _, c := range r.contacts {
		if c.Address == address {
			return c.Other
		}
	}
	return ""
}

func (r *router) hasRoute(address string) bool {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return true
	}
	r.mu.Lock()
	if time.Since(r.checked) > routesFor {
		r.routes, r.checked = map[netip.AddrPort]bool{}, time.Now()
	}
	has, known := r.routes[at]
	r.mu.Unlock()
	if known {
		return has
	}
	has = r.prober.HasRoute(at)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.routes[at] = has
	return has
}

func (r *router) dial(ctx context.Context, address string) (net.Conn, error) {
	return r.dialTCP(ctx, r.choose(address))
}

// families are the address families of a machine.
type families struct{ v4, v6 bool }

func familiesOf(address string, endpoints []netip.AddrPort) (f families) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return families{true, true} // a name may have both
	}
	for _, e := range append(slices.Clone(endpoints), at) {
		f.v4 = f.v4 || e.Addr().Is4()
		f.v6 = f.v6 || !e.Addr().Is4()
	}
	return f
}

func (f families) meet(o families) bool { return f.v4 && o.v4 || f.v6 && o.v6 }

// ShareFamily reports whether a member and a joining machine have an address family in common. If not, the plan of the join says so,
// and a test of the cluster port would only hide that cause.
func ShareFamily(m *join.Member, address string, endpoints []netip.AddrPort) bool {
	return familiesOf(m.Address, m.Endpoints).meet(familiesOf(address, endpoints))
}

func (f families) String() string {
	if f.v4 {
		return "IPv4"
	}
	return "IPv6"
}

// checkFamilies returns a problem for each member that has no address family in common with a joining machine.
func checkFamilies(s *fsm.State, r *join.Request) (problems []*join.Refusal) {
	joining := familiesOf(r.Address, r.Endpoints)
	for i := range s.Members {
		m := &s.Members[i]
		has := familiesOf(m.Address, m.Endpoints)
		if has.meet(joining) || m.KeyHash == r.KeyHash {
			continue
		}
		problems = append(problems, &join.Refusal{
			Code: join.CodeUnreachable, Forceable: true,
			Why: fmt.Sprintf("server %s has only %v, and this machine only %v: they cannot connect to each other", m.Name, has, joining),
			Fix: fmt.Sprintf("add an %v address to the endpoints of %s, or an %v address to this machine; "+
				"if both machines have routes in both families, --force overrides this", joining, m.Name, has),
		})
	}
	return problems
}

// withoutForeignFamilies drops failed probes of members that have no endpoint in the family. Such a member may have no route there.
func withoutForeignFamilies(s *fsm.State, probes []join.Probe) []join.Probe {
	return slices.DeleteFunc(probes, func(p join.Probe) bool {
		i := slices.IndexFunc(s.Members, func(m fsm.Member) bool { return m.Name == p.Member })
		probed := families{v4: p.Endpoint.Addr().Is4(), v6: !p.Endpoint.Addr().Is4()}
		return !p.OK && i >= 0 && !familiesOf(s.Members[i].Address, s.Members[i].Endpoints).meet(probed)
	})
}
