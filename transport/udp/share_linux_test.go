package udp_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/udp"
)

// A socket passes through many hands while datagrams arrive. Each one is read once.
func TestSuccessorsLoseNothing(t *testing.T) {
	for _, o := range []udp.Options{{}, {Blocking: true}, {Blocking: true, Coalesce: true}} {
		t.Run(fmt.Sprintf("blocking %v, coalesce %v", o.Blocking, o.Coalesce), func(t *testing.T) {
			loopback := netip.MustParseAddrPort("127.0.0.1:0")
			client, socket := listen(t, udp.Listen, loopback, udp.Options{}), listen(t, udp.Listen, loopback, o)
			const burst = 20
			arrived, sent := make(chan string, 2*burst), 0
			sendBurst := func() {
				for range burst {
					send(t, client, text(strconv.Itoa(sent), socket.LocalAddr()))
					sent++
				}
			}
			for next := 0; next < 100*burst; {
				ended := make(chan error, 1)
				go func(socket udp.Conn) { ended <- readInto(socket, arrived) }(socket)
				sendBurst()
				for ; next < sent; next++ {
					if got := <-arrived; got != strconv.Itoa(next) {
						t.Fatalf("got datagram %s, want %d", got, next)
					}
				}
				fd, err := udp.Duplicate(socket)
				if err != nil {
					t.Fatal(err)
				}
				successor, err := udp.Adopt(fd, udp.Options{})
				if err := errors.Join(err, unix.Close(fd)); err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = successor.Close() })
				if next%3 == 0 { // otherwise the reader waits in the kernel
					sendBurst()
				}
				if err := udp.StopReading(t.Context(), socket); err != nil {
					t.Fatal(err)
				}
				if err := errors.Join(<-ended, socket.Close()); err != nil {
					t.Fatal(err)
				}
				socket = successor
			}
		})
	}
}

func readInto(socket udp.Conn, arrived chan<- string) error {
	for batch := newBatch(4, 64); ; {
		n, err := socket.Read(batch)
		for _, m := range batch[:n] {
			arrived <- payload(m)
		}
		if errors.Is(err, net.ErrClosed) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
