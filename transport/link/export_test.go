package link

import (
	"context"
	"net"
	"net/netip"

	"github.com/rootd/rootd/transport/udp"
)

// Window is a replay window.
type Window struct{ w window }

// Take records a counter. It returns false if the counter is not new.
func (w *Window) Take(counter uint64) bool { return w.w.take(counter) }

// Reader handles batches like the goroutine of a socket, but only when the test calls it.
type Reader struct{ r *reader }

// NewReader returns a reader of one of the link's sockets.
func (l *Link) NewReader() *Reader { return &Reader{newReader(l, l.o.Conns[0])} }

// Take handles a batch.
func (r *Reader) Take(batch []udp.Message) { r.r.take(batch) }

// Content handles a datagram's content as if it had come from a member with the given counter; false if it is malformed.
func (r *Reader) Content(from uint16, counter uint64, b []byte, addr netip.AddrPort) bool {
	r.r.now = r.r.link.now()
	ok := r.r.content(r.r.link.members.Load().get(from).sending.Load(), counter, b, addr)
	r.r.deliver()
	r.r.replies.Flush()
	return ok
}

// Agree makes keys with another member, without Run.
func (l *Link) Agree(ctx context.Context, member uint16) error {
	return l.offer(ctx, l.members.Load().get(member))
}

// SetPacketSize sets the size of IP packets to a member, as the search of a running link does.
func (l *Link) SetPacketSize(member uint16, size int) {
	for _, p := range *l.members.Load().get(member).paths.Load() {
		p.setSize(size)
	}
}

// ReadStream handles what a member sends over TCP, until the connection ends.
func (l *Link) ReadStream(member uint16, c net.Conn) error {
	s := &stream{member: l.members.Load().get(member), conn: c, done: make(chan struct{})}
	s.queue.init()
	return s.read()
}
