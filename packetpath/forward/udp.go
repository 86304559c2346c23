package forward

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/inside"
)

// udpIdle is the idle timeout of a flow. After it, the target sees the device's next packet come from a new port.
const udpIdle = 3 * time.Minute

// flows are the UDP flows of one port of a service.
type flows struct {
	*Forwarder
	port    Port
	devices net.PacketConn

	mu  sync.Mutex // guards all
	all map[netip.AddrPort]*flow
}

// flow is the traffic between one port of a device and the target.
type flow struct {
	device *net.UDPAddr
	target net.Conn
	to     target
	check  *check
	open   *open
}

// UDP passes packets of devices to the target of a port, and the answers back, until ctx ends. Then it closes c.
func (f *Forwarder) UDP(ctx context.Context, p Port, c net.PacketConn) {
	all := &flows{Forwarder: f, port: p, devices: c, all: map[netip.AddrPort]*flow{}}
	var readers sync.WaitGroup
	defer readers.Wait()
	defer all.close()
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	defer c.Close()
	var (
		seen *network.Set
		t    target
		ok   bool
		b    = make([]byte, largeBuffer)
	)
	for {
		n, from, err := c.ReadFrom(b)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			f.log.Warn("a service does not take UDP packets any more", "error", fmt.Errorf("service %s, port %d: %w", p.Service, p.Port, err))
			return
		}
		if nets := f.nets(); nets != seen {
			seen = nets
			t, ok = f.target(p)
		}
		if !ok {
			atomic.AddUint64(&f.counters.Lost, 1)
			continue
		}
		if w := all.flow(from.(*net.UDPAddr), &t, &readers); w != nil {
			all.send(w, b[:n])
		}
	}
}

// flow returns the flow of a device. It creates one if none exists or the target has changed.
func (f *flows) flow(device *net.UDPAddr, t *target, readers *sync.WaitGroup) *flow {
	from := device.AddrPort()
	f.mu.Lock()
	w := f.all[from]
	f.mu.Unlock()
	if w != nil {
		if w.to.to == t.to && w.to.proxy == t.proxy {
			return w
		}
		f.end(w)
	}
	c := f.check(f.port, t.to)
	at, ok := t.literal()
	if !ok && c != nil {
		if all := c.addresses.Load(); all != nil {
			at, ok = (*all)[0], true
		}
	}
	if !ok { // the first check looks the name up; the device repeats the packet
		atomic.AddUint64(&f.counters.Lost, 1)
		return nil
	}
	target, err := f.dialer(f.port).udp(at)
	if err != nil {
		atomic.AddUint64(&f.counters.Failed, 1)
		return nil
	}
	w = &flow{device: device, target: target, to: *t, check: c}
	if w.open, ok = f.Forwarder.flows.add(owner{f.port.Network, from.Addr().Unmap()}, func() { _ = target.Close() }); !ok {
		_ = target.Close()
		atomic.AddUint64(&f.counters.Full, 1)
		return nil
	}
	w.open.idle.Store(int64(udpIdle))
	f.mu.Lock()
	f.all[from] = w
	f.mu.Unlock()
	atomic.AddUint64(&f.counters.Begun, 1)
	readers.Go(func() {
		defer f.end(w)
		f.answers(w)
	})
	return w
}

// literal returns the address of a target that is given as an IP address.
func (t *target) literal() (netip.AddrPort, bool) {
	at, err := netip.ParseAddrPort(t.to)
	return at, err == nil && !t.loops(at.Addr().Unmap())
}

func (f *flows) send(w *flow, b []byte) {
	if w.to.proxy { // each packet has the header, because any of them may get lost
		var err error
		if b, err = header(w.device, f.devices.LocalAddr()).FormatUDPDatagram(b); err != nil {
			atomic.AddUint64(&f.counters.Lost, 1)
			return
		}
	}
	w.open.touch()
	n, err := w.target.Write(b)
	if err != nil {
		w.failed(err)
		return
	}
	atomic.AddUint64(&f.counters.ToTargets, uint64(n))
}

func (w *flow) failed(err error) {
	if w.check != nil && errors.Is(err, syscall.ECONNREFUSED) {
		w.check.suspect()
	}
}

// end forgets a flow. The next packet of the device begins another one.
func (f *flows) end(w *flow) {
	_ = w.target.Close()
	f.Forwarder.flows.remove(w.open)
	f.mu.Lock()
	defer f.mu.Unlock()
	if from := w.device.AddrPort(); f.all[from] == w {
		delete(f.all, from)
	}
}

func (f *flows) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.all {
		_ = w.target.Close()
	}
}

// answers forwards the target's packets to the device.
func (f *flows) answers(w *flow) {
	receive, err := receiverOf(w.target)
	if err != nil {
		return
	}
	for {
		b, n, err := receive()
		if err != nil {
			w.failed(err)
			return
		}
		w.open.touch()
		if _, err = f.devices.WriteTo(b[:n], w.device); err == nil { // on an error the packet is lost, as UDP allows
			atomic.AddUint64(&f.counters.ToDevices, uint64(n))
		}
		buffers.Put(b)
	}
}

// receiverOf returns a function that waits for a packet of a target. It takes a buffer only when a packet has arrived.
func receiverOf(target net.Conn) (func() (*[largeBuffer]byte, int, error), error) {
	datagrams, isInside := target.(inside.Datagrams)
	if !isInside {
		socket, err := target.(*net.UDPConn).SyscallConn()
		return func() (*[largeBuffer]byte, int, error) { return receive(socket) }, err
	}
	return func() (*[largeBuffer]byte, int, error) {
		if err := datagrams.Wait(); err != nil {
			return nil, 0, err
		}
		b := buffers.Get().(*[largeBuffer]byte)
		n, err := datagrams.Read(b[:])
		if err != nil {
			buffers.Put(b)
		}
		return b, n, err
	}, nil
}
