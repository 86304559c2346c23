package services

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// Web answers HTTP requests at the addresses of a DNS service until ctx ends, then closes the listener. A request from an address that the
// controller has assigned comes from the device that has this address.
type Web interface {
	ServeDevices(ctx context.Context, id vl2.NetworkID, l net.Listener)
}

const webPort = 80

// HasWeb reports whether [Web] answers at the addresses of a service. A forward of the same port goes first.
func HasWeb(s *network.Service) bool {
	return s.Names && !slices.ContainsFunc(s.Forwards, func(f network.Forward) bool { return f.Protocol == network.TCP && f.Port == webPort })
}

// webSocket has no protocol, like the socket for DNS, because it needs its address in the stack before it can listen.
func webSocket(s *network.Service, ip netip.Addr) socket { return socket{s.Name, ip, 0, webPort} }

func (s socket) isWeb() bool { return s.protocol == 0 && s.port == webPort }

// listenWeb is [node.listen] for a [webSocket].
func (n *node) listenWeb(s socket) error {
	accepts, err := gonet.ListenTCP(n.stack, tcpip.FullAddress{NIC: nic, Addr: s.at, Port: s.port}, protocolOf(s.at))
	if err != nil {
		return err
	}
	l := &listener{accepts, n}
	ctx, stop := context.WithCancel(n.ctx)
	n.wg.Go(func() { n.Web.ServeDevices(ctx, n.id, l) })
	n.sockets[s] = func() {
		stop()
		_ = l.Close()
	}
	return nil
}
