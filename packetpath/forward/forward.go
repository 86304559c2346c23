// Package forward forwards TCP connections and UDP packets from the ports of a service to their targets. It also checks the health of the
// targets and of resolvers. Both may be inside the network. The IP stack is in package services.
package forward

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/pires/go-proxyproto"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/transport/count"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

var (
	// ErrNoTarget is returned for a port that this member has no target for.
	ErrNoTarget = errors.New("no target for this server")
	// ErrFull is returned when a device, or all devices together, have too many open connections.
	ErrFull = errors.New("too many connections")
	errLoop = errors.New("the target is the address of a service on the same network: use the address of a machine")
)

// Port is a port of a service that devices connect to.
type Port struct {
	Network  vl2.NetworkID
	Service  string
	Protocol uint8 // [network.TCP] or [network.UDP]
	Port     uint16
}

// Forwarder connects devices to the targets of one member.
type Forwarder struct {
	member uint16
	nets   func() *network.Set
	level  func() uint16 // the feature level of the cluster
	log    *slog.Logger
	timing timing

	stacks  inside.Stacks // nil: only the routes of this machine lead to targets
	subnets ownSubnets

	connections, flows *table           // of TCP and of UDP
	_                  [0]atomic.Uint64 // aligns the counters on 32-bit systems
	counters           Counters

	mu        sync.Mutex // guards the following fields
	checks    map[Port]*check
	resolvers map[resolver]*check
}

// New returns the Forwarder of a member.
func New(member uint16, view *fsm.View, log *slog.Logger) *Forwarder {
	most := maxOpen()
	return &Forwarder{
		member: member, nets: func() *network.Set { return view.State().Networks }, log: log, timing: defaultTiming, checks: map[Port]*check{},
		level: func() uint16 { return view.State().Feature() }, subnets: ownSubnets{list: datadir.ReadInterfaces},
		resolvers:   map[resolver]*check{},
		connections: newTable(tcpPerDevice, most, tcpEvictAfter), flows: newTable(udpPerDevice, most, udpEvictAfter),
	}
}

// Run checks the targets of all services and closes idle connections, until ctx ends.
func (f *Forwarder) Run(ctx context.Context) error {
	var checks sync.WaitGroup
	defer checks.Wait()
	var seen *network.Set
	for {
		if nets := f.nets(); nets != seen {
			seen = nets
			f.follow(ctx, nets, &checks)
		}
		if !wait.Tick(ctx, f.timing.follow) {
			return nil
		}
		f.connections.sweep()
		f.flows.sweep()
	}
}

// target is this member's destination for a port.
type target struct {
	to       string
	proxy    bool
	network  *network.Network
	optional bool // see [Optional]
}

func (f *Forwarder) target(p Port) (t target, ok bool) {
	n, ok := f.nets().Network(p.Network)
	if !ok {
		return t, false
	}
	s, ok := n.ServiceNamed(p.Service)
	if !ok {
		return t, false
	}
	to, ok := Target(s, p.Protocol, p.Port, f.member)
	return target{to: to, proxy: s.Proxy, network: n.Network}, ok
}

// Target returns a member's own target for a port, or else the default target.
func Target(s *network.Service, protocol uint8, port, member uint16) (to string, ok bool) {
	for i := range s.Forwards {
		switch w := &s.Forwards[i]; {
		case w.Protocol != protocol || w.Port != port:
		case w.Member == member:
			return w.To, true
		case w.Member == 0:
			to, ok = w.To, true
		}
	}
	return to, ok
}

// Optional reports whether a port is a UDP port with the same target as the TCP port. Most programs use only TCP, so it is not a problem if
// such a target refuses UDP.
func Optional(s *network.Service, protocol uint8, port, member uint16) bool {
	udp, ok := Target(s, network.UDP, port, member)
	tcp, both := Target(s, network.TCP, port, member)
	return protocol == network.UDP && ok && both && udp == tcp
}

// resolve returns the addresses of a target.
func (t *target) resolve(ctx context.Context) ([]netip.AddrPort, error) {
	host, service, err := net.SplitHostPort(t.to)
	if err != nil {
		return nil, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("port %q is not a number up to 65535", service)
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var all []netip.AddrPort
	for _, ip := range ips {
		if ip = ip.Unmap(); t.loops(ip) {
			err = errLoop
			continue
		}
		all = append(all, netip.AddrPortFrom(ip, uint16(port)))
	}
	if len(all) == 0 {
		return nil, err
	}
	return all, nil
}

// loops reports whether a connection to the address may come back through the network, if this machine has joined it.
func (t *target) loops(ip netip.Addr) bool {
	_, ok := t.network.Service(ip.WithZone(""))
	return ok
}

// addresses returns the target's addresses from the last check, or else looks them up.
func (f *Forwarder) addresses(ctx context.Context, p Port, t *target) ([]netip.AddrPort, *check, error) {
	c := f.check(p, t.to)
	if c != nil {
		if all := c.addresses.Load(); all != nil {
			return *all, c, nil
		}
	}
	all, err := t.resolve(ctx)
	return all, c, err
}

// header returns the PROXY header, which identifies the device to the target.
func header(device, service net.Addr) *proxyproto.Header {
	return proxyproto.HeaderProxyFromAddrs(2, device, service)
}

// Stats are the statistics of a Forwarder.
type Stats struct {
	Connections, Flows int // open now: of TCP, of UDP
	Targets, Out       int // ports with a target for this member, and those whose target does not answer
	Counters
}

// Counters count events since the start.
type Counters struct {
	Accepted uint64 // connections
	Begun    uint64 // UDP flows
	Failed   uint64 // connections and flows without a target that answers
	Full     uint64 // connections and flows refused at a limit
	Lost     uint64 // UDP packets without a target

	ToTargets, ToDevices uint64 // bytes
}

// Stats returns the current statistics.
func (f *Forwarder) Stats() Stats {
	s := Stats{Connections: f.connections.len(), Flows: f.flows.len(), Counters: count.Load(&f.counters)}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.checks {
		if c.optional {
			continue
		}
		if s.Targets++; c.failure.Load() != nil {
			s.Out++
		}
	}
	return s
}
