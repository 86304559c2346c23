package udp

import (
	"net/netip"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Runs: messages of one batch with the same addresses and size, of which the last may be shorter, leave as one header with
// several iovecs. The network device or the receiving socket splits them again (UDP_SEGMENT). This is one pass through the
// kernel instead of many. The messages need not be adjacent. A message never overtakes another one to the same destination,
// because it joins only the last header to it.
//
// Some devices cannot do this, and the kernel refuses segments that are larger than the route allows. The messages of a
// refused run are sent again one by one. If that works maxRefused times in a row, and no run succeeds meanwhile, the socket
// stops using runs.
const (
	maxRun      = 64     // messages in a run: every kernel with runs accepts this many
	maxRunBytes = 65_000 // of all messages in a run
	maxSegment  = 1452   // bytes of a message in a run: what fits into a packet of 1500
	maxFlight   = 128    // messages in a call
	maxRefused  = 16
)

// whole marks the header of a [Message] that must not be sent in fragments. The kernel does not read the flags of a
// header that is sent.
const whole = 1

// sender is the writing side of a conn for one goroutine.
type sender struct {
	headers []header
	slots   []txSlot
	singles []header // for refused runs, allocated for the first one
	c       *conn
	call    func(fd uintptr, h []header) (int, unix.Errno) // sendmmsg; replaced by tests
	flush   func(fd uintptr)                               // s.send, bound once
	n       int                                            // headers to be sent
	flight  int                                            // messages in them
	runs    bool                                           // whether this batch may have runs
	latest  [64]uint8                                      // by hash of the destination: the last header to it, plus one
	sent    int                                            // messages taken by the kernel, of the whole batch
	err     error
}

// txSlot is what one header of a sender points to.
type txSlot struct {
	name    sockaddr
	iovs    [maxRun]unix.Iovec
	ctl     control
	local   int // bytes of ctl for the local address
	to      netip.AddrPort
	from    netip.Addr
	segment int  // bytes of the first message
	bytes   int  // of all
	open    bool // another message may join
}

func (c *conn) NewSender(batch int) Sender {
	s := &sender{c: c, call: sendmmsg}
	s.grow(min(max(batch, 1), maxCall))
	s.flush = s.send
	return s
}

// grow makes room for n headers and ties them to slots.
func (s *sender) grow(n int) {
	s.headers, s.slots = make([]header, n), make([]txSlot, n)
	for i := range s.headers {
		h, sl := &s.headers[i].hdr, &s.slots[i]
		h.Name = (*byte)(unsafe.Pointer(&sl.name))
		h.Iov = &sl.iovs[0]
		h.Control = (*byte)(unsafe.Pointer(&sl.ctl))
	}
}

func sendmmsg(fd uintptr, h []header) (int, unix.Errno) {
	got, _, errno := unix.RawSyscall6(unix.SYS_SENDMMSG, fd, uintptr(unsafe.Pointer(unsafe.SliceData(h))),
		uintptr(len(h)), unix.MSG_DONTWAIT, 0, 0)
	return int(got), errno
}

func (s *sender) Write(batch []Message) (int, error) {
	if len(batch) > len(s.headers) && len(s.headers) < maxCall {
		s.grow(min(len(batch), maxCall))
	}
	s.sent, s.err = 0, nil
	s.reset()
	for i := range batch {
		if !s.put(&batch[i]) {
			s.c.rejected.Add(1)
		}
		if s.n < len(s.headers) && s.flight < maxFlight && i < len(batch)-1 {
			continue
		}
		err := s.c.raw.Control(s.flush)
		s.reset()
		if err == nil {
			err = s.err
		}
		if err != nil {
			return s.sent, s.c.plainError(err)
		}
	}
	return s.sent, nil
}

// reset begins a call.
func (s *sender) reset() {
	s.n, s.flight = 0, 0
	s.runs = s.c.segment.Load()
	clear(s.latest[:])
}

// put adds m to a run, or fills the next header with it. It refuses a destination of the other address family.
func (s *sender) put(m *Message) bool {
	to := m.Addr.Addr().Unmap()
	if !to.IsValid() || to.Is4() != s.c.v4 {
		return false
	}
	payload := m.Buf[:m.N]
	latest := s.hash(to, m.Addr.Port())
	if i := int(*latest) - 1; i >= 0 && !m.Whole && s.join(i, m, payload) {
		s.flight++
		return true
	}
	h, sl := &s.headers[s.n].hdr, &s.slots[s.n]
	h.Namelen = sl.name.set(to, m.Addr.Port())
	sl.iovs[0].Base = unsafe.SliceData(payload)
	sl.iovs[0].SetLen(len(payload))
	h.SetIovlen(1)
	sl.local = 0
	if s.c.pktinfo {
		local := m.Local
		if !local.IsValid() || local.Is4() != s.c.v4 {
			local = s.c.sources.to(to)
		}
		if local.IsValid() {
			sl.local = sl.ctl.putLocal(local)
		}
	}
	h.SetControllen(sl.local)
	h.Flags = 0
	if m.Whole {
		h.Flags = whole
		if !s.c.v4 {
			h.SetControllen(sl.ctl.putWhole(sl.local))
		}
	}
	sl.to, sl.from, sl.segment, sl.bytes = m.Addr, m.Local, len(payload), len(payload)
	sl.open = s.runs && !m.Whole && len(payload) > 0 && len(payload) <= maxSegment
	s.n++
	s.flight++
	*latest = uint8(s.n)
	return true
}

// hash returns the entry of latest for a destination. Two destinations that share an entry never share a run.
func (s *sender) hash(to netip.Addr, port uint16) *uint8 {
	x := uint32(port)
	if to.Is4() {
		b := to.As4()
		x ^= uint32(b[3]) ^ uint32(b[2])<<8 ^ uint32(b[1])<<4
	} else {
		b := to.As16()
		x ^= uint32(b[15]) ^ uint32(b[7])<<8
	}
	return &s.latest[x*0x9e3779b1>>26]
}

// join adds m to the run in slot i if it fits.
func (s *sender) join(i int, m *Message, payload []byte) bool {
	h, sl := &s.headers[i].hdr, &s.slots[i]
	if n := len(payload); !sl.open || n == 0 || n > sl.segment || sl.bytes+n > maxRunBytes || sl.to != m.Addr || sl.from != m.Local {
		return false
	}
	k := int(h.Iovlen)
	sl.iovs[k].Base = unsafe.SliceData(payload)
	sl.iovs[k].SetLen(len(payload))
	h.SetIovlen(k + 1)
	if k == 1 {
		h.SetControllen(sl.ctl.putSegment(sl.local, sl.segment))
	}
	sl.bytes += len(payload)
	sl.open = len(payload) == sl.segment && k+1 < maxRun
	return true
}

// send passes the first n headers to the kernel.
func (s *sender) send(fd uintptr) { s.transmit(fd, s.headers[:s.n]) }

func (h *header) messages() int { return int(h.hdr.Iovlen) }

// transmit passes headers to the kernel.
func (s *sender) transmit(fd uintptr, hs []header) {
	for i, again := 0, -1; i < len(hs); {
		got, errno := s.callNext(fd, hs[i:])
		messages := hs[i].messages()
		switch {
		case errno == 0:
			for ; got > 0; got-- {
				s.countSent(hs[i].messages())
				i++
			}
		case errno == unix.EINTR:
		case errno == unix.EAGAIN:
			for ; i < len(hs); i++ {
				s.c.sendFull.Add(uint64(hs[i].messages()))
			}
		case errno == unix.ENOBUFS: // the device's queue is full, not ours
			s.c.sendFull.Add(uint64(messages))
			i++
		case fatal(errno):
			s.err = os.NewSyscallError("sendmmsg", errno)
			return
		case errno == unix.EMSGSIZE && messages == 1 && s.c.v4 && hs[i].hdr.Flags != whole:
			s.sendFragmented(fd, hs[i:i+1])
			i++
		case again < i:
			again = i // it may be the ICMP error of an earlier message, which is reported only once
		case messages > 1:
			s.resend(fd, &s.slots[i], &hs[i].hdr)
			i++
		default: // the first unsent message was rejected
			s.c.rejected.Add(1)
			i++
		}
	}
}

// callNext makes one system call for the first headers. IPv4 can forbid fragments only for a whole socket, so a message that must not be
// fragmented gets a call of its own.
func (s *sender) callNext(fd uintptr, hs []header) (int, unix.Errno) {
	n := 0
	for n < len(hs) && (!s.c.v4 || hs[n].hdr.Flags != whole) {
		n++
	}
	if n > 0 {
		return s.call(fd, hs[:n])
	}
	s.c.fragmenting.Lock()
	defer s.c.fragmenting.Unlock()
	allowFragments(int(fd), false)
	defer allowFragments(int(fd), true)
	return s.call(fd, hs[:1])
}

// sendFragmented repeats an IPv4 datagram that the kernel has refused because the socket forbade fragments. Another goroutine does that
// for a moment in callNext. An earlier release that shares the socket during a handover does it for good.
func (s *sender) sendFragmented(fd uintptr, h []header) {
	s.c.fragmenting.Lock()
	defer s.c.fragmenting.Unlock()
	allowFragments(int(fd), true)
	switch _, errno := s.call(fd, h); errno {
	case 0:
		s.c.cut.Add(1)
		s.countSent(1)
	case unix.EAGAIN, unix.ENOBUFS:
		s.c.sendFull.Add(1)
	default:
		s.c.rejected.Add(1)
	}
}

// allowFragments sets whether the kernel and routers may fragment the datagrams of an IPv4 socket. The kernel's default lets only the
// kernel do it. That depends on ICMP errors, which many paths drop.
func allowFragments(fd int, may bool) {
	how := unix.IP_PMTUDISC_DO
	if may {
		how = unix.IP_PMTUDISC_DONT
	}
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, how)
}

// countSent counts the messages of a header that the kernel accepted.
func (s *sender) countSent(messages int) {
	s.sent += messages
	if messages > 1 {
		s.c.segmented.Add(uint64(messages))
		if s.c.refused.Load() != 0 {
			s.c.refused.Store(0)
		}
	}
}

// resend sends the messages of a refused run one by one, so that only the one that caused the error is lost. If none is lost,
// the run itself was the reason.
func (s *sender) resend(fd uintptr, sl *txSlot, run *unix.Msghdr) {
	if s.singles == nil {
		s.singles = make([]header, maxRun)
	}
	singles := s.singles[:run.Iovlen]
	for i := range singles {
		h := &singles[i].hdr
		*h = *run
		h.Iov = &sl.iovs[i]
		h.SetIovlen(1)
		h.SetControllen(sl.local)
	}
	before := s.sent
	s.transmit(fd, singles)
	if s.sent > before && s.c.refused.Add(1) >= maxRefused {
		s.c.segment.Store(false)
	}
}
