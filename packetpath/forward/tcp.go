package forward

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Conn is a TCP connection of a device. [*net.TCPConn] implements it too.
type Conn interface {
	net.Conn
	CloseWrite() error
	// SetLinger with 0 makes Close reset the connection.
	SetLinger(sec int) error
}

const (
	dialTimeout = 10 * time.Second
	// halfClosedIdle ends a half-closed connection whose other side is silent, because nothing else detects a vanished device there. Fully
	// open connections have no limit: keepalives find dead ones, and an SSH session may be idle for days.
	halfClosedIdle = time.Hour
)

// TCP connects a device to the target of a port, and returns when the connection has ended. It calls accept once the target has answered.
// If it returns an error, the device has no connection, and its SYN should be answered with a reset.
func (f *Forwarder) TCP(ctx context.Context, p Port, device netip.Addr, accept func() (Conn, error)) error {
	t, ok := f.target(p)
	if !ok {
		atomic.AddUint64(&f.counters.Failed, 1)
		return ErrNoTarget
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	o, ok := f.connections.add(owner{p.Network, device}, cancel)
	if !ok {
		atomic.AddUint64(&f.counters.Full, 1)
		return ErrFull
	}
	defer f.connections.remove(o)
	target, err := f.connect(ctx, p, &t)
	if err != nil {
		atomic.AddUint64(&f.counters.Failed, 1)
		return err
	}
	c, err := accept()
	if err != nil {
		reset(target)
		return err
	}
	atomic.AddUint64(&f.counters.Accepted, 1)
	stop := context.AfterFunc(ctx, func() { reset(c, target) })
	defer stop()
	if t.proxy {
		if _, err := header(c.RemoteAddr(), c.LocalAddr()).WriteTo(target); err != nil {
			reset(c, target)
			return nil
		}
	}
	f.join(c, target, o)
	return nil
}

func (f *Forwarder) connect(ctx context.Context, p Port, t *target) (Conn, error) {
	all, check, err := f.addresses(ctx, p, t)
	if err != nil {
		return nil, err
	}
	var c Conn
	_, err = firstAnswering(ctx, dialTimeout, all, func(ctx context.Context, to netip.AddrPort) (err error) {
		c, err = f.dialer(p).tcp(ctx, to)
		return err
	})
	if err != nil {
		if check != nil && ctx.Err() == nil {
			check.suspect()
		}
		return nil, err
	}
	return c, nil
}

// reset aborts connections, so that the other sides see an error and not a normal EOF.
func reset(all ...Conn) {
	for _, c := range all {
		_ = c.SetLinger(0)
		_ = c.Close()
	}
}

// join copies both ways until both sides have ended, or one has failed.
func (f *Forwarder) join(device, target Conn, o *open) {
	var both sync.WaitGroup
	one := func(to, from Conn, bytes *uint64) {
		err := pass(to, from, o, bytes)
		if err == nil {
			o.idle.Store(int64(halfClosedIdle))
			err = to.CloseWrite()
		}
		if err != nil {
			reset(device, target)
		}
	}
	both.Go(func() { one(target, device, &f.counters.ToTargets) })
	one(device, target, &f.counters.ToDevices)
	both.Wait()
	_ = device.Close()
	_ = target.Close()
}

// Buffer sizes. Most connections are idle, and a few carry nearly all bytes.
const (
	smallBuffer = 2 << 10
	largeBuffer = 64 << 10
)

var buffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}

// pass copies until EOF. It holds a large buffer only while much data arrives.
func pass(to io.Writer, from io.Reader, o *open, bytes *uint64) error {
	small := make([]byte, smallBuffer)
	var large *[largeBuffer]byte
	defer func() {
		if large != nil {
			buffers.Put(large)
		}
	}()
	for b := small; ; {
		n, err := from.Read(b)
		if n > 0 {
			o.touch()
			if _, err := to.Write(b[:n]); err != nil {
				return err
			}
			atomic.AddUint64(bytes, uint64(n))
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case n == smallBuffer && large == nil:
			large = buffers.Get().(*[largeBuffer]byte)
			b = large[:]
		case n < smallBuffer && large != nil:
			buffers.Put(large)
			b, large = small, nil
		}
	}
}
