// Package services makes the cluster a member of its virtual networks, so that it can offer DNS and forwarded ports at addresses in them.
// Devices send frames to the root as to any other device. The cluster member that they are attached to answers.
//
//	services.go  follows the log, and hands packets to the workers
//	worker.go    checks and sends the frames of devices, and the root's credentials
//	flows.go     keeps connections alive when a device moves to another member
//	frame.go     frames, ARP and neighbour discovery
//	rules.go     the rules of a network
//	retag.go     sends devices new tags of the root
//	learned.go   addresses that the controller did not assign: static, from DHCP, behind bridges
//	node.go      the IP stack of one network
//	ports.go     the sockets in that stack
//	dial.go      connections to devices and to machines behind gateways; dialed.go routes their packets
//	announce.go  unsolicited ARP answers and neighbour advertisements for Android
//	hops.go      answers for the virtual next hops of routes; probes.go tests their gateways
//	web.go       the socket for HTTP at a DNS service
//	stats.go     counters
//
// While no network has a service or a gateway, the package only checks the log once a second.
package services

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/buffer"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/forward"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Options of [Services]. Names, Web and Forwarder are optional.
type Options struct {
	Self       vl1.Identity
	Member     table.MemberID
	View       *fsm.View
	Controller Controller
	Names      Names
	Web        Web
	Forwarder  Forwarder
	Log        *slog.Logger
}

// Controller issues the certificates of networks, and tracks their devices.
type Controller interface {
	// Credentials returns the root's credentials for a network and its addresses in it, and their issue time in ms. It returns nil if the cluster
	// is not the network's controller.
	Credentials(n *network.Network, ips []netip.Addr) (c *vl2.Credentials, issued int64)
	// Androids returns the Android devices that this member serves.
	Androids(id vl2.NetworkID) []vl1.Address
}

// Names answers DNS queries about a network until ctx ends, then closes both sockets.
type Names interface {
	Serve(ctx context.Context, id vl2.NetworkID, udp net.PacketConn, tcp net.Listener)
}

// Forwarder connects devices with the targets of services.
type Forwarder interface {
	// TCP takes over a connection to a port of a service.
	TCP(ctx context.Context, p forward.Port, device netip.Addr, accept func() (forward.Conn, error)) error
	// UDP serves a port of the named service until ctx ends, then closes c.
	UDP(ctx context.Context, p forward.Port, c net.PacketConn)
	// Healthy reports whether this member has a target of its own that answers.
	Healthy(p forward.Port) bool
	// Out returns the ports whose target does not answer.
	Out() map[forward.Port]bool
}

// Services implements [packetpath.NetworkServices].
type Services struct {
	Options
	gateways  GatewayController // nil: the controller has none
	chooser   gatewayChooser    // nil: the same
	counters  counters
	nodes     atomic.Pointer[map[vl2.NetworkID]*node] // nil: no network has a service
	workers   []*worker                               // set before nodes, and never changed after that
	reaches   func(vl1.Address) bool                  // whether a device is attached to this member; set before workers
	unhealthy unhealthyPorts
	flows     atomic.Int64 // of all workers
	open      atomic.Int64 // connections of devices
	started   atomic.Bool
}

var _ packetpath.NetworkServices = (*Services)(nil)

// New returns services that start with [Services.Serve].
func New(o Options) *Services {
	gateways, _ := o.Controller.(GatewayController)
	chooser, _ := o.Controller.(gatewayChooser)
	return &Services{Options: o, gateways: gateways, chooser: chooser}
}

// Started reports whether the services of the log take packets.
func (s *Services) Started() bool { return s.started.Load() }

// Connections returns the number of open connections of devices.
func (s *Services) Connections() int { return int(s.open.Load()) }

func (s *Services) Received(device vl1.Identity, back packetpath.ReturnPath, verb vl1.Verb, payload []byte) {
	nodes := s.nodes.Load()
	if nodes == nil {
		return
	}
	id, ok := networkOf(verb, payload)
	if !ok {
		return
	}
	if _, ok := (*nodes)[id]; !ok && verb != vl1.VerbNetworkCredentials {
		return
	}
	s.worker(device.Address).take(received{device: device, back: back, verb: verb, payload: buffer.NewViewWithData(payload)})
}

func (s *Services) FromMember(b []byte) {
	if s.nodes.Load() == nil || len(b) < flowHeader || b[0] != flowVersion {
		return
	}
	if b[1] == kindOut {
		s.unhealthy.update(table.MemberID(binary.BigEndian.Uint16(b[2:])), &reader{b: b, at: flowHeader})
		return
	}
	select {
	case s.worker(vl1.AddressFrom(b[6:])).heard <- bytes.Clone(b):
	default:
		s.counters.inc(ReceiveDropped)
	}
}

// node returns the node of a network, or nil.
func (s *Services) node(id vl2.NetworkID) *node {
	if all := s.nodes.Load(); all != nil {
		return (*all)[id]
	}
	return nil
}

// worker returns the worker that handles all packets of a device.
func (s *Services) worker(device vl1.Address) *worker {
	return s.workers[uint64(device)*0x9e3779b97f4a7c15>>32%uint64(len(s.workers))]
}

const followEvery = 100 * time.Millisecond

func (s *Services) Serve(ctx context.Context, root *packetpath.Root) {
	var (
		wg     sync.WaitGroup
		seen   *network.Set
		level  uint16
		ending = make(chan struct{})
	)
	s.reaches = root.Reaches
	start := func() {
		for range max(1, runtime.GOMAXPROCS(0)/2) {
			s.workers = append(s.workers, newWorker(s, root.NewMessenger()))
		}
		for _, c := range s.workers {
			wg.Go(func() { c.run(ending) })
		}
		out := root.NewMessenger()
		wg.Go(func() { s.announce(ctx, out) })
		wg.Go(func() { s.retag(ctx) })
	}
	for running := true; running; {
		state := s.View.State()
		if state.Networks != seen || state.Feature() != level {
			seen, level = state.Networks, state.Feature()
			s.follow(ctx, seen, level, start)
		}
		s.started.Store(true)
		running = s.View.Poll(ctx, state, followEvery)
	}
	if nodes := s.nodes.Load(); nodes != nil {
		var closing sync.WaitGroup
		for _, n := range *nodes {
			closing.Go(n.close)
		}
		closing.Wait()
	}
	close(ending) // the workers still deliver the TCP resets
	wg.Wait()
}

// follow makes the nodes match the log. It calls start before it creates the first one.
func (s *Services) follow(ctx context.Context, set *network.Set, level uint16, start func()) {
	var old map[vl2.NetworkID]*node
	if p := s.nodes.Load(); p != nil {
		old = *p
	}
	next := make(map[vl2.NetworkID]*node, len(old))
	same := true
	for n := range set.Networks() {
		hasHops := s.gateways != nil && level >= network.NextHopLevel && len(n.GatewayRoutes) > 0
		if len(n.Services) == 0 && !hasHops {
			continue
		}
		if s.workers == nil {
			start()
		}
		have := old[n.ID]
		if have == nil {
			have, same = newNode(ctx, s, n), false
		}
		have.update(n, level)
		next[n.ID] = have
	}
	if same && len(next) == len(old) {
		return
	}
	if s.nodes.Store(&next); len(next) == 0 {
		s.nodes.Store(nil)
	}
	for id, n := range old {
		if next[id] == nil {
			n.close()
		}
	}
}
