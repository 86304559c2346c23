package swarm

import (
	"errors"
	"net/netip"
	"runtime"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
)

// NATs on real sockets.
//
// The address of the client becomes the external address of its NAT. The client sends from the shard's port that the NAT has mapped.
// Incoming datagrams are dropped unless a mapping admits them. Package sim has the NAT itself.

// insidePort is the port of a client's first socket behind a NAT. It never appears on the wire.
const insidePort = 9993

// portsOf returns how many ports a shard needs: those of one client, and spare ones for rebinding. A symmetric NAT needs one per flow.
func (c *config) portsOf() int {
	if slices.Contains(c.nats, sim.Symmetric) {
		return 32
	}
	return c.perNode + 2
}

func (c *config) setNATs(text string) (err error) {
	if c.nats, err = parseMix("-nat", text, sim.ParseNATKind); err != nil {
		return err
	}
	if runtime.GOOS != "linux" && slices.ContainsFunc(c.nats, func(k sim.NATKind) bool { return k != sim.NoNAT }) {
		return errors.New("-nat: needs Linux, which reports the destination address of a datagram")
	}
	return check(c.natTimeout >= time.Second, "-nat-timeout %v: 1s at least", c.natTimeout)
}

// newNAT returns the NAT of a client, nil for none.
func (s *shard) newNAT(kind sim.NATKind, timeout time.Duration) *sim.NAT {
	if kind == sim.NoNAT {
		return nil
	}
	return &sim.NAT{Kind: kind, Timeout: timeout.Milliseconds(), Ports: s.ports}
}

// settle gives a client, or its NAT, a new address.
func (m *member) settle(a netip.Addr) {
	m.addr = a
	if m.nat == nil {
		return
	}
	k := 0
	if a.Is6() {
		k = 1
	}
	m.nat.External[k] = a
	m.nat.Forget()
}

// inside returns the endpoint of a client's socket behind the NAT.
func (m *member) inside(sock int) netip.AddrPort {
	return netip.AddrPortFrom(m.addr, insidePort+uint16(sock))
}

// outward returns the socket of the shard from which a datagram leaves.
func (s *shard) outward(m *member, from int, to netip.AddrPort) uint8 {
	if m.nat == nil {
		return m.socks[from]
	}
	ext, _ := m.nat.Out(s.env.Now, m.inside(from), to)
	return s.sockOf[ext.Port()]
}

// inward maps a socket of the shard to the client's socket behind the NAT. It returns false if the NAT drops the datagram.
func (s *shard) inward(m *member, sock uint8, from netip.AddrPort) (int, bool) {
	if m.nat == nil {
		for k := range int(m.locals) {
			if m.socks[k] == sock {
				return k, true
			}
		}
		return 0, false
	}
	local, ok := m.nat.In(s.env.Now, s.ports[sock], m.addr.Is6(), from)
	return int(local.Port()) - insidePort, ok
}
