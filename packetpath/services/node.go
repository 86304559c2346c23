package services

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/link/channel"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv6"
	"gvisor.dev/gvisor/pkg/tcpip/stack"
	"gvisor.dev/gvisor/pkg/tcpip/transport/icmp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/tcpip/transport/udp"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// node is the cluster as a member of one network: an IP stack that has the addresses of the services.
type node struct {
	*Services
	id   vl2.NetworkID
	mac  mac
	conf atomic.Pointer[conf]

	runs  atomic.Bool // the stack has been created
	stack *stack.Stack
	link  *link

	mu        sync.Mutex          // guards the start, the end, and the following fields
	addresses map[netip.Addr]bool // configured in the stack
	sockets   map[socket]func()   // open sockets, each with the function that closes it

	ctx     context.Context // for the sockets; it ends when the node is closed
	stop    context.CancelFunc
	wg      sync.WaitGroup
	learned learned
	ports   ports
	// portProbes has a context.CancelCauseFunc for the tuple of each call of [stacks.ProbeTCP].
	portProbes sync.Map

	signing sync.Mutex // lets only one goroutine sign new credentials
	shown   atomic.Pointer[signedCredentials]

	retagSent time.Time // only the goroutine of retag uses it
}

// conf is derived from one revision of a network. It is immutable.
type conf struct {
	*network.Network
	owned map[netip.Addr]bool // addresses of services
	level uint16              // the feature level of the cluster
	// virtual has the next hops of routes and the sources of probes. They are not addresses of the IP stack.
	virtual []netip.Addr
	wanted  map[socket]bool // sockets that should be open
	rules   rules
	// gateways has an entry for each route through gateways. Only the entries change.
	gateways map[*network.GatewayRoute]*chosenGateway
	// retagged is when this member saw the root's tags change; zero: never.
	retagged time.Time
}

// maxMTU is the largest IP packet that fits into one datagram as a FRAME. A larger packet needs two datagrams, and is lost if either is.
const maxMTU = vl1.MTU - vl1.HeaderLen - frameHeader

// frameHeader is the size of network and EtherType in a FRAME.
const frameHeader = 10

const nic = 1

// Buffer sizes of a connection, in bytes. They limit the throughput to one buffer per round trip, and grow only when they are used.
const (
	receiveBuffer       = 256 << 10
	sendBuffer          = 64 << 10 // full if a device does not read
	maxConnectionBuffer = 2 << 20
	allSendBuffers      = 64 << 20  // total for all connections; with many connections, each gets less
	datagramBuffer      = 512 << 10 // of a UDP port
)

// newNode returns the node of a network. close ends it, not ctx, because connections must be reset before their handlers end.
func newNode(ctx context.Context, s *Services, n *network.Entry) *node {
	v := &node{
		Services: s, id: n.ID, mac: mac(n.ID.MAC(s.Self.Address)), addresses: map[netip.Addr]bool{}, sockets: map[socket]func(){},
	}
	v.ctx, v.stop = context.WithCancel(context.WithoutCancel(ctx))
	return v
}

