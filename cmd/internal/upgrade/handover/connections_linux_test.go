package handover_test

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
)

func channels(t *testing.T) (pair [2]*handover.Channel) {
	t.Helper()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "channel")
		conn, err := net.FileConn(f)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		pair[i] = handover.NewChannel(conn)
		t.Cleanup(pair[i].Close)
	}
	return pair
}

// TestSocketsKeepTheirOrder sends more sockets than fit into one message, with gaps.
func TestSocketsKeepTheirOrder(t *testing.T) {
	sent := make([]net.Conn, 400)
	want := make([]string, len(sent))
	for i := range sent {
		if i%7 == 0 {
			continue
		}
		socket, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		defer socket.Close()
		sent[i] = socket
		if i%11 == 0 {
			socket.Close()
		} else {
			want[i] = socket.LocalAddr().String()
		}
	}
	pair := channels(t)
	if err := errors.Join(pair[0].Send("before", nil), pair[0].SendSockets("sockets", sent), pair[0].Send("after", nil)); err != nil {
		t.Fatal(err)
	}
	received, err := pair[1].ReceiveSockets("sockets")
	if err := errors.Join(err, pair[1].Receive("after", nil)); err != nil || len(received) != len(sent) {
		t.Fatalf("%d sockets, %v", len(received), err)
	}
	for i, socket := range received {
		var got string
		if socket != nil {
			got = socket.LocalAddr().String()
			socket.Close()
		}
		if got != want[i] {
			t.Errorf("socket %d is %q, want %q", i, got, want[i])
		}
	}
}
