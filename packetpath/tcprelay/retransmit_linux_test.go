package tcprelay

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/udp"
)

// The fault tcp-sleep of the lab shows the effect, for which packets must get lost.
func TestDevicesGetRetransmissionsSoon(t *testing.T) {
	r, addr := startAlone(t, usual)
	client := dial(t, addr).greet()
	client.send(rootEndpoint, make([]byte, minPacket))
	if _, err := r.Read([]udp.Message{{Buf: make([]byte, 100)}}); err != nil {
		t.Fatal(err)
	}
	raw, err := r.find(netip.MustParseAddrPort(client.LocalAddr().String())).stream.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var pause, timeout int
	var pauseErr, timeoutErr error
	err = raw.Control(func(fd uintptr) {
		pause, pauseErr = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS)
		timeout, timeoutErr = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	})
	if errors.Is(pauseErr, unix.ENOPROTOOPT) {
		t.Skip("needs Linux 6.15")
	}
	if err := errors.Join(err, pauseErr, timeoutErr); err != nil {
		t.Fatal(err)
	}
	if pause != 2_000 || timeout != 150_000 {
		t.Errorf("pauses of up to %d ms, for %d ms; want 2000 and 150000", pause, timeout)
	}
}
