package handover

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/udp"
)

// Sockets opens the sockets of a process: it takes an inherited one with the same address, or else makes a new one. Any goroutine may use
// it.
type Sockets struct {
	mu        sync.Mutex // guards the following
	inherited []*inheritedSocket
	datagrams []udp.Conn
	listeners []namedListener
}

type inheritedSocket struct {
	Shared
	inUse func() bool // nil: not taken so far
}

type namedListener struct {
	net.Listener
	name string
}

func udpName(addr netip.AddrPort) string { return "udp " + addr.String() }

// free returns an inherited socket that is not in use. The caller holds mu.
func (s *Sockets) free(name string) *inheritedSocket {
	i := slices.IndexFunc(s.inherited, func(in *inheritedSocket) bool { return in.Name == name && (in.inUse == nil || !in.inUse()) })
	if i < 0 {
		return nil
	}
	return s.inherited[i]
}

// explain tells a port of the predecessor from one of another program. The caller holds mu.
func (s *Sockets) explain(name string, err error) error {
	port := name[strings.LastIndexByte(name, ':')+1:]
	samePort := func(in *inheritedSocket) bool { return strings.HasSuffix(in.Name, ":"+port) }
	if errors.Is(err, syscall.EADDRINUSE) && slices.ContainsFunc(s.inherited, samePort) {
		return fmt.Errorf("%s: %w", name, ErrNeedsRestart)
	}
	return err
}

// UDP returns a socket for an address. An inherited one is free again after Close, because rootd opens each port once as a test.
func (s *Sockets) UDP(addr netip.AddrPort, o udp.Options, open udp.ListenFunc) (conn udp.Conn, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in := s.free(udpName(addr)); in == nil {
		conn, err = open(addr, o)
		err = s.explain(udpName(addr), err)
	} else if conn, err = udp.Adopt(in.FD, o); err == nil {
		in.inUse = func() bool {
			fd, err := udp.Duplicate(conn)
			return err == nil && unix.Close(fd) == nil
		}
	}
	if err == nil {
		s.datagrams = append(s.datagrams, conn)
	}
	return conn, err
}

// Listener returns the listener with a name, which must contain its address.
func (s *Sockets) Listener(name string, open func() (net.Listener, error)) (l net.Listener, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if in := s.free(name); in == nil {
		l, err = open()
		err = s.explain(name, err)
	} else if l, err = adoptListener(in.Shared); err == nil {
		in.inUse = func() bool { return true }
	}
	if err == nil {
		s.listeners = append(s.listeners, namedListener{l, name})
	}
	return l, err
}

func adoptListener(in Shared) (net.Listener, error) {
	fd, err := unix.FcntlInt(uintptr(in.FD), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("adopt %s: %w", in.Name, err)
	}
	f := os.NewFile(uintptr(fd), in.Name)
	defer f.Close()
	return net.FileListener(f)
}

// Unix is [Sockets.Listener] for a unix socket. Close removes its file only while this process owns it.
func (s *Sockets) Unix(path string, open func(path string) (net.Listener, error)) (net.Listener, error) {
	l, err := s.Listener("unix "+path, func() (net.Listener, error) { return open(path) })
	inherited, ok := l.(*net.UnixListener)
	if err != nil || !ok {
		return l, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	l = &unixListener{UnixListener: inherited, path: path}
	s.listeners = append(slices.DeleteFunc(s.listeners, func(n namedListener) bool { return n.Listener == inherited }), namedListener{l, "unix " + path})
	return l, nil
}

// unixListener is an inherited listener. The socket itself does not have its path, because it was renamed.
type unixListener struct {
	*net.UnixListener
	path   string
	unlink atomic.Bool
}

func (l *unixListener) SetUnlinkOnClose(unlink bool) { l.unlink.Store(unlink) }

func (l *unixListener) Close() error {
	err := l.UnixListener.Close()
	if err == nil && l.unlink.Load() {
		_ = safefs.Remove(l.path) // the next start replaces a socket that is left
	}
	return err
}

// Own makes this process the owner of the sockets, and closes the inherited ones that it does not use.
func (s *Sockets) Own() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range s.inherited {
		_ = unix.Close(in.FD)
	}
	s.inherited = nil
	s.setUnlink(true)
}

// Disown makes the files of unix sockets stay after Close.
func (s *Sockets) Disown() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setUnlink(false)
}

func (s *Sockets) setUnlink(unlink bool) {
	for _, l := range s.listeners {
		if u, ok := l.Listener.(interface{ SetUnlinkOnClose(bool) }); ok {
			u.SetUnlinkOnClose(unlink)
		}
	}
}

// Share returns copies of the open sockets. They keep the ports open, and make connections wait, after this process has closed its
// listeners. Call done at the end.
func (s *Sockets) Share() (all []Shared, done func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	add := func(name string, fd int, failed error) {
		if failed == nil {
			all = append(all, Shared{name, fd})
		} else if !errors.Is(failed, net.ErrClosed) {
			err = fmt.Errorf("share %s: %w", name, failed)
		}
	}
	for _, conn := range s.datagrams {
		fd, failed := udp.Duplicate(conn)
		add(udpName(conn.LocalAddr()), fd, failed)
	}
	for _, l := range s.listeners {
		fd, failed := duplicate(l.Listener)
		add(l.name, fd, failed)
	}
	done = func() {
		for _, shared := range all {
			_ = unix.Close(shared.FD)
		}
	}
	if err != nil {
		done()
		return nil, nil, err
	}
	return all, done, nil
}

// duplicate returns a new descriptor of a listener or a connection.
func duplicate(of io.Closer) (fd int, err error) {
	socket, ok := of.(syscall.Conn)
	if !ok {
		return -1, errors.ErrUnsupported
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return -1, err
	}
	if closed := raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) }); closed != nil {
		return -1, net.ErrClosed
	}
	return fd, err
}

// StopReading is [udp.StopReading] for all UDP sockets.
func (s *Sockets) StopReading(ctx context.Context) error {
	s.mu.Lock()
	all := slices.Clone(s.datagrams)
	s.mu.Unlock()
	return udp.StopReading(ctx, all...)
}
