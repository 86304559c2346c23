package udp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/wait"
)

// A process can pass a socket to its successor. Both may send on it, but only one reads: the first process calls [StopReading], and then
// the second one begins. Meanwhile datagrams wait in the receive buffer.

var errNotShared = errors.New("not a socket of the system")

// Duplicate returns a new descriptor of a socket from [Listen] or [Adopt]. After Close it returns [net.ErrClosed].
func Duplicate(socket Conn) (fd int, err error) {
	c, ok := socket.(*conn)
	if !ok {
		return -1, errNotShared
	}
	if closed := c.raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) }); closed != nil {
		return -1, net.ErrClosed
	}
	return fd, os.NewSyscallError("fcntl", err)
}

// Adopt returns a socket for a copy of an inherited descriptor. The other process may still read from it, so it keeps its mode of waiting
// and of coalescing, whatever the options are.
func Adopt(inherited int, o Options) (Conn, error) {
	bound, err := unix.Getsockname(inherited)
	if err != nil {
		return nil, fmt.Errorf("adopt a UDP socket: %w", err)
	}
	flags, err := unix.FcntlInt(uintptr(inherited), unix.F_GETFL, 0)
	if err != nil {
		return nil, ListenError(addrPortOf(bound), err)
	}
	fd, err := unix.FcntlInt(uintptr(inherited), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, ListenError(addrPortOf(bound), err)
	}
	c := &conn{local: addrPortOf(bound), blocking: flags&unix.O_NONBLOCK == 0}
	c.v4, c.pktinfo = c.local.Addr().Is4(), c.local.Addr().IsUnspecified()
	c.coalesce = o.Coalesce // kernels before 5.13 do not report it
	if on, err := unix.GetsockoptInt(fd, unix.SOL_UDP, unix.UDP_GRO); err == nil {
		c.coalesce = on != 0
	}
	c.setSending(fd, o)
	if err := c.own(fd, o); err != nil {
		_ = unix.Close(fd)
		return nil, ListenError(c.local, err)
	}
	return c, nil
}

// StopReading makes Read return [net.ErrClosed], but leaves the sockets open. No datagram is lost: Read first returns those that it has taken
// from the kernel. StopReading returns when each reader has got that error, or with the error of ctx.
func StopReading(ctx context.Context, sockets ...Conn) error {
	var reading []*conn
	for _, s := range sockets {
		if c, ok := s.(*conn); ok && !c.closed.Load() && !c.stopped.Swap(true) && c.everRead.Load() {
			reading = append(reading, c)
		}
	}
	for _, c := range reading {
		if !c.blocking {
			_ = c.file.SetReadDeadline(time.Unix(1, 0))
			continue
		}
		// Close wakes a reader with shutdown(2), which would end the socket for the successor, too. Instead, a signal makes the kernel
		// restart the system call, which then finds a socket that does not block.
		c.setNonblock(true)
		defer c.setNonblock(false)
	}
	if err := interruptThreads(); err != nil {
		return err
	}
	atWork := func(c *conn) bool { return !c.drained.Load() }
	if !wait.Until(ctx, 50*time.Microsecond, func() bool { return !slices.ContainsFunc(reading, atWork) }) {
		return fmt.Errorf("wait for the readers of the UDP sockets: %w", ctx.Err())
	}
	return nil
}

func (c *conn) setNonblock(on bool) {
	_ = c.raw.Control(func(fd uintptr) { _ = unix.SetNonblock(int(fd), on) }) // fails only after Close
}

// interruptThreads sends each thread the signal that the Go runtime uses for preemption, and otherwise ignores.
func interruptThreads() error {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return fmt.Errorf("list threads: %w", err)
	}
	for _, t := range threads {
		if id, err := strconv.Atoi(t.Name()); err == nil {
			_ = unix.Tgkill(os.Getpid(), id, unix.SIGURG) // it may have ended
		}
	}
	return nil
}

// readRest is Read after [StopReading].
func (c *conn) readRest(batch []Message) (int, error) {
	r := &c.rx
	r.batch, r.n = batch, 0
	r.unpack()
	r.batch = nil
	if r.n > 0 {
		return r.n, nil
	}
	c.drained.Store(true)
	return 0, net.ErrClosed
}
