package udp_test

import (
	"net/netip"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/udp"
)

// TestFreeBind: a socket starts to receive when an interface gets its address.
func TestFreeBind(t *testing.T) {
	testenv.Program(t, "ip")
	runtime.LockOSThread() // never unlocked: the thread ends with the test, and its network namespace with it
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("needs a network namespace of its own: %v", err)
	}
	ip := func(args ...string) {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			t.Skipf("ip %v: %v: %s", args, err, out)
		}
	}
	ip("link", "set", "lo", "up")
	for _, address := range []string{"203.0.113.1", "2001:db8::1"} {
		to := netip.AddrPortFrom(netip.MustParseAddr(address), 9993)
		early, err := udp.Listen(to, udp.Options{FreeBind: true})
		if err != nil {
			t.Fatal(err)
		}
		defer early.Close()
		ip("address", "add", address, "dev", "lo")
		from := listen(t, udp.Listen, netip.AddrPortFrom(to.Addr(), 0), udp.Options{})
		if _, err := from.NewSender(1).Write([]udp.Message{{Buf: []byte("x"), N: 1, Addr: to}}); err != nil {
			t.Fatal(err)
		}
		if err := early.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if n, err := early.Read([]udp.Message{{Buf: make([]byte, 10)}}); n != 1 || err != nil {
			t.Errorf("%v: read %d datagrams, %v", to, n, err)
		}
	}
}
