package udp

import (
	"errors"
	"net/netip"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/scripts/testenv"
)

// A message larger than the path MTU still arrives, also as part of a run. Other messages are not fragmented. The test needs an interface
// with a small MTU, so it runs in a network namespace.
func TestCut(t *testing.T) {
	testenv.Program(t, "ip")
	if !testenv.InNamespaces(t, syscall.CLONE_NEWNET) {
		return
	}
	if said, err := exec.CommandContext(t.Context(), "ip", "link", "set", "lo", "mtu", "1300", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	open := func() *conn {
		c, err := Listen(netip.MustParseAddrPort("127.0.0.1:0"), Options{RecvBuffer: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c.(*conn)
	}
	from, to := open(), open()
	var batch []Message
	for i, size := range []int{1400, 100, 1401, 1401, 1401, 1272, 1273, 5} {
		b := make([]byte, size)
		b[0] = byte(i)
		batch = append(batch, Message{Buf: b, N: size, Addr: to.LocalAddr()})
	}
	if n, err := from.NewSender(len(batch)).Write(batch); n != len(batch) || err != nil {
		t.Errorf("Write: %d, %v", n, err)
	}
	if err := to.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	in := []Message{{Buf: make([]byte, 2000)}}
	for i := range batch {
		if n, err := to.Read(in); n != 1 || err != nil || in[0].N != batch[i].N || in[0].Buf[0] != byte(i) {
			t.Fatalf("message %d: %d read, %v, %d bytes of message %d, want %d", i, n, err, in[0].N, in[0].Buf[0], batch[i].N)
		}
	}
	if s := from.Stats(); s.Rejected != 0 {
		t.Errorf("%+v: want none rejected", s)
	}
	wholeInside(t)
	flagsInside(t, open(), to.LocalAddr())
}

// flagsInside reads the IPv4 headers of what sockets send. Only a message that must stay whole may forbid routers to fragment it.
func flagsInside(t *testing.T, c *conn, to netip.AddrPort) {
	raw, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_UDP)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(raw)
	if err := unix.SetsockoptTimeval(raw, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 10}); err != nil {
		t.Fatal(err)
	}
	want := func(what string, forbids bool) {
		t.Helper()
		header := make([]byte, 20)
		_, err := unix.Read(raw, header)
		for errors.Is(err, unix.EINTR) {
			_, err = unix.Read(raw, header)
		}
		if got := header[6]&0x40 != 0; err != nil || got != forbids {
			t.Errorf("%s: forbids fragments: %t, error %v", what, got, err)
		}
	}
	send := func(from Conn, batch ...Message) {
		t.Helper()
		if n, err := from.NewSender(len(batch)).Write(batch); n != len(batch) || err != nil {
			t.Fatalf("Write: %d, %v", n, err)
		}
	}
	plain, probe := Message{Buf: make([]byte, 100), N: 100, Addr: to}, Message{Buf: make([]byte, 100), N: 100, Addr: to, Whole: true}
	send(c, plain, probe, plain)
	want("before a probe", false)
	want("a probe", true)
	want("after a probe", false)
	send(c, plain, plain)
	want("a run", false)
	for err := error(nil); err == nil; { // the kernel may have split the run
		_, _, err = unix.Recvfrom(raw, make([]byte, 20), unix.MSG_DONTWAIT)
	}

	inherited, err := Duplicate(c)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(inherited)
	allowFragments(inherited, false) // as an earlier release leaves it
	adopted, err := Adopt(inherited, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer adopted.Close()
	send(adopted, plain)
	want("an adopted socket", false)

	dialed, err := Dial(to)
	if err != nil {
		t.Fatal(err)
	}
	defer dialed.Close()
	if _, err := dialed.Write(plain.Buf); err != nil {
		t.Fatal(err)
	}
	want("a dialed socket", false)
}

// wholeInside sends messages that must not be fragmented. Only those that do not fit are rejected.
func wholeInside(t *testing.T) {
	for _, tt := range []struct {
		addr string
		fits int
	}{{"127.0.0.1:0", 1300 - 28}, {"[::1]:0", 1300 - 48}} {
		c, err := Listen(netip.MustParseAddrPort(tt.addr), Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var batch []Message
		for _, size := range []int{tt.fits + 1, tt.fits, 10, 1452, tt.fits} {
			batch = append(batch, Message{Buf: make([]byte, size), N: size, Addr: c.LocalAddr(), Whole: true})
		}
		if n, err := c.NewSender(len(batch)).Write(batch); n != 3 || err != nil {
			t.Errorf("%s: %d messages sent, %v; want the 3 that fit", tt.addr, n, err)
		}
		if s := c.Stats(); s.Cut != 0 || s.Rejected != 2 {
			t.Errorf("%s: %+v: want 2 rejected, none cut", tt.addr, s)
		}
	}
}
