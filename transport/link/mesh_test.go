package link_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/mux/muxtest"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(800) // each link allocates megabytes on a small heap, which would start a collection every few links
	goleak.VerifyTestMain(m)
}

// oneThread runs the rest of a test on one processor. In long stretches of virtual time, the goroutines mostly run one after the other,
// and waking other threads for them costs more than their work.
func oneThread(t *testing.T) {
	t.Helper()
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

var errUnreachable = errors.New("unreachable")

// mesh is several members in one process, on an in-memory network or real sockets. Exchanges are function calls.
type mesh struct {
	t       *testing.T
	listen  udp.ListenFunc
	net     *udptest.Network // nil with real sockets
	tcp     *muxtest.Network // nil: no streams
	options link.Options     // for all nodes
	names   map[uint16]string

	beforeRun func(*link.Link) error // for each new node; nil: nothing

	mu       sync.Mutex // guards the following
	nodes    map[uint16]*node
	exchange func(from, to uint16) (delay time.Duration, err error) // delays exchanges or makes them fail
	refuse   func(from, to uint16) error                            // makes dials fail
	dials    map[[2]uint16]int
}

// node is one member.
type node struct {
	*link.Link
	mesh   *mesh
	id     uint16
	conns  []udp.Conn
	stop   context.CancelFunc
	result chan error
	sender *link.Sender  // used by flow
	sent   atomic.Uint64 // packets, where a test counts them

	mu       sync.Mutex // guards the following
	inbound  []link.Inbound
	notified []string
}

func newMesh(t *testing.T) *mesh {
	t.Helper()
	n := udptest.NewNetwork()
	return &mesh{t: t, listen: n.Listen, net: n, nodes: map[uint16]*node{}, dials: map[[2]uint16]int{}}
}

func v4(id uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(id >> 8), byte(id)}), 7000)
}

func v6(id uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte{0xfd, 14: byte(id >> 8), 15: byte(id)}), 7000)
}

// start makes a member that listens on the addresses, and runs it. It replaces the one with the same number.
func (m *mesh) start(id uint16, addrs ...netip.AddrPort) *node {
	m.t.Helper()
	n := &node{mesh: m, id: id, result: make(chan error, 1)}
	o := m.options
	o.Self, o.Exchange, o.Handler, o.Notified = id, n.exchange, n.handle, n.hear
	o.Name = m.names[id]
	if m.tcp != nil {
		o.Dial = n.dial
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	for _, a := range addrs {
		c, err := m.listen(a, udp.Options{RecvBuffer: 16 << 20})
		if err != nil {
			m.t.Fatal(err)
		}
		o.Conns = append(o.Conns, c)
	}
	n.conns = o.Conns
	l, err := link.New(o)
	if err == nil && m.beforeRun != nil {
		err = m.beforeRun(l)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	n.Link = l
	m.mu.Lock()
	m.nodes[id] = n
	m.mu.Unlock()
	ctx, cancel := context.WithCancel(m.t.Context())
	served := make(chan error, 1)
	if m.tcp == nil {
		served <- nil
	} else {
		ln, err := m.tcp.Host(v4(id).Addr()).Listen(v4(id).Port())
		if err != nil {
			m.t.Fatal(err)
		}
		go func() { served <- l.Serve(ctx, authenticated{ln}) }()
	}
	n.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-served; err != nil {
			m.t.Errorf("member %d: %v", id, err)
		}
		if err := <-n.result; err != nil {
			m.t.Errorf("member %d: %v", id, err)
		}
	})
	go func() { n.result <- l.Run(ctx) }()
	return n
}

