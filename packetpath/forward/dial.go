package forward

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/transport/vl2"
)

// SetStacks lets the Forwarder reach targets and resolvers inside networks. Call it before [Forwarder.Run].
func (f *Forwarder) SetStacks(s inside.Stacks) { f.stacks = s }

// dialer opens the connections of one service, through its network or by the routes of this machine.
type dialer struct {
	*Forwarder
	network vl2.NetworkID
	service string
}

func (f *Forwarder) dialer(p Port) dialer { return dialer{f, p.Network, p.Service} }

// source returns the address of the service from which it reaches a target inside the network. It is invalid for other targets.
func (d dialer) source(protocol uint8, to netip.AddrPort) (from netip.Addr, err error) {
	set := d.nets()
	n, exists := set.Network(d.network)
	if !exists || d.stacks == nil || d.level() < inside.Level {
		return from, nil
	}
	s, exists := n.ServiceNamed(d.service)
	if !exists {
		return from, ErrNoTarget
	}
	place, isInside := inside.Locate(set, n.Network, to.Addr())
	if !isInside {
		return from, nil
	}
	from, err = place.Source(set, n.Network, s, protocol, to)
	// A server that stands in the LAN needs no gateway. One that has joined the network uses its own client, which the rules of the
	// network judge as well, unless a policy names the service.
	isNamed := n.Policy != "" && err == nil && !place.IsRouted
	if !isNamed && d.subnets.has(to.Addr(), place.Range.Bits()) {
		return netip.Addr{}, nil
	}
	return from, err
}

func (d dialer) tcp(ctx context.Context, to netip.AddrPort) (Conn, error) {
	from, err := d.source(network.TCP, to)
	if err != nil {
		return nil, err
	}
	if from.IsValid() {
		return d.stacks.DialTCP(ctx, d.network, from, to)
	}
	system := net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 15 * time.Second, Count: 8}}
	c, err := system.DialContext(ctx, "tcp", to.String())
	if err != nil {
		return nil, err
	}
	return c.(*net.TCPConn), nil
}

// probeTCP connects and sends nothing. On Linux and inside a network, the listening program does not notice it.
func (d dialer) probeTCP(ctx context.Context, to netip.AddrPort) error {
	from, err := d.source(network.TCP, to)
	if err != nil {
		return err
	}
	if from.IsValid() {
		return d.stacks.ProbeTCP(ctx, d.network, from, to)
	}
	return probeDirectly(ctx, to)
}

func probeDirectly(ctx context.Context, to netip.AddrPort) error {
	c, err := (&net.Dialer{Control: holdBack, KeepAlive: -1}).DialContext(ctx, "tcp", to.String())
	if err == nil {
		reset(c.(*net.TCPConn))
	}
	return err
}

// udp returns a [*net.UDPConn], or [inside.Datagrams].
func (d dialer) udp(to netip.AddrPort) (net.Conn, error) {
	from, err := d.source(network.UDP, to)
	if err != nil {
		return nil, err
	}
	if from.IsValid() {
		return d.stacks.DialUDP(d.network, from, to)
	}
	return net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to))
}

// firstAnswering tries addresses in turn, each for its share of the timeout, and returns the index of the first one that answers.
func firstAnswering(ctx context.Context, timeout time.Duration, all []netip.AddrPort, try attempt) (at int, err error) {
	for i, addr := range all {
		one, cancel := context.WithTimeout(ctx, timeout/time.Duration(len(all)-i))
		err = try(one, addr)
		cancel()
		if err == nil {
			return i, nil
		}
	}
	return 0, err
}

type attempt func(context.Context, netip.AddrPort) error

// ownSubnets are the subnets of this machine's interfaces.
type ownSubnets struct {
	list func() (datadir.Interfaces, error)

	mu   sync.Mutex // guards the following fields
	all  []netip.Prefix
	read time.Time
}

// has reports whether a subnet of this machine with at least so many bits contains an address.
func (o *ownSubnets) has(ip netip.Addr, bits int) bool {
	const keptFor = 5 * time.Second // listing them for each DNS query would be slow
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.read) > keptFor {
		machine, _ := o.list() // without them, connections go through the network
		o.all, o.read = machine.Subnets, time.Now()
	}
	return slices.ContainsFunc(o.all, func(p netip.Prefix) bool { return p.Contains(ip) && p.Bits() >= bits })
}
