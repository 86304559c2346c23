package services

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/waiter"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/transport/vl2"
)

// A service connects to its targets and resolvers from its own address, as a device would. dialed.go routes the packets.

// Stacks returns the IP stacks of the networks, for the Forwarder to connect from.
func (s *Services) Stacks() inside.Stacks { return stacks{s} }

type stacks struct{ *Services }

var (
	errNotServed = errors.New("this server does not serve the network yet")
	errNoPort    = errors.New("the service has no free source port")
	errPortMoved = errors.New("the source port now belongs to another server")
)

// endpoint is a socket of an IP stack.
type endpoint struct {
	tcpip.Endpoint
	queue *waiter.Queue
	node  *node
	tuple
}

// openEndpoint returns a socket that is bound to a port of this member.
func (s stacks) openEndpoint(id vl2.NetworkID, protocol uint8, from netip.Addr, to netip.AddrPort) (*endpoint, error) {
	n := s.node(id)
	if n == nil {
		return nil, errNotServed
	}
	if !n.runs.Load() {
		n.start()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ctx.Err() != nil || !n.addresses[from] {
		return nil, errNotServed
	}
	e := &endpoint{queue: &waiter.Queue{}, node: n, network: id, protocol: protocol, device: to}
	var err tcpip.Error
	e.Endpoint, err = n.stack.NewEndpoint(tcpip.TransportProtocolNumber(protocol), protocolOf(from), e.queue)
	if err != nil {
		return nil, systemError(err)
	}
	const attempts = 100
	for range attempts {
		e.service = netip.AddrPortFrom(from, randomPort(s.View.State(), s.Member))
		if n.conf.Load().isDialed(&e.tuple) && e.Bind(tcpip.FullAddress{NIC: nic, Addr: from, Port: e.service.Port()}) == nil {
			return e, nil
		}
	}
	e.Close()
	return nil, errNoPort
}

// connect returns when the target has accepted the connection, or ctx has ended. A UDP socket is connected at once.
func (e *endpoint) connect(ctx context.Context) error {
	entry, ready := waiter.NewChannelEntry(waiter.WritableEvents)
	e.queue.EventRegister(&entry)
	defer e.queue.EventUnregister(&entry)
	err := e.Connect(tcpip.FullAddress{NIC: nic, Addr: e.device.Addr(), Port: e.device.Port()})
	if _, isStarted := err.(*tcpip.ErrConnectStarted); isStarted {
		select {
		case <-ready:
			err = e.LastError()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-e.node.ctx.Done():
			return errNotServed
		}
	}
	return systemError(err)
}

// systemError converts the errors of the IP stack that callers distinguish.
func systemError(err tcpip.Error) error {
	switch err.(type) {
	case nil:
		return nil
	case *tcpip.ErrConnectionRefused:
		return syscall.ECONNREFUSED
	case *tcpip.ErrClosedForReceive:
		return net.ErrClosed
	}
	return errors.New(err.String())
}

// DialTCP implements [inside.Stacks].
func (s stacks) DialTCP(ctx context.Context, id vl2.NetworkID, from netip.Addr, to netip.AddrPort) (inside.Conn, error) {
	e, err := s.openEndpoint(id, network.TCP, from, to)
	if err != nil {
		return nil, err
	}
	if err := e.connect(ctx); err != nil {
		e.Close()
		return nil, err
	}
	return newTCPConn(e.queue, e.Endpoint, time.Minute, 15*time.Second), nil
}

var errProbeAnswered = errors.New("the port is open")

// ProbeTCP implements [inside.Stacks]. The IP stack never gets the SYN-ACK, so the handshake does not complete.
func (s stacks) ProbeTCP(ctx context.Context, id vl2.NetworkID, from netip.Addr, to netip.AddrPort) error {
	e, err := s.openEndpoint(id, network.TCP, from, to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	e.node.portProbes.Store(e.tuple, cancel)
	defer e.node.portProbes.Delete(e.tuple)
	defer e.Close()
	if err := e.connect(ctx); !errors.Is(err, errProbeAnswered) {
		return err
	}
	return nil
}

// answersProbe reports whether a packet is the SYN-ACK that [stacks.ProbeTCP] waits for, and ends that wait.
func (n *node) answersProbe(t *tuple, flags byte) bool {
	if flags&(flagSYN|flagACK) != flagSYN|flagACK {
		return false
	}
	cancel, isProbed := n.portProbes.Load(*t)
	if isProbed {
		cancel.(context.CancelCauseFunc)(errProbeAnswered) //nolint:forcetypeassert // the map has nothing else
	}
	return isProbed
}

// DialUDP implements [inside.Stacks].
func (s stacks) DialUDP(id vl2.NetworkID, from netip.Addr, to netip.AddrPort) (inside.Datagrams, error) {
	e, err := s.openEndpoint(id, network.UDP, from, to)
	if err != nil {
		return nil, err
	}
	if err := e.connect(e.node.ctx); err != nil {
		e.Close()
		return nil, err
	}
	c := &udpConn{UDPConn: gonet.NewUDPConn(e.queue, e.Endpoint), end: e}
	c.deadline.Store(new(time.Time))
	return c, nil
}

// udpConn is a connected UDP socket. Unlike [gonet.UDPConn], it stops waiting when the target reports a closed port.
type udpConn struct {
	*gonet.UDPConn
	end      *endpoint
	deadline atomic.Pointer[time.Time] // of reads that begin later
}

func (c *udpConn) SetDeadline(t time.Time) error {
	c.deadline.Store(&t)
	return c.UDPConn.SetDeadline(t)
}

func (c *udpConn) SetReadDeadline(t time.Time) error {
	c.deadline.Store(&t)
	return c.UDPConn.SetReadDeadline(t)
}

func (c *udpConn) Wait() error {
	const events = waiter.ReadableEvents | waiter.EventErr
	if c.end.Readiness(events) != 0 {
		return systemError(c.end.LastError())
	}
	entry, ready := waiter.NewChannelEntry(events)
	c.end.queue.EventRegister(&entry)
	defer c.end.queue.EventUnregister(&entry)
	var late <-chan time.Time
	if at := *c.deadline.Load(); !at.IsZero() {
		late = time.After(time.Until(at))
	}
	for c.end.Readiness(events) == 0 {
		select {
		case <-ready:
		case <-late:
			return os.ErrDeadlineExceeded
		}
	}
	return systemError(c.end.LastError())
}

func (c *udpConn) Read(b []byte) (int, error) {
	if err := c.Wait(); err != nil {
		return 0, err
	}
	return c.UDPConn.Read(b)
}

// Write closes the socket if a change of the members has moved its port, because no answer would arrive.
func (c *udpConn) Write(b []byte) (int, error) {
	if n := c.end.node; ownerOfPort(n.View.State(), c.end.service.Port()).member != n.Member {
		_ = c.Close()
		return 0, errPortMoved
	}
	return c.UDPConn.Write(b)
}
