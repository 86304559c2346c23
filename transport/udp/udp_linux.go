package udp

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// conn is a socket in Go's poller. Only methods of raw use the descriptor: they keep it open meanwhile, so that no system
// call can reach a later file with the same number.
//
// It is an [os.File] and not a [net.UDPConn]: the same poller without address conversions, and descriptors inherited from a
// service manager work the same way.
type conn struct {
	file    *os.File
	raw     syscall.RawConn
	local   netip.AddrPort
	v4      bool
	pktinfo bool // bound to the wildcard: each datagram has its local address

	sources sources // for messages without a local address

	coalesce bool // the kernel coalesces datagrams, see groState
	blocking bool // Read waits in the kernel, without the poller
	noWait   bool // Read does not wait, and the poller is not used

	recvBuffer, sendBuffer int
	rx                     receiver // used by the reading goroutine only

	closed atomic.Bool // set before the descriptor is closed, to recognise the errors that follow

	everRead, stopped, drained atomic.Bool // Read was called; see [StopReading]; Read has returned all that it had

	segment     atomic.Bool   // the kernel takes runs, see sender
	refused     atomic.Uint32 // consecutive refused runs whose messages were accepted one by one
	fragmenting sync.Mutex    // held while the socket forbids fragments, see sender.callNext

	// Counters. Written by any goroutine, read by Stats.
	overflowed, truncated, recvErrors, rejected, sendFull, segmented, coalesced, cut, batchWaits atomic.Uint64
}

// Listen opens a UDP socket on addr. Port 0 lets the system choose.
func Listen(addr netip.AddrPort, o Options) (Conn, error) {
	addr = plainAddr(addr)
	c, err := open(addr, o)
	if err != nil {
		return nil, ListenError(addr, err)
	}
	return c, nil
}

// Dial returns a connected socket of the standard library. Routers may fragment its IPv4 datagrams, like those of [Listen] and of clients.
func Dial(to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{Control: func(network, _ string, c syscall.RawConn) error {
		if network != "udp4" {
			return nil
		}
		return c.Control(func(fd uintptr) { allowFragments(int(fd), true) })
	}}
	return d.Dial("udp", to.String())
}

// open creates, configures and binds the socket. The buffers are set before bind, so that no datagram arrives earlier.
func open(addr netip.AddrPort, o Options) (c *conn, err error) {
	family := unix.AF_INET6
	switch {
	case !addr.Addr().IsValid():
		return nil, errors.New("no address: give 0.0.0.0 or :: for all of this machine")
	case addr.Addr().Is4():
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = unix.Close(fd) // the first error is reported
		}
	}()
	c = &conn{v4: addr.Addr().Is4(), pktinfo: addr.Addr().IsUnspecified(), noWait: o.NoWait, blocking: o.Blocking && !o.NoWait}
	if err := c.setOptions(fd, o); err != nil {
		return nil, err
	}
	if err := unix.Bind(fd, sockaddrOf(addr)); err != nil {
		return nil, err
	}
	bound, err := unix.Getsockname(fd)
	if err != nil {
		return nil, err
	}
	c.local = addrPortOf(bound)
	if c.noWait || c.blocking { // keeps the socket out of the poller; only recvmmsgWaiting blocks
		if err := unix.SetNonblock(fd, false); err != nil {
			return nil, os.NewSyscallError("fcntl", err)
		}
	}
	return c, c.own(fd, o)
}

// own wraps the descriptor in a file, which closes it from then on.
func (c *conn) own(fd int, o Options) (err error) {
	f := os.NewFile(uintptr(fd), "udp "+c.local.String())
	if c.raw, err = f.SyscallConn(); err != nil {
		return err
	}
	c.file = f
	c.rx.init(c, o.BatchWait)
	return nil
}

func (c *conn) setOptions(fd int, o Options) error {
	type option struct{ level, name int }
	var on []option
	if o.ReusePort {
		on = append(on, option{unix.SOL_SOCKET, unix.SO_REUSEPORT})
	}
	if !c.v4 {
		on = append(on, option{unix.IPPROTO_IPV6, unix.IPV6_V6ONLY})
	}
	switch {
	case o.FreeBind && c.v4:
		on = append(on, option{unix.IPPROTO_IP, unix.IP_FREEBIND})
	case o.FreeBind:
		on = append(on, option{unix.IPPROTO_IPV6, unix.IPV6_FREEBIND})
	}
	switch {
	case c.pktinfo && c.v4:
		on = append(on, option{unix.IPPROTO_IP, unix.IP_PKTINFO})
	case c.pktinfo:
		on = append(on, option{unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO})
	}
	for _, opt := range on {
		if err := unix.SetsockoptInt(fd, opt.level, opt.name, 1); err != nil {
			return os.NewSyscallError("setsockopt", err)
		}
	}
	c.coalesce = o.Coalesce && unix.SetsockoptInt(fd, unix.SOL_UDP, unix.UDP_GRO, 1) == nil // since Linux 5.0
	c.setSending(fd, o)
	return nil
}

