package world

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

const routerPort = 40_000

// router is an ordinary NAT in front of one socket of a member, which it replaces.
type router struct {
	udp.Conn // inside
	w        *world
	in       chan udp.Message
	closed   chan struct{}

	mu      sync.Mutex // guards the following
	nat     sim.NAT
	outside udp.Conn
}

// putBehindRouter restarts a member behind a router.
func (h *host) putBehindRouter() *router {
	const firstOfRouter = 100
	own := h.v4.As4()
	var addresses []netip.Addr
	for i := range byte(8) {
		addresses = append(addresses, netip.AddrFrom4([4]byte{own[0], own[1], own[2], firstOfRouter + i}))
	}
	h.w.place(h.city, false, addresses...)
	h.kill()
	h.router = &router{w: h.w}
	h.router.nat = sim.NAT{Kind: sim.PortRestricted, Timeout: time.Minute.Milliseconds(), Ports: []uint16{routerPort}}
	h.router.nat.External[0] = addresses[0]
	h.start()
	h.w.settle()
	return h.router
}

func (r *router) connect(inside udp.Conn) udp.Conn {
	r.Conn, r.in, r.closed = inside, make(chan udp.Message, 256), make(chan struct{})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listen()
	return r
}

// renumber gives the router its next address.
func (r *router) renumber() {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.outside.Close()
	r.nat.Forget()
	r.nat.External[0] = r.nat.External[0].Next()
	r.listen()
}

// listen opens the outside socket. It is called with mu held.
func (r *router) listen() {
	outside, err := r.w.udp.Listen(netip.AddrPortFrom(r.nat.External[0], routerPort), udp.Options{})
	if err != nil {
		r.w.Fatal(err)
	}
	r.outside = outside
	r.w.ending.Go(func() {
		batch := []udp.Message{{Buf: make([]byte, vl1.MTU)}}
		for {
			n, err := outside.Read(batch)
			if err != nil {
				return
			}
			if n > 0 {
				r.letIn(batch[0])
			}
		}
	})
}

func (r *router) letIn(m udp.Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, open := r.nat.In(time.Now().UnixMilli(), routerPort, false, m.Addr); open && len(r.in) < cap(r.in) {
		r.in <- udp.Message{Buf: slices.Clone(m.Buf[:m.N]), Addr: m.Addr}
	}
}

func (r *router) Read(batch []udp.Message) (int, error) {
	select {
	case m := <-r.in:
		batch[0].N, batch[0].Addr = copy(batch[0].Buf, m.Buf), m.Addr
		return 1, nil
	case <-r.closed:
		return 0, net.ErrClosed
	}
}

func (r *router) NewSender(int) udp.Sender { return r }

func (r *router) Write(batch []udp.Message) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range batch {
		r.nat.Out(time.Now().UnixMilli(), r.LocalAddr(), m.Addr)
	}
	return r.outside.NewSender(len(batch)).Write(batch)
}

func (r *router) Close() error {
	if err := r.Conn.Close(); err != nil {
		return err
	}
	close(r.closed)
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.outside.Close()
}