// setExchange sets the delay and error of later exchanges. With nil they succeed at once.
func (m *mesh) setExchange(f func(from, to uint16) (time.Duration, error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.exchange = f
}

// join gives each member the list of all members.
func (m *mesh) join() {
	m.t.Helper()
	var all []link.Member
	for _, n := range m.nodes {
		all = append(all, n.member())
	}
	for _, n := range m.nodes {
		if err := n.SetMembers(all); err != nil {
			m.t.Fatal(err)
		}
	}
}

func (m *mesh) stop() {
	for _, n := range m.nodes {
		n.stop()
	}
}

// pair returns two members on IPv4 that share keys. Call it in a synctest bubble.
func pair(t *testing.T, o link.Options) (m *mesh, a, b *node) {
	t.Helper()
	m = newMesh(t)
	m.options = o
	a, b = m.start(1, v4(1)), m.start(2, v4(2))
	m.join()
	time.Sleep(2100 * time.Millisecond) // and no probe is due right now
	if !a.ready(2) || !b.ready(1) {
		t.Fatalf("no keys after 2 s: %+v, %+v", a.Stats(), b.Stats())
	}
	return m, a, b
}

func (n *node) member() link.Member {
	m := link.Member{ID: n.id, Name: n.mesh.names[n.id]}
	for _, c := range n.conns {
		m.Endpoints = append(m.Endpoints, c.LocalAddr())
	}
	return m
}

func (n *node) exchange(ctx context.Context, member uint16, offer []byte) ([]byte, error) {
	n.mesh.mu.Lock()
	other, trouble := n.mesh.nodes[member], n.mesh.exchange
	n.mesh.mu.Unlock()
	if other == nil {
		return nil, errUnreachable
	}
	if trouble == nil {
		return other.HandleOffer(n.id, offer)
	}
	there, err := trouble(n.id, member)
	if err := pause(ctx, there); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	answer, err := other.HandleOffer(n.id, offer)
	if err != nil {
		return nil, err
	}
	back, err := trouble(n.id, member)
	if err := pause(ctx, back); err != nil {
		return nil, err
	}
	return answer, err
}

// authenticated is a listener whose connections know the member at the other end, as those of package mux do.
type authenticated struct{ net.Listener }

func (l authenticated) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return conn{c}, nil
}

type conn struct{ net.Conn }

func (c conn) Peer() (pki.Peer, bool) {
	a := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().As4()
	var p pki.Peer
	p.ID = pki.MemberID(a[2])<<8 | pki.MemberID(a[3])
	return p, true
}

func (n *node) dial(ctx context.Context, member uint16) (net.Conn, error) {
	n.mesh.mu.Lock()
	n.mesh.dials[[2]uint16{n.id, member}]++
	refuse := n.mesh.refuse
	n.mesh.mu.Unlock()
	if refuse != nil {
		if err := refuse(n.id, member); err != nil {
			return nil, err
		}
	}
	return n.mesh.tcp.Host(v4(n.id).Addr()).Dial(ctx, v4(member).String())
}

func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (n *node) handle(batch []link.Inbound) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, in := range batch {
		in.Payload = append([]byte(nil), in.Payload...)
		n.inbound = append(n.inbound, in)
	}
}

func (n *node) hear(from uint16, kind byte, body []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.notified = append(n.notified, fmt.Sprintf("%d %d %s", from, kind, body))
}

// take returns the packets received since the last call.
func (n *node) take() []link.Inbound {
	n.mu.Lock()
	defer n.mu.Unlock()
	in := n.inbound
	n.inbound = nil
	return in
}

func (n *node) of(member uint16) link.MemberStats {
	for _, m := range n.Stats().Members {
		if m.ID == member {
			return m
		}
	}
	return link.MemberStats{}
}

func (n *node) ready(member uint16) bool { return n.of(member).Ready }

// flow sends one packet from each node to each other node. It returns an error if a packet does not arrive.
func (m *mesh) flow(nodes ...*node) error {
	m.t.Helper()
	for _, n := range nodes {
		n.take()
	}
	for _, from := range nodes {
		if from.sender == nil {
			from.sender = from.NewSender()
		}
		s := from.sender
		for _, to := range nodes {
			if from == to {
				continue
			}
			if err := s.Send(to.id, uint64(from.id), []byte("flow")); err != nil {
				return fmt.Errorf("%d to %d: %w", from.id, to.id, err)
			}
		}
		s.Flush()
	}
	time.Sleep(500 * time.Millisecond) // virtual
	for _, to := range nodes {
		if got := len(to.take()); got != len(nodes)-1 {
			return fmt.Errorf("%d got %d packets, want %d: %+v", to.id, got, len(nodes)-1, to.Stats())
		}
	}
	return nil
}

// numbered returns a packet whose content depends on the number. The length is at least 8.
func numbered(number uint64, length int) []byte {
	b := make([]byte, length)
	for i := range b {
		b[i] = byte(uint64(i)*7 + number)
	}
	binary.BigEndian.PutUint64(b, number)
	return b
}