// setSending sets what does not change how datagrams are read.
func (c *conn) setSending(fd int, o Options) {
	if c.v4 {
		allowFragments(fd, true)
	}
	_, err := unix.GetsockoptInt(fd, unix.SOL_UDP, unix.UDP_SEGMENT) // since Linux 4.18
	c.segment.Store(err == nil && !o.Alone)
	c.recvBuffer = setBuffer(fd, o.RecvBuffer, unix.SO_RCVBUFFORCE, unix.SO_RCVBUF)
	c.sendBuffer = setBuffer(fd, o.SendBuffer, unix.SO_SNDBUFFORCE, unix.SO_SNDBUF)
}

// setBuffer requests a buffer of n bytes: beyond the system's limit if the process may, else up to it. It returns what the
// kernel granted. A small buffer is a reason for a warning by the caller, not an error.
func setBuffer(fd, n, force, normal int) int {
	if n > 0 && unix.SetsockoptInt(fd, unix.SOL_SOCKET, force, n) != nil {
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, normal, n) //nolint:errcheck // the result is read below
	}
	got, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, normal) // 0: unknown
	return got
}

// isInUse reports whether err means that the port is taken.
func isInUse(err error) bool { return errors.Is(err, syscall.EADDRINUSE) }

func (c *conn) Read(batch []Message) (int, error) {
	if len(batch) == 0 {
		return 0, nil
	}
	if !c.everRead.Load() {
		if c.everRead.Store(true); c.closed.Load() { // Close may have seen no reader to wake
			return 0, net.ErrClosed
		}
	}
	if c.stopped.Load() {
		return c.readRest(batch)
	}
	n, err := c.rx.read(batch)
	if err != nil && c.stopped.Load() {
		return n, nil // the next call has the rest
	}
	return n, c.plainError(err)
}

// plainError converts an error of raw to the one that the interface promises.
func (c *conn) plainError(err error) error {
	switch {
	case err == nil:
		return nil
	case c.closed.Load():
		return net.ErrClosed
	case errors.Is(err, os.ErrDeadlineExceeded):
		return os.ErrDeadlineExceeded
	}
	return err
}

func (c *conn) SetReadDeadline(t time.Time) error {
	return c.plainError(c.file.SetReadDeadline(t))
}

func (c *conn) LocalAddr() netip.AddrPort { return c.local }

// SetSources implements [SourceSetter].
func (c *conn) SetSources(addrs []netip.Addr) { c.sources.set(addrs, c.v4) }

func (c *conn) Close() error {
	c.countOverflow() // this needs the open socket
	if c.closed.Swap(true) {
		return net.ErrClosed
	}
	if c.blocking && c.everRead.Load() && !c.stopped.Load() { // wakes a reader that waits in the kernel, also in another process
		_ = c.raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RDWR) })
	}
	return c.file.Close()
}

func (c *conn) Stats() Stats {
	waiting := c.countOverflow()
	return Stats{
		RecvBuffer: c.recvBuffer, SendBuffer: c.sendBuffer, Waiting: waiting,
		Overflowed: c.overflowed.Load(), Truncated: c.truncated.Load(), RecvErrors: c.recvErrors.Load(),
		Rejected: c.rejected.Load(), SendFull: c.sendFull.Load(),
		Segmented: c.segmented.Load(), Coalesced: c.coalesced.Load(), Cut: c.cut.Load(), BatchWaits: c.batchWaits.Load(),
		CanSegment: c.segment.Load(), CanCoalesce: c.coalesce,
	}
}

// countOverflow reads how many datagrams the kernel has dropped at this socket. After Close the last value stays. It returns the bytes
// in the receive buffer.
func (c *conn) countOverflow() (waiting int) {
	_ = c.raw.Control(func(fd uintptr) {
		const received, drops = 0, 8 // SK_MEMINFO_RMEM_ALLOC and SK_MEMINFO_DROPS: indexes in the array
		var info [drops + 1]uint32
		size := uint32(unsafe.Sizeof(info))
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
		if errno == 0 && size == uint32(unsafe.Sizeof(info)) {
			c.overflowed.Store(uint64(info[drops]))
			waiting = int(info[received])
		}
	})
	return waiting
}

// fatal reports whether an error concerns the socket, not a single datagram.
func fatal(e syscall.Errno) bool {
	switch e {
	case unix.EBADF, unix.ENOTSOCK, unix.EFAULT, unix.ENOSYS, unix.EOPNOTSUPP:
		return true
	}
	return false
}

func sockaddrOf(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Port: int(a.Port()), Addr: a.Addr().As4()}
	}
	return &unix.SockaddrInet6{Port: int(a.Port()), Addr: a.Addr().As16()}
}

func addrPortOf(sa unix.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr), uint16(sa.Port))
	}
	return netip.AddrPort{}
}
