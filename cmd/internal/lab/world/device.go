package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// device is a minimal ZeroTier client in the same city as its member. It sends requests and records the answers. No packet between it
// and its member is lost, so every missing answer needs an explanation.
type device struct {
	*devicetest.Device
	w    *world
	n    int
	id   *vl1.SecretIdentity
	at   *host
	root netip.AddrPort
	addr netip.AddrPort
	conn udp.Conn

	hasStandby bool // it follows a RENDEZVOUS about the root and the offer of a member, and answers an ECHO where it came from

	unplugged atomic.Bool // it sends nothing

	mu     sync.Mutex // guards the following
	out    udp.Sender
	open   map[uint64]question
	met    map[vl1.Address]netip.AddrPort // endpoints learned from RENDEZVOUS
	gap    time.Duration                  // longest time between two answers of the root
	joined networkMember                  // its membership in a virtual network; nil: none
	system func(vl1.Packet) bool          // is offered each packet first; nil: none
	last   time.Time                      // time of the root's last answer
}

// networkMember is the part of a device that belongs to a virtual network.
type networkMember interface {
	// hearController is offered each packet of the root, which is also the controller. The caller holds the device's mutex.
	hearController(p vl1.Packet, from netip.AddrPort)
}

// question is a packet that should be answered or relayed.
type question struct {
	kind     int
	from, to int // members
	at       time.Time
}

const (
	askHello = iota
	askWhois
	askRelay
	askPass
	kinds
)

func kindName(k int) string {
	return [...]string{"HELLO", "WHOIS", "relayed here", "relayed to another member"}[k]
}

func (q *question) promise() string {
	if q.kind == askPass {
		return "P5"
	}
	return "P4"
}

func (q *question) String() string {
	return fmt.Sprintf("%s at m%d, m%d", kindName(q.kind), q.from+1, q.to+1)
}

// deviceWait is how long a device waits for an answer.
const deviceWait = 2 * time.Second

// device creates an IPv4 or IPv6 device next to a member.
func (w *world) device(h *host, v6 bool) *device {
	w.Helper()
	n := w.devices
	w.devices++
	d := &device{
		w: w, n: n, at: h, id: identities(w, identityOfDevices+n, 1)[0], open: map[uint64]question{}, met: map[vl1.Address]netip.AddrPort{},
		root: h.endpoints()[0], addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, byte(n >> 8), byte(n)}), clientPort),
	}
	if v6 {
		d.root, d.addr = h.endpoints()[1], netip.AddrPortFrom(netip.AddrFrom16([16]byte{0: 0xfd, 1: 1, 14: byte(n >> 8), 15: byte(n)}), clientPort)
	}
	d.Device = devicetest.New(w, d.id, w.root())
	d.Version, d.PlanetID, d.PlanetTimestamp = devicetest.Version{Protocol: 11, Major: 1, Minor: 12}, 1, 1
	w.place(h.city, false, d.addr.Addr())
	var err error
	if d.conn, err = w.udp.Listen(d.addr, udp.Options{}); err != nil {
		w.Fatal(err)
	}
	d.out = d.conn.NewSender(1)
	first := d.conn // a test may give the device another socket
	w.ending.Go(func() { d.listen(first) })
	w.closers = append(w.closers, func() { _ = d.conn.Close() })
	return d
}

func (d *device) listen(conn udp.Conn) {
	batch := make([]udp.Message, 8)
	for i := range batch {
		batch[i].Buf = make([]byte, 2048)
	}
	for {
		n, err := conn.Read(batch)
		if err != nil {
			return
		}
		for i := range batch[:n] {
			d.hear(batch[i].Buf[:batch[i].N], batch[i].Addr)
		}
	}
}

