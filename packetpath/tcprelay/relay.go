// Package tcprelay serves clients whose UDP is blocked. They send and receive their packets through a TCP connection to this member. To the
// packet path, a [Relay] is one more socket, and each connection is a client address.
//
// It is not an open proxy: it accepts only packets for endpoints of the roots in the planet. Packets for any member of this root go to the
// packet path. Packets for other roots are sent over UDP, from one socket per connection. The other roots need them, because a peer may send
// through any root, and a root relays only to clients that it hears from.
//
// An upgrade hands the connections over to the next process: see [Relay.HandOver].
//
// # Goroutines
//
// Each listener has a goroutine, and each connection has a reading goroutine. A second one runs while there is data to write. A third reads
// the answers of other roots, if there are any. [Relay.Close] waits for the readers. An idle connection has no buffers.
package tcprelay

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/count"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// Options of a Relay.
type Options struct {
	Listeners []net.Listener
	Root      vl1.Address       // this root
	Planet    func() *vl1.World // the planet in use, or nil; a new planet is a new pointer
	Limits    Limits
	Most      int // limit on all connections
	Logger    *slog.Logger
	// Web serves a connection that begins with a handshake of TLS, and returns when it is done with it. It may be nil.
	Web func(net.Conn) (served bool)
	// ListenUDP opens the socket from which the packets of one client go to other roots. nil: any IPv4 port of this machine.
	ListenUDP func() (PacketConn, error)
}

// PacketConn is the part of a [net.UDPConn] that a relay uses. Only a [net.UDPConn] can be handed over.
type PacketConn interface {
	ReadFromUDPAddrPort(b []byte) (n int, from netip.AddrPort, err error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (n int, err error)
	Close() error
}

func (o *Options) listenUDP() (PacketConn, error) {
	if o.ListenUDP != nil {
		return o.ListenUDP()
	}
	return net.ListenUDP("udp4", nil)
}

// Limits apply to each IPv4 address and each IPv6 /64.
type Limits struct {
	Connections int           // of clients
	Browsers    int           // connections for [Options.Web]; 0: as many as Connections
	Queue       int           // bytes queued for slow clients
	PacketRate  float64       // packets per second from clients; also the burst size
	Idle        time.Duration // a connection ends after this long without a packet
}

const (
	greetingTime = 10 * time.Second // for the first record
	writeTime    = time.Minute      // timeout for writing writeSize bytes
	writeSize    = 64 << 10
	readSize     = 32 << 10
	readAhead    = 64 // buffers that wait for the packet path
	keptBuffer   = 256 << 10
	acceptPause  = time.Second // after an error, such as too many open files
	maxQueued    = 256 << 20   // bytes that wait for all clients together
)

// Stats are the counters and the present number of connections.
type Stats struct {
	Connections int
	Counters
}

// Counters count events since the start.
type Counters struct {
	Accepted  uint64 // connections
	Refused   uint64 // connections beyond the limits
	Invalid   uint64 // connections closed because they did not speak the protocol
	Received  uint64 // packets from clients
	Sent      uint64 // packets to clients
	Forwarded uint64 // packets from clients to other roots
	Foreign   uint64 // packets for addresses that are not in the planet
	Limited   uint64 // packets beyond the rate
	Full      uint64 // packets for clients that read too slowly
	Closed    uint64 // packets for connections that have ended
}

// Relay is a [packetpath.TCP].
type Relay struct {
	o       Options
	in      chan *chunk
	reading *chunk // by the goroutine that calls Read
	done    chan struct{}
	ending  sync.WaitGroup
	queued  atomic.Int64 // bytes
	start   time.Time

	accepting sync.WaitGroup // the goroutines of the listeners
	limitHits packetpath.LimitHits

	mu     sync.RWMutex // guards the following
	closed bool
	conns  map[netip.AddrPort]*conn
	hosts  map[netip.Addr]*host

	_        [0]atomic.Uint64 // aligns the counters on 32-bit systems
	counters Counters
}

var (
	_ packetpath.TCP = (*Relay)(nil)
	_ udp.Sender     = (*Relay)(nil)
)

// host holds the limits that the connections of one address share.
type host struct {
	addr    netip.Addr
	conns   int        // guarded by Relay.mu
	ofKind  [kinds]int // guarded by Relay.mu
	queued  atomic.Int64
	packets packetpath.Bucket
}

// chunk is a part of a client's stream, with the packets in it.
type chunk struct {
	from    netip.AddrPort
	packets []record
	next    int // the first one that the packet path has not read
	buf     [readSize]byte
}

var chunks = sync.Pool{New: func() any { return new(chunk) }}

// New returns a Relay that already accepts clients.
func New(o Options) *Relay {
	r := &Relay{
		o: o, in: make(chan *chunk, readAhead), done: make(chan struct{}), start: time.Now(),
		conns: map[netip.AddrPort]*conn{}, hosts: map[netip.Addr]*host{},
	}
	for _, l := range o.Listeners {
		r.accepting.Go(func() { r.accept(l) })
	}
	return r
}

// Addrs returns the addresses at which it listens.
func (r *Relay) Addrs() (all []netip.AddrPort) {
	for _, l := range r.o.Listeners {
		if a, ok := l.Addr().(*net.TCPAddr); ok {
			all = append(all, netip.AddrPortFrom(a.AddrPort().Addr().Unmap(), a.AddrPort().Port()))
		}
	}
	return all
}

func (r *Relay) accept(l net.Listener) {
	for failing := false; ; {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			if !failing {
				r.o.Logger.Warn("cannot accept TCP devices", "listen", l.Addr().String(), "error", err)
			}
			failing = true
			select {
			case <-r.done:
				return
			case <-time.After(acceptPause):
			}
			continue
		}
		failing = false
		if c := r.add(c); c != nil {
			atomic.AddUint64(&r.counters.Accepted, 1)
			go c.serve()
		}
	}
}

