package services_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
	"gvisor.dev/gvisor/pkg/tcpip/network/ipv4"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/transport/vl2"
)

// greeter sends each device its own address.
type greeter struct{}

func (greeter) ServeDevices(ctx context.Context, _ vl2.NetworkID, l net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = fmt.Fprint(c, c.RemoteAddr())
		_ = c.Close()
	}
}

// TestWebPort: port 80 of a DNS service leads to the web server, except while it is forwarded.
func TestWebPort(t *testing.T) {
	l := newLab(t, nil, func(o *services.Options) { o.Web, o.Forwarder = greeter{}, echo{} })
	m := l.machine(1, nil)
	answers := func(byWeb bool) bool {
		c, err := gonet.DialTCP(m.stack, at(serviceIP, 80), ipv4.ProtocolNumber)
		if err != nil {
			return false
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(patience))
		want := c.LocalAddr().String()
		if !byWeb {
			want = "echo"
			_, _ = io.WriteString(c, want)
		}
		_ = c.CloseWrite()
		got, _ := io.ReadAll(c)
		return string(got) == want
	}
	for _, forwards := range [][]network.Forward{nil, {{Protocol: network.TCP, Port: 80, To: "10.0.0.9:1"}}, nil} {
		s := network.Service{Name: "dns", Addresses: []netip.Addr{serviceIP}, Names: true, Forwards: forwards}
		l.Apply(&fsm.Network{Set: network.NetworkServices, To: network.Network{ID: l.id, Services: []network.Service{s}}})
		l.until(fmt.Sprint("the port answers with the forwards ", forwards), func() bool { return answers(forwards == nil) })
	}
}
