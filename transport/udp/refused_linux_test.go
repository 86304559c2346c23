package udp

import (
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// refusing returns a socket, its sender, and a socket to send to. The sender's system calls fail with errno for a run
// if refuse returns true.
func refusing(t *testing.T, errno unix.Errno, refuse *bool) (c *conn, s *sender, sink Conn) {
	t.Helper()
	open := func() Conn {
		c, err := Listen(netip.MustParseAddrPort("127.0.0.1:0"), Options{RecvBuffer: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	c, sink = open().(*conn), open()
	s = c.NewSender(64).(*sender)
	s.call = func(fd uintptr, h []header) (int, unix.Errno) {
		for i := range h {
			if *refuse && h[i].hdr.Iovlen > 1 {
				if i == 0 {
					return 0, errno
				}
				return sendmmsg(fd, h[:i])
			}
		}
		return sendmmsg(fd, h)
	}
	return c, s, sink
}

// mixed returns a single message and 4 runs of 6, all numbered. The last message of each run is shorter.
func mixed(to netip.AddrPort) (batch []Message) {
	for i := range 25 {
		size := 10 + i/6
		if i%6 == 0 {
			size = 5
		}
		b := make([]byte, size)
		b[0] = byte(i)
		batch = append(batch, Message{Buf: b, N: size, Addr: to})
	}
	return batch
}

func drain(t *testing.T, c Conn, batch []Message) {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	in := make([]Message, len(batch))
	for i := range in {
		in[i].Buf = make([]byte, 256)
	}
	for got := 0; got < len(in); {
		n, err := c.Read(in[got:])
		if err != nil {
			t.Fatalf("after %d messages: %v", got, err)
		}
		got += n
	}
	for i, m := range in {
		if m.N != batch[i].N || m.Buf[0] != batch[i].Buf[0] {
			t.Fatalf("message %d is number %d and %d bytes, want %d and %d", i, m.Buf[0], m.N, batch[i].Buf[0], batch[i].N)
		}
	}
}

// Refused runs are sent one by one, without loss and in order. After several refusals the socket stops using runs.
func TestRefusedRuns(t *testing.T) {
	for _, errno := range []unix.Errno{unix.EIO, unix.EINVAL, unix.EMSGSIZE} {
		t.Run(unix.ErrnoName(errno), func(t *testing.T) {
			refuse := true
			c, s, sink := refusing(t, errno, &refuse)
			batch := mixed(sink.LocalAddr())
			write := func() {
				t.Helper()
				if n, err := s.Write(batch); n != len(batch) || err != nil {
					t.Fatalf("Write: %d, %v", n, err)
				}
				drain(t, sink, batch)
			}
			for range maxRefused/4 - 1 {
				write()
			}
			if !c.segment.Load() {
				t.Fatalf("gave up after %d refusals", c.refused.Load())
			}
			refuse = false
			write() // a run that succeeds resets the count
			if got := c.Stats(); got.Segmented != 24 || got.Rejected != 0 || c.refused.Load() != 0 {
				t.Errorf("%+v, %d refused: want 24 segmented", got, c.refused.Load())
			}
			refuse = true
			for range maxRefused / 4 {
				write()
			}
			if c.segment.Load() {
				t.Error("still tries runs")
			}
			refuse = false
			write()
			if got := c.Stats(); got.Segmented != 24 || got.Rejected != 0 {
				t.Errorf("%+v: want no more segmented", got)
			}
		})
	}
}

// A real refusal: the kernel does not segment when checksums are off.
func TestRefusedByTheKernel(t *testing.T) {
	refuse := false
	c, s, sink := refusing(t, 0, &refuse)
	if err := c.raw.Control(func(fd uintptr) {
		if err := unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_NO_CHECK, 1); err != nil {
			t.Error(err)
		}
	}); err != nil {
		t.Fatal(err)
	}
	for range maxRefused {
		batch := mixed(sink.LocalAddr())
		if n, err := s.Write(batch); n != len(batch) || err != nil {
			t.Fatalf("Write: %d, %v", n, err)
		}
		drain(t, sink, batch)
	}
	if got := c.Stats(); got.Segmented != 0 || got.Rejected != 0 || c.segment.Load() {
		t.Errorf("%+v, tries runs: %v", got, c.segment.Load())
	}
}

// A full send buffer counts messages, not runs.
func TestFullBufferCountsMessages(t *testing.T) {
	refuse := true
	c, s, sink := refusing(t, unix.EAGAIN, &refuse)
	batch := mixed(sink.LocalAddr())
	if n, err := s.Write(batch); n != 1 || err != nil || c.Stats().SendFull != uint64(len(batch)-1) {
		t.Errorf("Write: %d, %v; %+v", n, err, c.Stats())
	}
}
