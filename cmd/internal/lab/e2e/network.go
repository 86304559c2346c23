package e2e

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/netip"
	"sync"
)

// flow is traffic from one member to another.
type flow struct {
	from, to string // names; "": not a member, such as rootctl join
	answer   bool   // on a TCP connection that the receiver opened
}

func (f flow) touches(name string) bool { return f.from == name || f.to == name }

// network is a proxy in front of each member's cluster port. A blocked flow loses its datagrams. Its TCP data waits, as it does in
// a real partition: it arrives late, unless the connection is reset first.
type network struct {
	ctx     context.Context // ends with close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu          sync.Mutex // guards the following
	blocks      func(flow) bool
	changed     chan struct{} // closed when blocks is replaced
	pids        map[string]int
	senders     map[netip.AddrPort]string // members by their own cluster port, which is the source of their datagrams
	connections map[*connection]bool
}

// connection is a TCP connection through a proxy.
type connection struct {
	requests flow
	reset    context.CancelFunc
}

func newNetwork() *network {
	ctx, cancel := context.WithCancel(context.Background())
	return &network{
		ctx: ctx, cancel: cancel, changed: make(chan struct{}),
		pids: map[string]int{}, senders: map[netip.AddrPort]string{}, connections: map[*connection]bool{},
	}
}

func (n *network) close() {
	n.cancel()
	n.running.Wait()
}

// setProcess records the process of a member, so that its connections can be told from those of others.
func (n *network) setProcess(name string, pid int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.pids[name] = pid
}

// block blocks the selected flows, and releases all others. nil releases all.
func (n *network) block(selected func(flow) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.blocks, n.changed = selected, make(chan struct{})
}

// reset breaks the TCP connections of a member. Data that waits in them is lost.
func (n *network) reset(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.connections {
		if c.requests.touches(name) {
			c.reset()
		}
	}
}

func (n *network) blocked(f flow) (blocked bool, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.blocks != nil && n.blocks(f), n.changed
}

// addProxy forwards TCP and UDP from a public address to the cluster port of a member.
func (n *network) addProxy(name string, public, target netip.AddrPort) error {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(public))
	if err != nil {
		return err
	}
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(public))
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	context.AfterFunc(n.ctx, func() {
		_ = listener.Close()
		socket.Close()
	})
	n.mu.Lock()
	n.senders[target] = name
	n.mu.Unlock()
	n.running.Go(func() { n.forwardDatagrams(socket, name, target) })
	n.running.Go(func() {
		for {
			client, err := listener.AcceptTCP()
			if err != nil {
				return
			}
			n.running.Go(func() { n.forwardConnection(client, name, target) })
		}
	})
	return nil
}

func (n *network) forwardDatagrams(socket *net.UDPConn, name string, target netip.AddrPort) {
	buffer := make([]byte, 64<<10)
	for {
		size, source, err := socket.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		n.mu.Lock()
		sender := n.senders[source]
		n.mu.Unlock()
		if blocked, _ := n.blocked(flow{from: sender, to: name}); !blocked {
			_, _ = socket.WriteToUDPAddrPort(buffer[:size], target) // datagrams may get lost
		}
	}
}

func (n *network) forwardConnection(client *net.TCPConn, name string, target netip.AddrPort) {
	defer client.Close()
	ctx, reset := context.WithCancel(n.ctx)
	defer reset()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target.String())
	if err != nil {
		return
	}
	defer server.Close()

	n.mu.Lock()
	pids := maps.Clone(n.pids)
	n.mu.Unlock()
	dialer := findDialer(client, pids)
	c := &connection{requests: flow{from: dialer, to: name}, reset: reset}
	n.mu.Lock()
	n.connections[c] = true
	n.mu.Unlock()

	n.running.Go(func() {
		defer reset()
		n.copy(ctx, server, client, c.requests)
	})
	n.running.Go(func() {
		defer reset()
		n.copy(ctx, client, server, flow{from: name, to: dialer, answer: true})
	})
	<-ctx.Done()
	n.mu.Lock()
	delete(n.connections, c)
	n.mu.Unlock()
}

// copy copies one direction of a connection. The end of the stream waits for a blocked flow, too.
func (n *network) copy(ctx context.Context, to io.Writer, from io.Reader, f flow) {
	buffer := make([]byte, 32<<10)
	for {
		size, readErr := from.Read(buffer)
		for blocked, changed := n.blocked(f); blocked && ctx.Err() == nil; blocked, changed = n.blocked(f) {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		if ctx.Err() != nil {
			return
		}
		if _, err := to.Write(buffer[:size]); err != nil || readErr != nil {
			return
		}
	}
}
