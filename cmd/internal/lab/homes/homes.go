// Package homes runs models of clients behind routers, on networks in memory and in virtual time.
//
// One goroutine serves all homes, and they need no sockets. So the same code runs a dozen devices of a test, or a million.
package homes

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
)

// Options connect the homes with their internet.
type Options struct {
	Seed uint64
	// Send sends a datagram from a router. It must not keep b.
	Send func(from, to netip.AddrPort, b []byte)
	// Dial opens a TCP connection from a router. Only clients with a relay need it.
	Dial func(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error)
}

// Homes is a set of homes. Any goroutine may use it.
type Homes struct {
	o        Options
	schedule schedule
	ctx      context.Context // of the TCP connections
	stop     context.CancelFunc
	ending   sync.WaitGroup

	ascending, shuffled []uint16 // the external ports of NATs

	mu     sync.Mutex // guards what follows, and all homes
	all    []*Home
	placed map[netip.Addr]*Home // those that have addresses of their own choice
	env    client.Env
	random *rand.Rand
}

// Start returns a set without homes. It runs until ctx ends or [Homes.Stop] is called.
func Start(ctx context.Context, o Options) *Homes {
	const firstPort, ports = 20_000, 20_000
	hs := &Homes{o: o, placed: map[netip.Addr]*Home{}, random: rand.New(rand.NewPCG(o.Seed, 7))}
	for port := range uint16(ports) {
		hs.ascending = append(hs.ascending, firstPort+port)
	}
	hs.shuffled = slices.Clone(hs.ascending)
	hs.random.Shuffle(ports, func(i, j int) { hs.shuffled[i], hs.shuffled[j] = hs.shuffled[j], hs.shuffled[i] })
	hs.env.Send, hs.env.Deliver, hs.env.Notice, hs.env.Trace = hs.send, hs.deliver, hs.notice, hs.trace
	hs.env.DeliverMulticast, hs.env.Tunnels = hs.deliverMulticast, tunnels{hs}
	hs.schedule.begin()
	hs.ctx, hs.stop = context.WithCancel(ctx)
	hs.ending.Go(func() { hs.schedule.run(hs.ctx, hs.handle) })
	return hs
}

// Stop ends all homes.
func (hs *Homes) Stop() {
	hs.mu.Lock() // so that no tunnel starts a goroutine during the wait
	hs.stop()
	hs.mu.Unlock()
	hs.ending.Wait()
}

// Unless a home chooses its addresses, it has a /24 from 64.0.0.0 on, and a /64 from 2a01:: on. So a crowd needs no table of addresses.
const (
	firstPrefix24 = 64 << 16
	firstPrefix64 = 0x2a01 << 48
)

// Number returns the number of the home that gets a public address if it chooses none.
func Number(a netip.Addr) (n int, isHome bool) {
	const most = 2 << 20 // these end before the range of the carriers' NATs
	var offset uint64
	if a.Is4() {
		offset = uint64(prefix24(a) - firstPrefix24)
	} else {
		offset = prefix64(a) - firstPrefix64
	}
	return int(offset), offset < most
}

func prefix24(a netip.Addr) uint32 {
	b := a.As4()
	return binary.BigEndian.Uint32(b[:]) >> 8
}

func prefix64(a netip.Addr) uint64 {
	b := a.As16()
	return binary.BigEndian.Uint64(b[:])
}

// addresses returns the first public addresses of a home.
func addresses(number int) [2]netip.Addr {
	var v4 [4]byte
	var v6 [16]byte
	binary.BigEndian.PutUint32(v4[:], (firstPrefix24+uint32(number))<<8|1)
	binary.BigEndian.PutUint64(v6[:], firstPrefix64+uint64(number))
	v6[15] = 1
	return [2]netip.Addr{netip.AddrFrom4(v4), netip.AddrFrom16(v6)}
}

// Arrive takes a datagram from the internet, which reaches its router after a delay. It may be called from within [Options.Send].
func (hs *Homes) Arrive(from, to netip.AddrPort, b []byte, delay time.Duration) {
	hs.schedule.addDatagram(time.Now().Add(delay), datagram{from: from, to: to, payload: b})
}

// homeAt returns the home that has an address or has had it, or nil.
func (hs *Homes) homeAt(a netip.Addr) *Home {
	if h := hs.placed[a]; h != nil {
		return h
	}
	if number, isHome := Number(a); isHome && number < len(hs.all) {
		return hs.all[number]
	}
	return nil
}

// handle runs the events of one millisecond.
func (hs *Homes) handle(events []event) {
	hs.lock()
	defer hs.mu.Unlock()
	for _, e := range events {
		if e.ticks != nil {
			e.ticks.tick()
		} else if d := e.datagram; d.inLAN != nil {
			d.inLAN.receiveAt(d.to, d)
		} else if h := hs.homeAt(e.datagram.to.Addr()); h != nil {
			h.receive(e.datagram)
		}
	}
}

// lock begins a call of clients.
func (hs *Homes) lock() {
	hs.mu.Lock()
	hs.env.Now = time.Now().UnixMilli()
}

func (hs *Homes) send(c *client.Client, from client.Socket, to netip.AddrPort, ttl uint8, b []byte) {
	hs.all[c.Label()].send(from, to, ttl, b)
}

func (hs *Homes) deliver(c *client.Client, from vl1.Address, hops uint8, data []byte) {
	if deliver := hs.all[c.Label()].o.Deliver; deliver != nil {
		deliver(c, &hs.env, from, hops, data)
	}
}

func (hs *Homes) deliverMulticast(c *client.Client, from vl1.Address, data []byte) {
	if deliver := hs.all[c.Label()].o.DeliverMulticast; deliver != nil {
		deliver(c, &hs.env, from, data)
	}
}

func (hs *Homes) notice(c *client.Client, n client.Notice) {
	if notice := hs.all[c.Label()].o.Notice; notice != nil {
		notice(n)
	}
}

func (hs *Homes) trace(c *client.Client, isSent bool, at netip.AddrPort, p vl1.Packet) {
	if trace := hs.all[c.Label()].o.Trace; trace != nil {
		trace(isSent, at, p)
	}
}