// add registers a connection, or closes it and returns nil.
func (r *Relay) add(stream net.Conn) *conn {
	from, err := netip.ParseAddrPort(stream.RemoteAddr().String())
	if err != nil {
		_ = stream.Close()
		return nil
	}
	from = netip.AddrPortFrom(from.Addr().Unmap().WithZone(""), from.Port())
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.hostOf(from.Addr())
	if r.closed || !r.accepts(h) {
		_ = stream.Close()
		return nil
	}
	// A NAT may use one port for connections to several ports of this member.
	for r.conns[from] != nil {
		from = netip.AddrPortFrom(from.Addr(), from.Port()+1)
	}
	c := &conn{relay: r, host: h, from: from, stream: stream}
	r.register(c)
	return c
}

// hostOf returns the host of a client, which may be a new one. It is called with mu held.
func (r *Relay) hostOf(addr netip.Addr) *host {
	if addr.Is6() {
		p, _ := addr.Prefix(64)
		addr = p.Addr()
	}
	if h := r.hosts[addr]; h != nil {
		return h
	}
	return &host{addr: addr}
}

// register adds a connection, which must be served afterwards. It is called with mu held.
func (r *Relay) register(c *conn) {
	r.hosts[c.host.addr] = c.host
	c.host.conns++
	r.conns[c.from] = c
	r.ending.Add(1)
}

func (r *Relay) remove(c *conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c.from)
	if c.kind != undecided {
		c.host.ofKind[c.kind]--
	}
	if c.host.conns--; c.host.conns == 0 {
		delete(r.hosts, c.host.addr)
	}
}

func (r *Relay) find(client netip.AddrPort) *conn {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.conns[client]
}

func (r *Relay) Open(client netip.AddrPort) bool { return r.find(client) != nil }

