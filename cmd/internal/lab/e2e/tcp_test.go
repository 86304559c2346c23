package e2e_test

import (
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// withoutUDP: a client whose UDP is blocked reaches the root over TCP. A TCP port that is in use does not prevent the start.
func (b binaries) withoutUDP(t *testing.T) {
	taken, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	free, err := procs.FreePort(netip.MustParseAddr("127.0.0.1"))
	if err != nil {
		t.Fatal(err)
	}
	m := procs.MemberTest(t, b.rootd(), "-tcp-listen", taken.Addr().String()+","+free.String())
	startAndWait(t, m)
	for _, warning := range []string{taken.Addr().String(), "set tcp.listen"} {
		if err := m.Process().WaitOutput(deadline(t), warning); err != nil {
			t.Error(err)
		}
	}
	conn, err := net.Dial("tcp4", free.String())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write([]byte{0x17, 3, 3, 0, 4, 1, 1, 0, 2}); err != nil {
		t.Fatal(err)
	}
	d := devices(t, 1, readPlanet(t, m), m.UDP)[0]
	_ = d.conn.Close()
	laptop := &device{Device: d.Device, id: d.id, heard: d.heard, peers: d.peers}
	laptop.use(t, overTCP{conn, m.UDP})
	if seen := laptop.hello(t).SeenAt; seen.String() != conn.LocalAddr().String() {
		t.Errorf("the root sees %v, not %v", seen, conn.LocalAddr())
	}
}

// overTCP sends and receives datagrams through a TCP connection to the relay of a root.
type overTCP struct {
	net.Conn
	root netip.AddrPort
}

func (c overTCP) Write(b []byte) (int, error) {
	r := binary.BigEndian.AppendUint16([]byte{0x17, 3, 3}, uint16(7+len(b)))
	r = binary.BigEndian.AppendUint16(append(append(r, 4), c.root.Addr().AsSlice()...), c.root.Port())
	return c.Conn.Write(append(r, b...))
}

func (c overTCP) Read(b []byte) (int, error) {
	head := make([]byte, 5+7)
	if _, err := io.ReadFull(c.Conn, head); err != nil {
		return 0, net.ErrClosed // ends the device's read loop
	}
	return io.ReadFull(c.Conn, b[:binary.BigEndian.Uint16(head[3:])-7])
}
