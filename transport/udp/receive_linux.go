package udp

import (
	"net/netip"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// receiver is the reading side of a conn: one recvmmsg into the buffers of the caller's messages. If the kernel coalesces
// datagrams ([Options.Coalesce]), it reads into its own buffers and copies the datagrams to the messages.
type receiver struct {
	headers []header
	slots   []rxSlot
	c       *conn
	fill    func(fd uintptr) bool // r.receive or r.receiveCoalesced, bound once
	batch   []Message
	n       int // messages filled so far
	err     error
	gro     groState

	wait   bool // the next call waits in the kernel: see [Options.Blocking]
	waiter batchWaiter
}

// rxSlot is the memory that one header of a receiver points to.
type rxSlot struct {
	name sockaddr
	iov  unix.Iovec
	ctl  control
}

func (r *receiver) init(c *conn, batchWait time.Duration) {
	r.c, r.fill, r.waiter = c, r.receive, newBatchWaiter(batchWait)
	if c.coalesce {
		r.fill = r.receiveCoalesced
	}
}

// grow makes room for n headers and connects them to their slots.
func (r *receiver) grow(n int) {
	r.headers, r.slots = make([]header, n), make([]rxSlot, n)
	for i := range r.headers {
		h, s := &r.headers[i].hdr, &r.slots[i]
		h.Name = (*byte)(unsafe.Pointer(&s.name))
		h.Iov = &s.iov
		h.SetIovlen(1)
		h.Control = (*byte)(unsafe.Pointer(&s.ctl))
		r.rearm(i)
	}
}

func (r *receiver) read(batch []Message) (int, error) {
	if !r.c.coalesce && len(batch) > len(r.headers) {
		r.grow(len(batch))
	}
	r.batch, r.n, r.err = batch, 0, nil
	err := r.c.raw.Read(r.fill)
	r.batch = nil
	if err == nil {
		err = r.err
	}
	return r.n, err
}

// rearm resets the fields of a header that the kernel changed.
func (r *receiver) rearm(i int) {
	h := &r.headers[i].hdr
	h.Namelen = unix.SizeofSockaddrInet6
	h.Flags = 0
	h.SetControllen(0)
	if r.c.pktinfo || r.c.coalesce {
		h.SetControllen(controlSize)
	}
}

// receive is called by the poller. It returns false if nothing has arrived: the poller waits and calls it again.
func (r *receiver) receive(fd uintptr) bool {
	for failures := 0; r.n < len(r.batch); {
		want := min(len(r.batch)-r.n, maxCall)
		for i := r.n; i < r.n+want; i++ {
			r.slots[i].point(r.batch[i].Buf)
		}
		got, errno := r.call(fd, r.headers[r.n:r.n+want])
		switch {
		case errno == 0:
			failures = 0
			for range got {
				r.take(r.n)
				r.n++
			}
			if got < want {
				return true
			}
		case errno == unix.EAGAIN:
			if done := r.n > 0 || r.c.noWait || r.c.stopped.Load(); done || !r.c.blocking {
				return done
			}
		case r.failed(errno, &failures):
			return true
		}
	}
	return true
}

func (s *rxSlot) point(buf []byte) {
	s.iov.Base = unsafe.SliceData(buf)
	s.iov.SetLen(len(buf))
}

// call reads what has arrived. On a blocking socket that had few datagrams in the last call, it waits in the kernel, unless
// this Read already has some. A busy one is read without waiting.
func (r *receiver) call(fd uintptr, h []header) (got int, errno unix.Errno) {
	if r.wait && r.n == 0 {
		got, errno = r.await(fd, h)
		if r.c.closed.Load() {
			return 0, unix.EBADF
		}
	} else {
		got, errno = recvmmsg(fd, h)
	}
	r.wait = r.c.blocking && (errno != 0 || got < len(h)/2)
	return got, errno
}

// await waits for the next datagram, or sleeps first so that several arrive: see [Options.BatchWait].
func (r *receiver) await(fd uintptr, h []header) (got int, errno unix.Errno) {
	if sleep := r.waiter.next(); sleep > 0 {
		r.c.batchWaits.Add(1)
		nanosleep(sleep - timerSlack)
		got, errno = recvmmsg(fd, h)
		r.waiter.observe(max(got, 0))
		if errno != unix.EAGAIN {
			return got, errno
		}
	}
	return recvmmsgWaiting(fd, h)
}

// nanosleep sleeps on the current thread. Go's own timers are too late for such short times.
func nanosleep(d time.Duration) {
	t := unix.NsecToTimespec(int64(max(d, 1)))
	_, _, _ = unix.Syscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&t)), 0, 0) // a signal may end it early, which is fine
}

