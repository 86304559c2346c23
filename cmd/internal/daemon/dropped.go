package daemon

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

// droppedPorts are sockets for endpoints that the configuration has dropped since the last start. The NAT of a client admits packets only
// from there, so the member needs them to move these clients.
type droppedPorts struct {
	endpoints []netip.AddrPort
	sockets   []*packetpath.Sockets
	closed    atomic.Bool
}

const (
	droppedAtLeast = 15 * time.Second // until the clients of the last run have answered
	droppedAtMost  = 5 * time.Minute
)

// listenDropped opens the endpoints of the last run that no socket serves. It skips those that are in use by now.
func (m *member) listenDropped() {
	state := m.cluster.View().State()
	me, ok := state.Member(m.cluster.ID())
	if !ok || state.Peers == 0 {
		return
	}
	for _, e := range me.Endpoints {
		addr, needed := socketFor(e, m.sockets.Addrs())
		if !needed || slices.Contains(m.cluster.Endpoints(), e) {
			continue
		}
		s, err := m.listenUDP([]netip.AddrPort{addr})
		if err != nil {
			continue
		}
		m.sockets.Add(s)
		m.dropped.endpoints, m.dropped.sockets = append(m.dropped.endpoints, e), append(m.dropped.sockets, s)
	}
}

// socketFor returns the listen address for an endpoint, and whether it is missing. It is a wildcard only if the family has one.
func socketFor(e netip.AddrPort, listen []netip.AddrPort) (addr netip.AddrPort, needed bool) {
	addr = e
	everywhere := wildcard(e.Addr().Is4(), e.Port())
	if slices.ContainsFunc(listen, func(l netip.AddrPort) bool { return l.Addr() == everywhere.Addr() }) {
		addr = everywhere
	}
	return addr, !slices.Contains(listen, addr) && !slices.Contains(listen, e)
}

// closeDropped closes these sockets when their clients have left.
func (m *member) closeDropped(ctx context.Context) error {
	d := &m.dropped
	if len(d.sockets) == 0 {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, droppedAtMost)
	defer cancel()
	wait.Until(waiting, time.Second, func() bool { return m.cluster.Epoch() != 0 })
	wait.For(waiting, droppedAtLeast)
	wait.Until(waiting, time.Second, func() bool {
		staying := m.steering.AtDropped()
		return !slices.ContainsFunc(d.endpoints, func(e netip.AddrPort) bool { return staying[e] > 0 })
	})
	if ctx.Err() != nil {
		return nil // the packet path may still need them
	}
	d.closed.Store(true)
	for _, s := range d.sockets {
		_ = s.Close()
	}
	m.root.ResetUsersOf(d.endpoints, m.cluster.Endpoints())
	m.log.Info("dropped endpoints are closed", "address", addresses(d.endpoints))
	return nil
}

// listening returns the addresses of the open sockets for clients.
func (m *member) listening() []netip.AddrPort {
	all := m.sockets.Addrs()
	if m.dropped.closed.Load() {
		return all[:len(all)-len(m.dropped.sockets)]
	}
	return all
}

// droppedProblems returns a problem for each dropped endpoint that still has clients.
func (m *member) droppedProblems() (all []problem.Problem) {
	staying := m.steering.AtDropped()
	for _, e := range slices.SortedFunc(maps.Keys(staying), netip.AddrPort.Compare) {
		all = append(all, problem.EndpointDropped.Newf(e.String(),
			"the dropped endpoint %s still has devices (%d): keep it open until they have moved; "+
				"they need another endpoint of that address family in the planet", e, staying[e]))
	}
	return all
}
