package udp

import (
	"net/netip"

	"golang.org/x/sys/unix"
)

const (
	groBuffers = maxCall // per call
	groSize    = 1 << 16 // the largest that the kernel makes
	// groStride is the distance between buffers. It is not a power of two: otherwise the first bytes of all buffers, often the
	// only ones in use, would share a few cache lines.
	groStride = groSize + 4096 + 64
)

// groState is the part of a receiver for coalesced datagrams (UDP_GRO): consecutive ones of one sender and size, of which the
// last may be shorter. Those that do not fit the caller's batch stay here for the next Read. Memory that was never written
// costs address space only.
type groState struct {
	buffers [][]byte
	at, got int // buffers: at is being emptied, those before got are filled

	// State of the buffer that is being emptied.
	left    []byte
	segment int // 0: read the header first
	addr    netip.AddrPort
	local   netip.Addr
}

// receiveCoalesced is receive for sockets on which the kernel coalesces datagrams.
func (r *receiver) receiveCoalesced(fd uintptr) bool {
	g := &r.gro
	if g.buffers == nil {
		r.grow(groBuffers)
		all := make([]byte, groBuffers*groStride)
		for i := range groBuffers {
			g.buffers = append(g.buffers, all[i*groStride:][:groSize:groSize])
			r.slots[i].point(g.buffers[i])
		}
	}
	for failures := 0; ; {
		r.unpack()
		if r.n == len(r.batch) {
			return true
		}
		want := min(len(r.batch)-r.n, groBuffers)
		got, errno := r.call(fd, r.headers[:want])
		switch {
		case errno == 0:
			failures = 0
			g.at, g.got = 0, got
			if got < want {
				r.unpack()
				return true
			}
		case errno == unix.EAGAIN:
			if r.n > 0 || !r.c.blocking {
				return r.n > 0 || r.c.noWait
			}
		case r.failed(errno, &failures):
			return true
		}
	}
}

// unpack copies datagrams from the buffers to messages until either is used up.
func (r *receiver) unpack() {
	for g := &r.gro; g.at < g.got && r.n < len(r.batch); {
		if g.segment == 0 {
			r.open(g.at)
		}
		m := &r.batch[r.n]
		r.n++
		size := min(g.segment, len(g.left))
		m.Addr, m.Local = g.addr, g.local
		if m.N = copy(m.Buf, g.left[:size]); m.N < size {
			r.c.truncated.Add(1)
			m.N = 0
		}
		if g.left = g.left[size:]; len(g.left) == 0 {
			g.at++
			g.segment = 0
		}
	}
}

// open reads the header of buffer i.
func (r *receiver) open(i int) {
	g, h, s := &r.gro, &r.headers[i], &r.slots[i]
	g.left, g.addr = g.buffers[i][:h.n], s.name.addr()
	g.local, g.segment = s.ctl.read(int(h.hdr.Controllen))
	if !r.c.pktinfo {
		g.local = r.c.local.Addr()
	}
	if g.segment > 0 && g.segment < len(g.left) {
		r.c.coalesced.Add(uint64((len(g.left) + g.segment - 1) / g.segment))
	} else {
		g.segment = max(len(g.left), 1) // an empty datagram counts too
	}
	r.rearm(i)
}