func (d *device) hear(b []byte, from netip.AddrPort) {
	rootOf := d.w.root().Address
	d.mu.Lock()
	defer d.mu.Unlock()
	p, _ := d.Read(b)
	if p == nil {
		return
	}
	if p.Source() != rootOf {
		d.w.arrived(p.ID())
		if d.system != nil {
			d.system(p)
		}
		return
	}
	if d.system != nil && d.system(p) {
		return
	}
	if d.joined != nil {
		d.joined.hearController(p, from)
	}
	now := time.Now()
	switch p.Verb() {
	case vl1.VerbHello, vl1.VerbEcho: // a member probes a device that it remembers
		if !d.hasStandby {
			from = d.root
		} else if p.Verb() == vl1.VerbHello {
			d.root = from
		}
		if answer, err := d.Answer(p, from); err == nil {
			d.sendTo(from, answer)
		}
	case vl1.VerbRendezvous:
		if r, err := vl1.DecodeRendezvous(p); err == nil {
			d.met[r.Peer] = r.Endpoint
			if d.hasStandby && r.Peer == rootOf {
				d.sendTo(r.Endpoint, d.Seal(d.Packet(vl1.VerbEcho)))
			}
		}
	case vl1.VerbOK:
		if _, to, _, err := vl1.DecodeOK(p); err == nil {
			delete(d.open, to)
		}
		if !d.last.IsZero() {
			d.gap = max(d.gap, now.Sub(d.last))
		}
		d.last = now
	}
}

func (d *device) send(p vl1.Packet) { d.raw(d.Seal(p)) }

func (d *device) raw(b []byte) { d.sendTo(d.root, b) }

func (d *device) sendTo(to netip.AddrPort, b []byte) {
	if !d.unplugged.Load() {
		_, _ = d.out.Write([]udp.Message{{Buf: b, N: len(b), Addr: to}})
	}
}

// ask sends a question.
func (d *device) ask(k int, about *device) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q := question{kind: k, from: d.at.number, to: d.at.number, at: time.Now()}
	switch k {
	case askHello:
		p := d.Hello(d.root)
		d.open[p.ID()] = q
		d.raw(p)
	case askWhois:
		p := vl1.AppendWhois(d.Packet(vl1.VerbWhois), about.id.Address)
		d.open[p.ID()] = q
		d.send(p)
	default:
		q.to = about.at.number
		p := d.PacketTo(about.id.Address, vl1.VerbFrame)
		d.open[p.ID()] = q
		d.w.carry(p.ID(), d)
		d.raw(append(p, "for the other one alone"...))
	}
}

// carry records the sender of a packet that should arrive at another device.
func (w *world) carry(id uint64, d *device) {
	w.talking.Lock()
	defer w.talking.Unlock()
	w.carried[id] = d
}

func (w *world) arrived(id uint64) {
	w.talking.Lock()
	d := w.carried[id]
	delete(w.carried, id)
	w.talking.Unlock()
	if d != nil {
		go func() { // avoids holding the locks of two devices at once
			d.mu.Lock()
			defer d.mu.Unlock()
			delete(d.open, id)
		}()
	}
}

// gather records the questions that have timed out as lost.
func (d *device) gather() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, q := range d.open {
		if time.Since(q.at) < deviceWait {
			continue
		}
		delete(d.open, id)
		d.w.talking.Lock()
		delete(d.w.carried, id)
		d.w.talking.Unlock()
		d.w.checker.lose(q)
	}
}

func (t *checker) lose(q question) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lost = append(t.lost, q)
}

func (t *checker) ask(k, at int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.asked[k][at]++
}

// talk makes each device send every kind of question once per interval, until ctx ends.
func (w *world) talk(ctx context.Context, all []*device, every time.Duration) {
	for i, d := range all {
		w.ending.Go(func() {
			rnd := rand.New(rand.NewPCG(w.seed, uint64(i)))
			if !wait.For(ctx, time.Duration(rnd.Int64N(int64(every)))) {
				return
			}
			for begun := time.Now(); ; {
				for k := range kinds {
					other := all[rnd.IntN(len(all))]
					switch {
					case k != askHello && time.Since(begun) < 15*time.Second:
						other = nil // some devices are not in the log yet
					case k == askRelay:
						other = d.near(all)
					case k == askPass && other.at == d.at:
						other = nil
					}
					if other != nil && other != d {
						d.ask(k, other)
						w.checker.ask(k, d.at.number)
					}
					if !wait.For(ctx, every/kinds) {
						return
					}
					d.gather()
				}
			}
		})
	}
}

// near returns another device of the same member.
func (d *device) near(all []*device) *device {
	for i := range all {
		if o := all[(d.n+1+i)%len(all)]; o != d && o.at == d.at {
			return o
		}
	}
	return nil
}
