package tcprelay_test

import (
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/packetpath/tcprelay"
)

// A client on a narrow path that drops ICMP errors would hang with larger segments.
func TestClientsSendSmallSegments(t *testing.T) {
	listeners, failed := tcprelay.Listen(t.Context(), []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")})
	if len(failed) > 0 {
		t.Fatal(failed)
	}
	defer listeners[0].Close()
	client, err := new(net.Dialer).DialContext(t.Context(), "tcp", listeners[0].Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	raw, err := client.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var size int
	closed := raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	if closed != nil || err != nil || size > 1220 {
		t.Errorf("segments of %d bytes: %v, %v", size, closed, err)
	}
}
