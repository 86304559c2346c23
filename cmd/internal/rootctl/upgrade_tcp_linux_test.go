package rootctl

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// TestTurnsKeepTCPClients: a client of Alice's TCP relay keeps its connection in a turn, and the port at which another root reaches it.
func TestTurnsKeepTCPClients(t *testing.T) {
	c := newOwnUpgrades(t)
	other, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 1, 1, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	otherAt := netip.MustParseAddrPort(other.LocalAddr().String())
	m, dir := c.add("m1", 0), t.TempDir()
	relay, err := procs.FreePort(m.UDP.Addr())
	if err != nil {
		t.Fatal(err)
	}
	m.TCP = relay.String()
	c.must(0, "", "identity", "new", "--dir", dir+"/a")
	c.must(0, "", "identity", "new", "--dir", dir+"/b")
	c.must(0, "", "planet", "make", "--root", dir+"/a/identity.secret="+m.UDP.String(), "--root", dir+"/b/identity.secret="+otherAt.String(),
		"--key", dir+"/key", "--out", dir+"/planet")
	c.must(0, "", "init", "--name", "m1", "--identity", dir+"/a/identity.secret", "--planet", dir+"/planet", "--key", dir+"/key")
	c.grow(1)

	ctx, cancel := context.WithTimeout(c.Ctx, time.Minute)
	defer cancel()
	stream, err := new(net.Dialer).DialContext(ctx, "tcp", m.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if _, err := stream.Write(tcpRecord([]byte{1, 16, 0, 0})); err != nil {
		t.Fatal(err)
	}
	before := echoThroughRelay(t, stream, other)
	for range 2 { // the first process becomes the supervisor, and the second one exits
		c.must(0, "restart is complete", append([]string{"restart", "--force"}, quickly...)...)
		if after := echoThroughRelay(t, stream, other); after != before {
			t.Errorf("the other root saw the client at %v, and then at %v", before, after)
		}
	}
}

func tcpRecord(message []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{0x17, 3, 3}, uint16(len(message))), message...)
}

// echoThroughRelay sends a packet to another root and back, and returns where that root saw the client.
func echoThroughRelay(t *testing.T, stream net.Conn, other *net.UDPConn) netip.AddrPort {
	t.Helper()
	const packet = "a packet for the other root"
	deadline, to := time.Now().Add(30*time.Second), netip.MustParseAddrPort(other.LocalAddr().String())
	_, _ = stream.SetDeadline(deadline), other.SetDeadline(deadline)
	record := tcpRecord(append(binary.BigEndian.AppendUint16(append([]byte{4}, to.Addr().AsSlice()...), to.Port()), packet...))
	if _, err := stream.Write(record); err != nil {
		t.Fatal(err)
	}
	for b := make([]byte, 2048); ; {
		n, from, err := other.ReadFromUDPAddrPort(b)
		if err != nil {
			t.Fatal(err)
		}
		if string(b[:n]) != packet { // the member probes the other root, too
			continue
		}
		if _, err := other.WriteToUDPAddrPort(b[:n], from); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(stream, b[:len(record)]); err != nil || string(b[:len(record)]) != string(record) {
			t.Fatalf("the answer is %q, %v", b[:len(record)], err)
		}
		return from
	}
}
