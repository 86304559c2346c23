package mux_test

import (
	"context"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/mux"
)

// One end is enough to keep the packets of both ends within 1,280 bytes. The other one may be a client, or an earlier release.
func TestSegmentsFitANarrowPath(t *testing.T) {
	listen := func(ctx context.Context, address string) (net.Listener, error) {
		var lc net.ListenConfig
		lc.SetMultipathTCP(false)
		return lc.Listen(ctx, "tcp", address)
	}
	adopt := func(ctx context.Context, address string) (net.Listener, error) {
		l, err := listen(ctx, address)
		mux.AdoptListener(l)
		return l, err
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	for name, c := range map[string]struct {
		listen func(context.Context, string) (net.Listener, error)
		dial   func(context.Context, string) (net.Conn, error)
	}{"listener": {mux.ListenTCP, dial}, "adopted listener": {adopt, dial}, "dialer": {listen, mux.DialTCP}} {
		t.Run(name, func(t *testing.T) {
			l, err := c.listen(t.Context(), "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			client, err := c.dial(t.Context(), l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			server, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer server.Close()
			if up, down := segmentOf(t, client), segmentOf(t, server); max(up, down) > 1220 {
				t.Errorf("segments of %d and %d bytes", up, down)
			}
		})
	}
}

func segmentOf(t *testing.T, c net.Conn) (size int) {
	t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	closed := raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	if closed != nil || err != nil {
		t.Fatal(closed, err)
	}
	return size
}
