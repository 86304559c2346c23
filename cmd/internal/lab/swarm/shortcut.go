package swarm

import (
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// shortcut carries the datagrams between two clients of one shard to the next round, past the kernel. They still pass both NATs. In a mesh,
// they are most of all datagrams, and no root sees them.
type shortcut struct{ filling, spare shortcutRound }

type shortcutRound struct {
	datagrams []shortcutDatagram
	bytes     []byte
}

type shortcutDatagram struct {
	from       netip.AddrPort
	to         *member
	local      netip.Addr // that it was sent to
	sock       uint8
	start, end int // in bytes
}

// takeShortcut reports whether a datagram is for a client of this shard, and then keeps it.
func (s *shard) takeShortcut(from, to netip.AddrPort, b []byte) bool {
	if len(b) < vl1.MinDatagram {
		return false
	}
	receiver, sock := s.byAddr[vl1.AddressFrom(b[8:])], slices.Index(s.ports, to.Port())
	if receiver == nil || receiver.addr != to.Addr() || sock < 0 {
		return false
	}
	r := &s.direct.filling
	r.datagrams = append(r.datagrams, shortcutDatagram{from, receiver, to.Addr(), uint8(sock), len(r.bytes), len(r.bytes) + len(b)})
	r.bytes = append(r.bytes, b...)
	s.count.sent++
	return true
}

func (s *shard) deliverShortcuts() {
	r := s.direct.filling
	s.direct.filling = shortcutRound{s.direct.spare.datagrams[:0], s.direct.spare.bytes[:0]}
	for some := range slices.Chunk(r.datagrams, batch) {
		s.due = s.due[:0]
		for _, d := range some {
			s.due = append(s.due, d.to)
		}
		s.warm()
		for _, d := range some {
			s.receive(d.sock, &udp.Message{Buf: r.bytes[d.start:d.end:d.end], N: d.end - d.start, Addr: d.from, Local: d.local}, d.to)
		}
	}
	s.direct.spare = r
}