func recvmmsg(fd uintptr, h []header) (int, unix.Errno) {
	got, _, errno := unix.RawSyscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(unsafe.SliceData(h))),
		uintptr(len(h)), unix.MSG_DONTWAIT, 0, 0)
	return int(got), errno
}

// recvmmsgWaiting waits for the first datagram, or until the socket is closed.
func recvmmsgWaiting(fd uintptr, h []header) (int, unix.Errno) {
	got, _, errno := unix.Syscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(unsafe.SliceData(h))),
		uintptr(len(h)), unix.MSG_WAITFORONE, 0, 0)
	return int(got), errno
}

// failed handles an error other than EAGAIN. It returns true if Read must return.
func (r *receiver) failed(errno unix.Errno, failures *int) bool {
	switch {
	case errno == unix.EINTR:
		return false
	case fatal(errno) || errno == unix.EINVAL:
		r.err = os.NewSyscallError("recvmmsg", errno)
		return true
	}
	r.c.recvErrors.Add(1) // an ICMP message, or no memory for one datagram
	*failures++
	return *failures == maxErrors
}

// take converts slot i to message i.
func (r *receiver) take(i int) {
	h, s, m := &r.headers[i], &r.slots[i], &r.batch[i]
	m.N = int(h.n)
	if h.hdr.Flags&unix.MSG_TRUNC != 0 {
		r.c.truncated.Add(1)
		m.N = 0
	}
	m.Addr = s.name.addr()
	m.Local = r.c.local.Addr()
	if r.c.pktinfo {
		m.Local, _ = s.ctl.read(int(h.hdr.Controllen))
	}
	r.rearm(i)
}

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
			if done := r.n > 0 || r.c.noWait || r.c.stopped.Load(); done || !r.c.blocking {
				return done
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

const (
	// timerSlack is how late the kernel may wake a sleeping thread: PR_SET_TIMERSLACK(2const).
	timerSlack = 50 * time.Microsecond

	minGathered  = 2.5 // datagrams per sleep below which sleeping saves nothing: a timer costs as much as two wake-ups
	newGathered  = 4   // assumed when sleeping begins
	fewGathered  = 8   // with fewer, a longer sleep is better: a wake-up costs as much as several datagrams that need no answer
	manyGathered = 16  // with more, half the time is nearly as good
	meanOver     = 8   // approximate number of sleeps in the moving average
	retryAfter   = 512 // waits without a sleep before sleeping is tried again
)

// batchWaiter decides how long a reader lets datagrams collect before it reads them. At a light load a datagram costs two or
// three times as much as at full load, because each one wakes the reader. So where datagrams arrive often, the reader
// sleeps for a moment and then reads several. It sleeps only as long as that saves work, and never longer than the limit.
//
// It needs no clock: the number of datagrams after a sleep shows how often they arrive.
type batchWaiter struct {
	limit time.Duration // 0: none
	sleep time.Duration // the next one
	mean  float32       // datagrams per sleep
	awake int           // further waits without a sleep
}

func newBatchWaiter(limit time.Duration) batchWaiter {
	return batchWaiter{limit: limit, sleep: limit, mean: newGathered, awake: retryAfter}
}

// next returns how long to sleep; 0 means to wait for the next datagram instead.
func (w *batchWaiter) next() time.Duration {
	if w.limit == 0 {
		return 0
	}
	if w.awake > 0 {
		w.awake--
		return 0
	}
	return w.sleep
}

// observe records that n datagrams had arrived after a sleep.
func (w *batchWaiter) observe(n int) {
	w.mean += (float32(n) - w.mean) / meanOver
	switch {
	case w.mean > manyGathered && w.sleep > timerSlack:
		w.sleep, w.mean = w.sleep/2, w.mean/2
	case w.mean < fewGathered && w.sleep < w.limit:
		longer := min(2*w.sleep, w.limit)
		w.mean *= float32(longer) / float32(w.sleep)
		w.sleep = longer
	case w.mean < minGathered:
		w.mean, w.awake = newGathered, retryAfter
	}
}
