package e2e

import (
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// TestNetworkLosesAnswers shows that a partition has an effect. If the proxy could not find the dialer, runs would pass without faults.
func TestNetworkLosesAnswers(t *testing.T) {
	needLinux(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(err)
	defer listener.Close()
	public, err := procs.FreePort(netip.MustParseAddr("127.0.0.1"))
	check(err)
	n := newNetwork()
	defer n.close()
	n.setProcess("caller", os.Getpid())
	check(n.addProxy("server", public, listener.Addr().(*net.TCPAddr).AddrPort()))
	held := make(chan struct{}, 10)
	n.block(func(f flow) bool {
		isAnswer := f == flow{from: "server", to: "caller", answer: true}
		if isAnswer {
			held <- struct{}{}
		}
		return isAnswer
	})

	caller, err := net.Dial("tcp", public.String())
	check(err)
	defer caller.Close()
	server, err := listener.Accept()
	check(err)
	defer server.Close()
	_, err = io.WriteString(caller, "call")
	check(err)
	check(server.SetDeadline(time.Now().Add(patience)))
	_, err = io.CopyN(server, server, int64(len("call")))
	check(err)
	select {
	case <-held:
	case <-time.After(patience):
		t.Fatal("the proxy saw no answer from server to caller")
	}

	n.reset("caller")
	n.block(nil)
	check(caller.SetDeadline(time.Now().Add(patience)))
	if got, err := io.ReadAll(caller); len(got) > 0 || os.IsTimeout(err) {
		t.Errorf("after the reset the caller reads %q, %v; want nothing, and the end of the connection", got, err)
	}
}
