//go:build unix

package forward

import (
	"cmp"
	"errors"
	"syscall"
)

// maxOpen returns the limit for TCP connections, which also applies to UDP flows. Each needs a file descriptor, and most descriptors are
// reserved for other uses.
func maxOpen() int {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return 1000
	}
	return int(min(files.Cur/8, 1<<14))
}

// receive waits for a packet. It takes a buffer only when a packet has arrived, because most flows are idle.
func receive(socket syscall.RawConn) (b *[largeBuffer]byte, n int, err error) {
	closed := socket.Read(func(fd uintptr) bool {
		b = buffers.Get().(*[largeBuffer]byte)
		for {
			if n, err = syscall.Read(int(fd), b[:]); !errors.Is(err, syscall.EINTR) {
				break
			}
		}
		if err != nil {
			buffers.Put(b)
		}
		return !errors.Is(err, syscall.EAGAIN)
	})
	return b, n, cmp.Or(closed, err)
}
