package tcprelay

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// TCP doubles the pause between two retransmissions, and data from the client does not shorten it. So a device that was asleep or
// offline for half a minute would get nothing for up to as long again.
const (
	longestPause = 2 * time.Second
	// With short pauses, the kernel's number of retries would end a connection within half a minute. A client that is not idle opens no
	// new one, so the connection lasts as long as it does with Go's keep-alives alone.
	unansweredFor = 150 * time.Second
)

// retransmitSoon limits the pause between two retransmissions. Linux before 6.15 cannot do that.
func retransmitSoon(stream net.Conn) {
	tcp, ok := stream.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) { // fails only if the connection has ended
		if unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(longestPause.Milliseconds())) == nil {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unansweredFor.Milliseconds()))
		}
	})
}
