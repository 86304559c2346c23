package swarm

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/rootd/rootd/transport/udp"
)

// Endpoints of clients.
//
// Every client has its own address from a local prefix. 127.0.0.0/8 is local, and "ip route add local PREFIX dev lo" adds others. The
// sockets are bound to the wildcard address, and each datagram carries its local address. So a few sockets serve any number of clients in
// batches, and the root still sees a separate endpoint for each.

// socketBuffer is the size of the kernel's socket buffers, in bytes. Thousands of clients share one socket.
const socketBuffer = 8 << 20

// openPorts opens n sockets on ports that the system chooses.
func openPorts(n int, v6 bool) ([]udp.Conn, error) {
	any := netip.IPv4Unspecified()
	if v6 {
		any = netip.IPv6Unspecified()
	}
	var conns []udp.Conn
	for i := range n {
		c, err := udp.Listen(netip.AddrPortFrom(any, 0), udp.Options{
			RecvBuffer: socketBuffer, SendBuffer: socketBuffer, NoWait: true,
		})
		if err != nil {
			closeAll(conns)
			return nil, fmt.Errorf("socket %d of %d: %w", i+1, n, err)
		}
		conns = append(conns, c)
	}
	return conns, nil
}

func closeAll(conns []udp.Conn) {
	for _, c := range conns {
		_ = c.Close() // no data is lost
	}
}

// outbox collects datagrams of one socket until the end of a round.
type outbox struct {
	sender udp.Sender
	msgs   []udp.Message
	n      int
}

func newOutbox(c udp.Conn) outbox {
	return outbox{sender: c.NewSender(batch), msgs: newBatch()}
}

// bufferSize is the room for a datagram. It is an odd number of cache lines: with a power of two, all buffers would start in the same few
// cache sets.
const bufferSize = 33 * 64

func newBatch() []udp.Message {
	msgs := make([]udp.Message, batch)
	all := make([]byte, batch*bufferSize)
	for i := range msgs {
		msgs[i].Buf = all[i*bufferSize : (i+1)*bufferSize : (i+1)*bufferSize]
	}
	return msgs
}

func (s *shard) flush(o *outbox) {
	if o.n == 0 {
		return
	}
	sent, err := o.sender.Write(o.msgs[:o.n])
	s.count.sent += uint64(sent)
	s.count.unsent += uint64(o.n - sent)
	o.n = 0
	if err != nil && !errors.Is(err, net.ErrClosed) {
		s.failed = err
	}
}

func (s *shard) flushAll() {
	for i := range s.outs {
		s.flush(&s.outs[i])
	}
}

// source assigns the addresses of one prefix.
type source struct {
	prefix netip.Prefix
	dealt  atomic.Uint32 // shards share a source
}

// stride spreads consecutive clients over the /24 networks of a prefix. It is odd, so that every address is used.
const stride = 257

// deal returns the next address, and wraps around after the last one.
func (s *source) deal() netip.Addr {
	free := min(s.prefix.Addr().BitLen()-s.prefix.Bits(), 31)
	n := s.dealt.Add(1) * stride & (1<<free - 1)
	b := s.prefix.Addr().AsSlice()
	for i := len(b) - 1; n > 0; i-- {
		b[i] |= byte(n)
		n >>= 8
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}
