package services

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/forward"
)

const dnsPort = 53

// socket is a port of a service at one of its addresses.
type socket struct {
	service  string
	at       netip.Addr
	protocol uint8 // 0: DNS, on both TCP and UDP, or a [webSocket]
	port     uint16
}

// socketsOf returns what a service listens on at an address.
func socketsOf(s *network.Service, ip netip.Addr) (all []socket) {
	if s.Names {
		all = append(all, socket{s.Name, ip, 0, dnsPort})
	}
	for i := range s.Forwards {
		f := &s.Forwards[i]
		if !s.Names || f.Port != dnsPort {
			all = append(all, socket{s.Name, ip, f.Protocol, f.Port})
		}
	}
	return all
}

// listen opens a socket and starts its handler.
func (n *node) listen(s socket) (err error) {
	if s.isWeb() {
		return n.listenWeb(s)
	}
	at := tcpip.FullAddress{NIC: nic, Addr: s.at, Port: s.port}
	var pc *gonet.UDPConn
	if s.protocol != network.TCP {
		if pc, err = gonet.DialUDP(n.stack, &at, nil, protocolOf(s.at)); err != nil {
			return err
		}
	}
	var l *listener
	if s.protocol == 0 {
		accepts, err := gonet.ListenTCP(n.stack, at, protocolOf(s.at))
		if err != nil {
			_ = pc.Close()
			return err
		}
		l = &listener{accepts, n}
	}
	ctx, stop := context.WithCancel(n.ctx)
	switch {
	case s.protocol == network.TCP && n.Forwarder != nil:
		n.ports.open(s, ctx)
	case s.protocol == network.UDP && n.Forwarder != nil:
		n.wg.Go(func() {
			n.Forwarder.UDP(ctx, forward.Port{Network: n.id, Service: s.service, Protocol: network.UDP, Port: s.port}, pc)
		})
	case s.protocol == 0 && n.Names != nil:
		n.wg.Go(func() { n.Names.Serve(ctx, n.id, pc, l) })
	}
	n.sockets[s] = func() {
		n.ports.close(s)
		stop()
		if pc != nil {
			_ = pc.Close()
		}
		if l != nil {
			_ = l.Close()
		}
	}
	return nil
}

// connect connects a device to the target of a port. The device's handshake completes only after the target has answered.
func (n *node) connect(r *tcp.ForwarderRequest) {
	id := r.ID()
	device := id.Remote.Addr()
	p := n.conf.Load().port(&tuple{network: n.id, protocol: network.TCP, service: id.Local})
	ctx := n.ports.enter(socket{p.Service, id.Local.Addr(), network.TCP, id.Local.Port()}, &n.wg)
	if ctx == nil {
		r.Complete(true)
		return
	}
	defer n.wg.Done()
	accepted := false
	err := n.Forwarder.TCP(ctx, p, device, func() (forward.Conn, error) {
		queue := &waiter.Queue{}
		e, err := r.CreateEndpoint(queue)
		if err != nil {
			return nil, errors.New(err.String())
		}
		accepted = true
		n.opened(1)
		r.Complete(false)
		// As in Linux: a device that sleeps for an hour keeps its connections.
		return newTCPConn(queue, e, 2*time.Hour, 75*time.Second), nil
	})
	switch {
	case accepted:
		n.opened(-1)
	case err != nil:
		r.Complete(true)
	}
}

// ports are the forwarded TCP ports. They have no listener, so that the device is refused if the target refuses.
type ports struct {
	mu  sync.Mutex // guards the following field
	all map[socket]context.Context
}

func (p *ports) open(s socket, ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		p.all = map[socket]context.Context{}
	}
	p.all[s] = ctx
}

func (p *ports) close(s socket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, s)
}

// enter returns the context of connections to a port after adding one to wg, or nil if the port is closed.
func (p *ports) enter(s socket, wg *sync.WaitGroup) context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	ctx := p.all[s]
	if ctx != nil {
		wg.Add(1)
	}
	return ctx
}

// maxOpening bounds the connections to targets that have not answered yet.
const maxOpening = 4096

// tcpConn is a connection to a forwarded port, or to its target. It can be reset.
type tcpConn struct {
	*gonet.TCPConn
	end tcpip.Endpoint
}

func newTCPConn(queue *waiter.Queue, e tcpip.Endpoint, keepaliveAfter, keepaliveEvery time.Duration) *tcpConn {
	idle, interval := tcpip.KeepaliveIdleOption(keepaliveAfter), tcpip.KeepaliveIntervalOption(keepaliveEvery)
	_ = e.SetSockOpt(&idle)
	_ = e.SetSockOpt(&interval)
	e.SocketOptions().SetKeepAlive(true)
	return &tcpConn{gonet.NewTCPConn(queue, e), e}
}

func (c *tcpConn) SetLinger(sec int) error {
	c.end.SocketOptions().SetLinger(tcpip.LingerOption{Enabled: sec >= 0, Timeout: time.Duration(max(0, sec)) * time.Second})
	return nil
}

// listener counts its connections.
type listener struct {
	*gonet.TCPListener
	node *node
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.TCPListener.Accept()
	if err != nil {
		return nil, err
	}
	l.node.opened(1)
	return &connection{c.(*gonet.TCPConn), sync.OnceFunc(func() { l.node.opened(-1) })}, nil
}

// Close also ends a blocked Accept.
func (l *listener) Close() error {
	l.Shutdown()
	return l.TCPListener.Close()
}

// connection counts as open until it is closed.
type connection struct {
	*gonet.TCPConn
	release func()
}

func (c *connection) Close() error {
	c.release()
	return c.TCPConn.Close()
}
