package forward

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// holdBack delays the final ACK of the handshake. The check resets the connection before the ACK is sent. So the target's kernel answers, but
// its program never sees a connection and logs nothing.
func holdBack(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0) // without it, the target may log the check
	})
}
