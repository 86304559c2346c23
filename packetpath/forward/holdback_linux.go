package forward

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// holdBack delays the last packet of a handshake. If the connection is reset before, the target has answered, but its program never gets a
// connection, and has nothing to log.
func holdBack(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0) // without it, the target may log the check
	})
}
