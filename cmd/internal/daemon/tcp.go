package daemon

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/rootd/rootd/packetpath/tcprelay"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/vl1"
)

// tcpIdle is the silence after which a connection ends. Clients that are alive answer an ECHO more often.
const tcpIdle = 5 * time.Minute

// maxTCP returns the maximum number of connections. Each may need two sockets, and half of the file descriptors are reserved for
// everything else.
func maxTCP() int {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return 1000
	}
	return int(min(files.Cur/4, 1<<20))
}

// relayPorts opens the sockets of the relay. The zero value uses this machine; tests use a network in memory.
type relayPorts struct {
	listenTCP func(netip.AddrPort) (net.Listener, error)
	listenUDP func() (tcprelay.PacketConn, error)
}

// listenTCP starts the relay for clients whose UDP is blocked. If it gets no port, rootd runs without the relay.
func (m *member) listenTCP(ctx context.Context) {
	c := &m.cfg.TCP
	listeners, err := m.openTCPPorts(ctx)
	if m.tcpFailure = err; err != nil {
		m.log.Warn("a TCP port for devices without UDP is missing: set tcp.listen to a free one, or \"off\"", "error", err)
	}
	if len(listeners) == 0 {
		return
	}
	m.tcp = tcprelay.New(tcprelay.Options{
		Listeners: listeners, Root: m.dir.Identity.Address, Logger: m.log, Most: maxTCP(), ListenUDP: m.relayPorts.listenUDP,
		Limits: tcprelay.Limits{Connections: c.Connections, Browsers: c.PageConnections, Queue: int(c.Queue), PacketRate: c.PacketRate, Idle: tcpIdle},
		Web: func(c net.Conn) bool {
			p := m.portal.Load()
			return p != nil && p.ServeConn(m.addresses.watchForJob(c))
		},
		Planet: func() *vl1.World {
			if p := m.cluster.View().State().Planet; p != nil {
				return p.World
			}
			return nil
		},
	})
}

func (m *member) listenForTCPClients(ctx context.Context, addr netip.AddrPort) (net.Listener, error) {
	open := func() (net.Listener, error) {
		if m.relayPorts.listenTCP != nil {
			return m.relayPorts.listenTCP(addr)
		}
		listeners, failed := tcprelay.Listen(ctx, []netip.AddrPort{addr})
		if len(failed) > 0 {
			return nil, failed[0]
		}
		return listeners[0], nil
	}
	if m.process == nil {
		return open()
	}
	l, err := m.process.Listener("relay "+addr.String(), open)
	mux.AdoptListener(l)
	return l, err
}

// servesTCP returns the public address of the relay. It is invalid if there is no relay for IPv4.
func (m *member) servesTCP() (at netip.AddrPort) {
	if m.tcp == nil {
		return at
	}
	public := slices.IndexFunc(m.cluster.Endpoints(), func(e netip.AddrPort) bool { return e.Addr().Is4() })
	for _, l := range m.tcp.Addrs() {
		if public >= 0 && l.Addr().Is4() {
			return netip.AddrPortFrom(m.cluster.Endpoints()[public].Addr(), l.Port())
		}
	}
	return at
}

// Planet implements [admin.Source].
func (a answers) Planet(ctx context.Context) (*admin.Planet, error) {
	p, err := a.Cluster.Planet(ctx)
	if err == nil {
		p.TCP = a.m.servesTCP()
	}
	return p, err
}