// start creates the IP stack, unless the node is closed. A stack costs 60 KB and a millisecond, so it is created only for the first packet.
func (n *node) start() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil || n.runs.Load() {
		return
	}
	n.stack = stack.New(stack.Options{
		// No device can have these addresses, so duplicate address detection is off.
		NetworkProtocols:   []stack.NetworkProtocolFactory{ipv4.NewProtocol, ipv6.NewProtocolWithOptions(ipv6.Options{DADConfigs: stack.DADConfigurations{}})},
		TransportProtocols: []stack.TransportProtocolFactory{tcp.NewProtocol, udp.NewProtocol, icmp.NewProtocol4, icmp.NewProtocol6},
		SecureRNG:          rand.Reader, // gVisor would ask the kernel, and a replay could not seed that
	})
	n.link = &link{Endpoint: channel.New(0, maxMTU, ""), node: n}
	sack, recovery, control := tcpip.TCPSACKEnabled(true), tcpip.TCPRecovery(0), tcpip.CongestionControlOption("reno") // gVisor's other algorithms sometimes stall
	in, out := tcpip.TCPReceiveBufferSizeRangeOption{Min: 4 << 10, Default: receiveBuffer, Max: maxConnectionBuffer}, sendBuffers(n.open.Load())
	for _, o := range []tcpip.SettableTransportProtocolOption{&sack, &recovery, &control, &in, &out} {
		check(n.stack.SetTransportProtocolOption(tcp.ProtocolNumber, o))
	}
	check(n.stack.SetOption(tcpip.ReceiveBufferSizeOption{Min: 4 << 10, Default: datagramBuffer, Max: datagramBuffer}))
	check(n.stack.CreateNIC(nic, n.link))
	n.stack.SetTransportProtocolHandler(tcp.ProtocolNumber, tcp.NewForwarder(n.stack, receiveBuffer, maxOpening, n.connect).HandlePacket)
	n.stack.SetRouteTable([]tcpip.Route{{Destination: header.IPv4EmptySubnet, NIC: nic}, {Destination: header.IPv6EmptySubnet, NIC: nic}})
	n.apply(n.conf.Load())
	n.runs.Store(true)
}

func check(err tcpip.Error) {
	if err != nil {
		panic(fmt.Sprintf("the IP stack refuses its settings: %s", err)) // a bug: the settings are constant
	}
}

// sendBuffers returns the send buffer limits for a number of open connections.
func sendBuffers(open int64) tcpip.TCPSendBufferSizeRangeOption {
	return tcpip.TCPSendBufferSizeRangeOption{Min: 4 << 10, Default: sendBuffer, Max: int(min(max(allSendBuffers/max(open, 1), sendBuffer), maxConnectionBuffer))}
}

// opened adds change (1 or -1) to the number of open connections, and adjusts the send buffers.
func (n *node) opened(change int64) {
	out := sendBuffers(n.open.Add(change))
	check(n.stack.SetTransportProtocolOption(tcp.ProtocolNumber, &out))
}

func protocolOf(a netip.Addr) tcpip.NetworkProtocolNumber {
	if a.Is4() {
		return ipv4.ProtocolNumber
	}
	return ipv6.ProtocolNumber
}