func (r *Relay) Read(batch []udp.Message) (n int, err error) {
	for n < len(batch) {
		if r.reading == nil {
			select {
			case r.reading = <-r.in:
			default:
				if n > 0 {
					return n, nil
				}
				select {
				case r.reading = <-r.in:
				case <-r.done:
					return 0, net.ErrClosed
				}
			}
		}
		c := r.reading
		for ; c.next < len(c.packets) && n < len(batch); c.next++ {
			p, m := &c.packets[c.next], &batch[n]
			m.N, m.Addr, m.Local = copy(m.Buf, p.packet), c.from, packetpath.PackEndpoint(p.to)
			n++
		}
		if c.next == len(c.packets) {
			chunks.Put(c)
			r.reading = nil
		}
	}
	return n, nil
}

func (r *Relay) NewSender(int) udp.Sender { return r }

// Write implements [udp.Sender]. It never waits for a client.
func (r *Relay) Write(batch []udp.Message) (sent int, err error) {
	var c *conn
	for i := range batch {
		m := &batch[i]
		if c == nil || c.from != m.Addr {
			if c != nil {
				c.wake()
			}
			if c = r.find(m.Addr); c == nil {
				atomic.AddUint64(&r.counters.Closed, 1)
				continue
			}
		}
		if c.queue(packetpath.UnpackEndpoint(m.Local), m.Buf[:m.N]) {
			sent++
		}
	}
	if c != nil {
		c.wake()
	}
	return sent, nil
}

// SetReadDeadline implements [udp.Conn]. The packet path needs none.
func (r *Relay) SetReadDeadline(time.Time) error { return errors.ErrUnsupported }

// LocalAddr implements [udp.Conn]. There are several addresses, or none.
func (r *Relay) LocalAddr() netip.AddrPort { return netip.AddrPort{} }

// Stats implements [udp.Conn]. There is no UDP socket.
func (r *Relay) Stats() udp.Stats { return udp.Stats{} }

// Counters returns the counters.
func (r *Relay) Counters() Stats {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return Stats{len(r.conns), count.Load(&r.counters)}
}

// Close ends all connections.
func (r *Relay) Close() error {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		return net.ErrClosed
	}
	r.closed = true
	close(r.done)
	for _, l := range r.o.Listeners {
		_ = l.Close()
	}
	for _, c := range r.conns {
		if c.reader() == readerStopped {
			c.close()
		} else {
			_ = c.stream.Close() // its reader closes the rest
		}
	}
	r.mu.Unlock()
	r.accepting.Wait()
	r.ending.Wait()
	return nil
}

// destination is where packets for an endpoint go.
type destination uint8

const (
	foreign   destination = iota // nowhere
	here                         // to the packet path
	elsewhere                    // to another root
)

// destinationOf looks an endpoint up in a planet. Like clients, it ignores the port for this root, because redirects may name other ports.
func destinationOf(planet *vl1.World, self vl1.Address, to netip.AddrPort) destination {
	if planet == nil {
		return foreign
	}
	found := foreign
	for i := range planet.Roots {
		root := &planet.Roots[i]
		own := root.Identity.Address == self
		for _, e := range root.Endpoints {
			switch {
			case e == to && !own:
				return elsewhere
			case own && e.Addr() == to.Addr():
				found = here
			}
		}
	}
	return found
}

// Listen opens the listeners. It returns those that work, and the errors of the others.
func Listen(ctx context.Context, addrs []netip.AddrPort) (ls []net.Listener, failed []error) {
	for _, a := range addrs {
		family := "tcp6" // "tcp" would serve both on a wildcard address
		if a.Addr().Is4() {
			family = "tcp4"
		}
		var config net.ListenConfig
		config.SetMultipathTCP(false) // most kernels cannot limit the segments of such a socket
		l, err := config.Listen(ctx, family, a.String())
		if err != nil {
			failed = append(failed, err)
			continue
		}
		mux.AdoptListener(l)
		ls = append(ls, l)
	}
	return ls, failed
}
