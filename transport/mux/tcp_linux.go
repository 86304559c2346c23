package mux

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// setUserTimeout sets [UserTimeout] on a TCP connection. Errors are ignored, because the connection works without it.
func setUserTimeout(c net.Conn) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	rc, err := t.SyscallConn()
	if err != nil {
		return
	}
	_ = rc.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(UserTimeout.Milliseconds()))
	})
}

// freeBind lets a listener open before its address is on an interface. If the option cannot be set, the bind reports the error.
func freeBind(network, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		if network == "tcp4" {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_FREEBIND, 1)
		} else {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_FREEBIND, 1)
		}
	})
}

// maxSegment is the TCP payload that fits into an IPv6 packet of 1,280 bytes. With larger segments, a connection hangs on a narrow path
// that drops ICMP errors. The handshake announces the limit, so it holds in both directions if one side sets it.
const maxSegment = 1280 - 40 - 20

// limitSegments sets [maxSegment]. A socket that refuses the option still works on most paths.
func limitSegments(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, maxSegment) })
}