// update makes the node match the settings of a network.
func (n *node) update(e *network.Entry, level uint16) {
	old := n.conf.Load()
	if old != nil && old.Network == e.Network && old.level == level {
		return
	}
	c := &conf{Network: e.Network, owned: map[netip.Addr]bool{}, wanted: map[socket]bool{}, rules: newRules(e.Network)}
	c.level, c.gateways = level, map[*network.GatewayRoute]*chosenGateway{}
	for i := range e.GatewayRoutes {
		c.gateways[&e.GatewayRoutes[i]] = new(chosenGateway)
	}
	if n.gateways != nil {
		c.virtual = virtualAddresses(e.Network, gateway.Hops(e.Network, level))
	}
	if old != nil {
		if c.retagged = old.retagged; !maps.Equal(old.rules.rootTags, c.rules.rootTags) {
			c.retagged = time.Now()
		}
	}
	for i := range e.Services {
		s := &e.Services[i]
		for _, ip := range n.addressesOf(e.Network, s) {
			c.owned[ip] = true
			if n.Web != nil && HasWeb(s) {
				c.wanted[webSocket(s, ip)] = true
			}
			for _, w := range socketsOf(s, ip) {
				c.wanted[w] = true
			}
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conf.Store(c)
	if n.runs.Load() {
		n.apply(c)
	}
}

// apply makes the IP stack match the settings of a network.
func (n *node) apply(c *conf) {
	ended := map[netip.AddrPort]bool{}
	for s, end := range n.sockets {
		if !c.wanted[s] {
			end()
			delete(n.sockets, s)
			if s.protocol != network.UDP {
				ended[netip.AddrPortFrom(s.at, s.port)] = true
			}
		}
	}
	if len(ended) > 0 {
		n.reset(ended)
	}
	for ip := range n.addresses {
		if !c.owned[ip] {
			n.stack.RemoveAddress(nic, ip)
			delete(n.addresses, ip)
		}
	}
	n.stack.SetNICMTU(nic, uint32(min(maxMTU, int(c.EffectiveMTU()))))
	// A forwarded TCP port needs no address. If it opened later, the new address would refuse connections for a moment.
	n.listenOn(c, func(s socket) bool { return s.protocol == network.TCP })
	for ip := range c.owned {
		if !n.addresses[ip] {
			a := tcpip.ProtocolAddress{Protocol: protocolOf(ip), AddressWithPrefix: netip.PrefixFrom(ip, ip.BitLen())}
			if err := n.stack.AddProtocolAddress(nic, a, stack.AddressProperties{}); err != nil {
				n.Log.Error("an address of a service is not served", "error", fmt.Errorf("%s in network %s: %s", ip, n.id, err))
				continue
			}
			n.addresses[ip] = true
		}
	}
	n.listenOn(c, func(s socket) bool { return s.protocol != network.TCP })
}

// listenOn opens the chosen sockets that are wanted, and not open yet.
func (n *node) listenOn(c *conf, chosen func(socket) bool) {
	for s := range c.wanted {
		if n.sockets[s] != nil || !chosen(s) {
			continue
		}
		if err := n.listen(s); err != nil {
			n.Log.Error("a port of a service is not served", "error", fmt.Errorf("%s in network %s: %w", s.service, n.id, err))
		}
	}
}

// reset aborts the connections to the ports, so that their addresses can be removed or another service can use the ports.
func (n *node) reset(ports map[netip.AddrPort]bool) {
	for _, e := range n.stack.RegisteredEndpoints() {
		if e, ok := e.(*tcp.Endpoint); ok {
			if id := e.Info().(*stack.TransportEndpointInfo).ID; ports[id.Local] {
				e.Abort()
			}
		}
	}
}

// addressesOf returns the addresses of a service. A DNS service also has the addresses that are computed from the root's ZeroTier address,
// which devices can resolve on their own.
func (n *node) addressesOf(e *network.Network, s *network.Service) []netip.Addr {
	ips := slices.Clone(s.Addresses)
	if s.Names && e.RFC4193 {
		ips = append(ips, e.ID.RFC4193(n.Self.Address).Addr())
	}
	if s.Names && e.SixPlane {
		ips = append(ips, e.ID.SixPlane(n.Self.Address).Addr())
	}
	return ips
}

// owns reports whether a service has an address.
func (c *conf) owns(ip netip.Addr) bool { return c.owned[ip] }

// close resets all connections, and waits for all handlers to end.
func (n *node) close() {
	n.mu.Lock()
	n.stop() // cancel first, so that handlers do not report the closed sockets as errors
	runs := n.runs.Load()
	n.mu.Unlock()
	if !runs {
		return
	}
	n.stack.Close()
	for _, end := range n.sockets {
		end()
	}
	ended := make(chan struct{})
	go func() {
		n.wg.Wait()
		close(ended)
	}()
	for again := time.NewTicker(10 * time.Millisecond); ; {
		select {
		case <-ended:
			again.Stop()
			n.stack.Wait()
			return
		case <-again.C: // a connection that began meanwhile would wait for its device for two minutes
			for _, e := range n.stack.RegisteredEndpoints() {
				e.Abort()
			}
		}
	}
}

// inject passes an IP packet from a device to the stack. It takes ownership of the buffer.
func (n *node) inject(protocol tcpip.NetworkProtocolNumber, ip *buffer.View) {
	if !n.runs.Load() {
		if n.start(); !n.runs.Load() {
			ip.Release()
			return
		}
	}
	p := stack.NewPacketBuffer(stack.PacketBufferOptions{Payload: buffer.MakeWithView(ip)})
	n.link.InjectInbound(protocol, p)
	p.DecRef()
}

// link receives the packets that a stack sends.
type link struct {
	*channel.Endpoint
	node *node
}

func (l *link) WritePackets(list stack.PacketBufferList) (int, tcpip.Error) {
	n := l.node
	set := n.View.State().Networks
	for _, p := range list.AsSlice() {
		if to, ok := n.recipient(set, p); ok {
			n.send(to, p)
		} else {
			n.counters.inc(SendUnknown)
		}
	}
	return list.Len(), nil
}

// send queues a packet from the IP stack at the worker of the receiving device.
func (n *node) send(to vl1.Address, p *stack.PacketBuffer) {
	if !n.worker(to).post(outgoing{node: n, to: to, packet: p.IncRef()}) {
		p.DecRef()
		n.counters.inc(SendDropped)
	}
}

func destination(p *stack.PacketBuffer) netip.Addr {
	h := p.NetworkHeader().Slice()
	switch {
	case p.NetworkProtocolNumber == ipv4.ProtocolNumber && len(h) >= 20:
		return netip.AddrFrom4([4]byte(h[16:]))
	case p.NetworkProtocolNumber == ipv6.ProtocolNumber && len(h) >= ipv6Header:
		return netip.AddrFrom16([16]byte(h[24:]))
	}
	return netip.Addr{}
}

// find returns the device that receives packets for an IP address. If the device is a bridge, it also returns the MAC of the machine behind
// it.
func (n *node) find(set *network.Set, ip netip.Addr) (device vl1.Address, behind mac, ok bool) {
	c := n.conf.Load()
	if device, ok = assignee(set, c.Network, ip); ok {
		return device, mac{}, device != 0
	}
	if device, ok = gatewayTo(set, c.Network, ip); ok {
		return device, mac{}, true
	}
	m, ok := n.learned.at(ip)
	return m.device, m.mac, ok
}

// assignee returns the device that has an IP address from the controller, or 0 for a service.
func assignee(set *network.Set, n *network.Network, ip netip.Addr) (vl1.Address, bool) {
	if a, ok := set.Holder(n.ID, ip); ok || !n.RFC4193 && !n.SixPlane {
		return a, ok
	}
	return n.ID.OwnerOf(ip)
}

// gatewayTo returns the device through which the routes of a network lead to an IP address.
func gatewayTo(set *network.Set, n *network.Network, ip netip.Addr) (vl1.Address, bool) {
	var via netip.Addr
	bits := -1
	for i := range n.Routes {
		if r := &n.Routes[i]; r.Target.Bits() > bits && r.Target.Contains(ip) {
			via, bits = r.Via, r.Target.Bits()
		}
	}
	if !via.IsValid() {
		return 0, false
	}
	a, ok := set.Holder(n.ID, via)
	return a, ok && a != 0
}

// signedCredentials are the credentials that the root presents to devices.
type signedCredentials struct {
	conf   *conf
	made   time.Time
	issued int64 // ms; 0: the cluster is not the network's controller
	*vl2.Credentials
}

// credentials returns the current credentials of the root. Devices accept them only if their own were issued within the network's window of
// these.
func (n *node) credentials() *signedCredentials {
	c := n.conf.Load()
	fresh := func(s *signedCredentials) bool {
		if s == nil || s.conf != c {
			return false
		}
		overtaken := s.issued != 0 && n.View.State().CertificateTime()-s.issued > c.EffectiveWindow().Milliseconds()/4 // by a step of the time
		return time.Since(s.made) < c.EffectiveWindow()/4 && !overtaken
	}
	if s := n.shown.Load(); fresh(s) {
		return s
	}
	n.signing.Lock()
	defer n.signing.Unlock()
	if s := n.shown.Load(); fresh(s) {
		return s
	}
	ips := append(slices.SortedFunc(maps.Keys(c.owned), netip.Addr.Compare), c.virtual...)
	s := &signedCredentials{conf: c, made: time.Now()}
	s.Credentials, s.issued = n.Controller.Credentials(c.Network, ips)
	n.shown.Store(s)
	return s
}
