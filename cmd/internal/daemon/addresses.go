package daemon

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/wait"
)

// ownAddresses keeps a member's endpoints in step with the interfaces of its machine. It sends to clients from the address in the
// planet, replaces guessed addresses that are gone, and reports the others. It is nil in tests, where members share a machine.
type ownAddresses struct {
	m        *member
	sockets  []udp.SourceSetter
	problems atomic.Pointer[[]problem.Problem]
	gone     atomic.Pointer[[]netip.Addr] // the addresses that the machine had lost at the last check

	mu      sync.Mutex // guards the following fields, and the changes of the endpoints
	record  datadir.Addresses
	unsaved bool // the record differs from its file

	// Only [ownAddresses.watchName] uses the following fields.
	left   netip.Addr // the address before the last move of the name
	leftAt time.Time
	answer nameAnswer

	jobs jobWatch
}

// listenForClients opens a socket for clients, and keeps it for [ownAddresses.setSources].
func (m *member) listenForClients(addr netip.AddrPort, o udp.Options) (udp.Conn, error) {
	conn, err := m.platform.ListenUDP(addr, o)
	if s, ok := conn.(udp.SourceSetter); ok && err == nil && m.addresses != nil {
		m.addresses.sockets = append(m.addresses.sockets, s)
	}
	return conn, err
}

// startEndpoints reads the record, and returns the endpoints with which the member starts. None means those of the join or the log.
func (m *member) startEndpoints() []netip.AddrPort {
	o := m.addresses
	if o == nil {
		return m.cfg.Endpoints
	}
	var err error
	if o.record, err = m.dir.ReadAddresses(); err != nil {
		m.log.Warn("endpoints do not follow the addresses of this machine", "error", datadir.Describe(err))
	}
	if len(m.cfg.Endpoints) == 0 {
		return o.record.Endpoints
	}
	o.unsaved = len(o.record.Guessed) > 0
	o.record.Guessed, o.record.Endpoints = nil, nil // the operator has chosen
	return o.record.Named.Configure(m.cfg.Endpoints)
}

// listensEverywhere reports whether all sockets for clients serve any address that the machine may get.
func (m *member) listensEverywhere() bool {
	return !slices.ContainsFunc(m.cfg.Listen, func(l netip.AddrPort) bool { return !l.Addr().IsUnspecified() })
}

// start sets the source addresses for the packets with which a member contacts its former clients.
func (o *ownAddresses) start() {
	if machine, err := datadir.ReadInterfaces(); err == nil {
		o.m.cluster.Network.ObserveMachine(machine.All)
		o.setSources(machine)
	}
}

// run checks the interfaces until ctx ends.
func (o *ownAddresses) run(ctx context.Context) error {
	for {
		o.check(ctx)
		if !wait.Tick(ctx, addressesEvery) {
			return nil
		}
	}
}

func (o *ownAddresses) check(ctx context.Context) {
	machine, err := datadir.ReadInterfaces()
	if err != nil {
		return // the next check may work
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.m.cluster
	c.Network.ObserveMachine(machine.All)
	o.setSources(machine) // first, because follow may wait for the log
	o.follow(ctx, machine)
	inUse := slices.Concat(c.Endpoints(), c.OwnInPlanet())
	if c.Epoch() == 0 && len(o.record.Guessed) > 0 {
		return // a lost address is replaced as soon as this member is up
	}
	if o.record.Observe(inUse, machine) || o.unsaved {
		o.record.Forget(slices.Concat(inUse, o.record.Endpoints))
		o.unsaved = o.m.dir.SaveAddresses(o.record) != nil // the status reports a disk that takes nothing
	}
	if c.PlanetIsDue() {
		inUse = c.Endpoints()
	}
	o.gone.Store(new(o.record.Lost(inUse, machine)))
	o.report(lostAddresses(o.m.dir, &o.record, inUse, machine))
}

// followTimeout limits the wait for the log, so that a member without a quorum still updates its source addresses and its problems.
const followTimeout = 3 * time.Second

// follow replaces guessed addresses that are gone.
func (o *ownAddresses) follow(ctx context.Context, machine datadir.Interfaces) {
	c := o.m.cluster
	if len(o.record.Guessed) == 0 || c.Epoch() == 0 || !o.m.listensEverywhere() {
		return
	}
	own := c.Endpoints()
	old := own
	if len(c.View().State().Members) == 1 {
		old = c.OwnInPlanet() // the operator of a single root may have added endpoints to the planet, which must stay
	}
	next := o.record.Follow(old, machine)
	cameBack := !slices.Equal(o.record.Follow(own, machine), own) && slices.Equal(next, old) // before the planet had followed
	if slices.Equal(next, old) && !cameBack {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	changed, err := c.SetEndpoints(ctx, next)
	if changed {
		o.setSources(machine)
		o.unsaved = true
		if o.m.dir.Meta.Joined {
			o.record.Endpoints = next
		}
		o.m.log.Warn("this machine has a new address: devices that cannot reach the old one need the new planet", "address", addresses(next))
	}
	if err != nil {
		o.m.log.Debug("new endpoints not announced yet", "error", err) // the status reports the lost address, and a missing quorum
	}
}

// setSources makes packets that are not answers leave from the endpoints. The kernel would choose the first address of the interface,
// or a temporary one, and the NAT of a client drops packets from there.
func (o *ownAddresses) setSources(machine datadir.Interfaces) {
	endpoints := slices.Concat(o.m.cluster.OwnInPlanet(), o.m.cluster.Endpoints())
	sources := sourceAddresses(endpoints, machine.All)
	for _, s := range o.sockets {
		s.SetSources(sources)
	}
}

// sourceAddresses returns the addresses of the endpoints that are on an interface, in order.
func sourceAddresses(endpoints []netip.AddrPort, machine []netip.Addr) (sources []netip.Addr) {
	for _, e := range endpoints {
		if a := e.Addr(); slices.Contains(machine, a) && !a.IsLoopback() {
			sources = append(sources, a)
		}
	}
	return sources
}

// lostAddresses returns a problem for each address of the endpoints that the machine has lost.
func lostAddresses(d *datadir.Dir, record *datadir.Addresses, endpoints []netip.AddrPort, machine datadir.Interfaces) []problem.Problem {
	var all []problem.Problem
	for _, lost := range record.Lost(endpoints, machine) {
		text := fmt.Sprintf("clients cannot reach %s: this machine no longer has that address", lost)
		if successor, ok := machine.Successor(lost, endpoints); ok {
			text += fmt.Sprintf(", but it has %s", successor)
		}
		all = append(all, problem.AddressLost.Newf(lost.String(),
			"%s; restore it, or set endpoints and publish the planet (rootctl planet prepare). "+
				"If a router now forwards it to this machine, remove %s and restart rootd", text, filepath.Join(d.Path, datadir.FileAddresses)))
	}
	return all
}

// report stores the problems for the status, and logs those that are new.
func (o *ownAddresses) report(problems []problem.Problem) {
	before := problem.Texts(o.lost())
	o.problems.Store(&problems)
	for _, p := range problem.Texts(problems) {
		if !slices.Contains(before, p) {
			o.m.log.Warn("configuration", "reason", p)
		}
	}
}

// lost returns the problems of the last check. Any goroutine may call it.
func (o *ownAddresses) lost() []problem.Problem {
	if p := o.problems.Load(); p != nil {
		return *p
	}
	return nil
}

// isGone reports whether the last check has found that the machine has lost an address. Any goroutine may call it.
func (o *ownAddresses) isGone(ip netip.Addr) bool {
	gone := o.gone.Load()
	return gone != nil && slices.Contains(*gone, ip)
}
