package world

import (
	"context"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/cores"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/wait"
)

// platform returns the in-memory machine for this incarnation. It tells nothing of the real machine, or a replay would depend on that.
func (l *incarnation) platform() *cluster.Platform {
	h := l.host
	return &cluster.Platform{
		Now: func() time.Time { return time.UnixMilli(time.Now().UnixMilli() + h.clockError.Load()) },
		ListenUDP: func(a netip.AddrPort, o udp.Options) (udp.Conn, error) {
			return l.openUDP(a, func() (udp.Conn, error) { return l.sharedUDP(a, o) })
		},
		DialUDP: func(to netip.AddrPort) (net.Conn, error) { return l.dialUDP(to) },
		ListenTCP: func(_ context.Context, address string) (net.Listener, error) {
			at, err := netip.ParseAddrPort(address)
			if err != nil {
				return nil, err
			}
			return l.sharedTCP(at.Port())
		},
		DialTCP: func(ctx context.Context, address string) (net.Conn, error) {
			l.mu.Lock()
			dead := l.dead
			l.mu.Unlock()
			if dead {
				return nil, syscall.ENETDOWN
			}
			c, err := h.w.tcp.Host(h.v4).Dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return &countedConn{Conn: c, earth: h.w.earth}, nil
		},
		ListenAdmin: func(string) (net.Listener, error) { return l.sharedTCP(adminPort) },
		Usage:       h.usage,
		Memory:      h.memory,
		DiskFree:    func() uint64 { return 100 << 30 },
	}
}

// emptyDNS is a public DNS without any name. A simulated member must not ask the resolver of the real machine.
type emptyDNS struct{}

func (emptyDNS) LookupNS(_ context.Context, name string) ([]*net.NS, error) {
	return nil, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

func (emptyDNS) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

// usage scales the CPU time, because a member divides it by the processors of the real machine.
func (h *host) usage() cluster.Usage {
	if h.cores == nil {
		return cluster.Usage{}
	}
	return cluster.Usage{CPU: h.cores.Busy() * time.Duration(runtime.NumCPU())}
}

// chargeWork spends the time of the work that is not that of a datagram, until ctx ends.
func (l *incarnation) chargeWork(ctx context.Context) {
	var sessions int
	var configurations uint64
	withKeys := l.inheritedSessions // that are still to come
	for every := time.Millisecond; wait.For(ctx, every); {
		n, c := l.Root.Stats().Sessions, l.Networks.Stats()
		added := max(0, n-sessions)
		inherited := min(added, withKeys)
		withKeys -= inherited
		work := time.Duration(added-inherited)*cores.Session + time.Duration(c.Answered+c.Pushed-configurations)*cores.Configuration
		l.host.cores.Spend(work)
		sessions, configurations = n, c.Answered+c.Pushed
		every = 10 * time.Millisecond
		if work < time.Millisecond { // an idle member would cost more real time in this loop than in all else
			every = 100 * time.Millisecond
		}
	}
}

// listenUDP opens a socket that a successor does not inherit.
func (l *incarnation) listenUDP(a netip.AddrPort, o udp.Options) (udp.Conn, error) {
	return l.openUDP(a, func() (udp.Conn, error) { return l.host.w.udp.Listen(a, o) })
}

// openUDP makes a socket a part of the machine.
func (l *incarnation) openUDP(a netip.AddrPort, open func() (udp.Conn, error)) (udp.Conn, error) {
	h := l.host
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead {
		return nil, syscall.ENETDOWN
	}
	c, err := open()
	if err != nil {
		return nil, err
	}
	if h.router != nil && a == h.endpoints()[0] {
		c = h.router.connect(c)
	}
	if h.cores != nil {
		c = h.cores.Serve(c)
	}
	l.socks = append(l.socks, c)
	return c, nil
}

func (l *incarnation) dialUDP(to netip.AddrPort) (*dialed, error) {
	from := l.host.v4
	if to.Addr().Is6() {
		from = l.host.v6
	}
	c, err := l.listenUDP(netip.AddrPortFrom(from, 0), udp.Options{})
	if err != nil {
		return nil, err
	}
	return &dialed{l, c, c.NewSender(1), to}, nil
}

// dialed is a UDP socket with the methods of package net. Read and Write are those of a connected one.
type dialed struct {
	owner *incarnation
	udp.Conn
	sender udp.Sender
	to     netip.AddrPort
}

func (d *dialed) Read(b []byte) (int, error) {
	n, _, err := d.ReadFromUDPAddrPort(b)
	return n, err
}

func (d *dialed) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	batch := [1]udp.Message{{Buf: b}}
	n, err := d.Conn.Read(batch[:])
	if err != nil || n == 0 {
		return 0, netip.AddrPort{}, err
	}
	return batch[0].N, batch[0].Addr, nil
}

func (d *dialed) Write(b []byte) (int, error) { return d.WriteToUDPAddrPort(b, d.to) }

func (d *dialed) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	_, err := d.sender.Write([]udp.Message{{Buf: b, N: len(b), Addr: to}})
	return len(b), err
}

func (d *dialed) Close() error {
	d.owner.mu.Lock()
	defer d.owner.mu.Unlock()
	d.owner.socks = slices.DeleteFunc(d.owner.socks, func(c udp.Conn) bool { return c == d.Conn })
	return d.Conn.Close()
}

func (d *dialed) LocalAddr() net.Addr                { return net.UDPAddrFromAddrPort(d.Conn.LocalAddr()) }
func (d *dialed) RemoteAddr() net.Addr               { return net.UDPAddrFromAddrPort(d.to) }
func (d *dialed) SetDeadline(t time.Time) error      { return d.SetReadDeadline(t) }
func (d *dialed) SetWriteDeadline(t time.Time) error { return nil }
