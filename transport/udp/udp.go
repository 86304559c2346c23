// Package udp sends and receives datagrams in batches.
//
// A [Conn] is one socket. [Conn.Read] fills a batch of [Message] values, and a [Sender] sends one, each with few system
// calls. [Listen] opens real sockets. Package udptest has sockets in memory.
//
// Terms: a message is one datagram with its two addresses. A run is a number of messages with the same addresses and size
// that pass the kernel as one. A batch is a slice of messages. One system call carries up to 32 messages or runs.
//
// Read belongs to one goroutine, and so does each Sender. Any goroutine may call the rest. The package starts none.
//
// Invariants:
//   - The caller owns the buffers. The package does not use one after a call has returned.
//   - A Conn or Sender allocates nothing once it has seen its largest batch.
//   - IPv4 addresses are never 4-in-6, IPv6 addresses have no zone. A socket has one family; IPv6 sockets are V6ONLY.
//   - An error that concerns one datagram, such as an ICMP message, is counted in [Stats] and does not stop the others.
//   - Routers may fragment IPv4 datagrams, except for a [Message.Whole].
//   - Write never waits. Datagrams that do not fit the send buffer are dropped and counted.
//   - Only [Conn.Close] and StopReading end a reader, with [net.ErrClosed].
//
// Linux has the fast path: non-blocking recvmmsg and sendmmsg under Go's poller, and segmentation offload (UDP_SEGMENT,
// and UDP_GRO if wanted). Other systems have a portable implementation: correct but slow, without [Message.Local] on
// wildcard sockets, and with one socket per port.
package udp

import (
	"errors"
	"fmt"
	"net/netip"
	"syscall"
	"time"
)

// maxErrors is how many consecutive errors Read ignores before it returns.
const maxErrors = 64

// Message is one datagram of a batch.
type Message struct {
	// Buf is the caller's memory: space for a datagram when reading, Buf[:N] is the datagram when writing.
	Buf []byte
	// N is the length of the datagram in bytes. After a Read it is 0 for an empty datagram and for one that was larger
	// than Buf. Skip both.
	N int
	// Addr is the other end: the sender of a received datagram, the destination of one to be sent.
	Addr netip.AddrPort
	// Local is the address that a datagram came to, or must leave from. When sending, it matters only on sockets bound to
	// the wildcard address; if it is invalid or of the other family, the kernel chooses, or see [SourceSetter]. A reply
	// in the Message of its request therefore leaves from the address that the client used.
	Local netip.Addr
	// Whole makes the system reject the message if it would send it in fragments. This shows how large the packets of a
	// path may be. Linux only.
	Whole bool
}

// Conn is one UDP socket.
type Conn interface {
	// Read waits for a datagram, unless [Options.NoWait] is set. It takes up to len(batch) datagrams and returns their
	// number, which may be 0 without an error. Errors: [net.ErrClosed] after Close, [os.ErrDeadlineExceeded] after the
	// deadline; after any other error the socket is not usable.
	Read(batch []Message) (n int, err error)
	// SetReadDeadline makes current and later Reads return after t. The zero time means never.
	SetReadDeadline(t time.Time) error
	// NewSender returns a Sender with memory for batches of the given length. For a longer batch it grows once.
	NewSender(batch int) Sender
	// LocalAddr is the address the socket is bound to, with the port the kernel chose for port 0.
	LocalAddr() netip.AddrPort
	// Stats returns the counters of the socket.
	Stats() Stats
	// Close ends a waiting Read and releases the socket. A second Close returns [net.ErrClosed].
	Close() error
}

// Sender sends batches. It belongs to one goroutine.
type Sender interface {
	// Write sends Buf[:N] of each message to its Addr. Messages to one Addr keep their order. It returns how many the
	// kernel accepted; the others are counted in [Stats]. The error is [net.ErrClosed] after Close; after any other error
	// the socket is not usable.
	Write(batch []Message) (sent int, err error)
}

// ListenFunc opens a socket. It is [Listen], except in tests.
type ListenFunc func(addr netip.AddrPort, o Options) (Conn, error)

// Options of a socket. The zero value is a single socket with the system's default buffers.
type Options struct {
	// ReusePort lets several sockets share one address (SO_REUSEPORT): the kernel distributes the peers over them. All of
	// them must set it.
	ReusePort bool
	// FreeBind opens the socket even if no interface has the address. It works once one has it. Linux only.
	FreeBind bool
	// RecvBuffer and SendBuffer are the wanted sizes of the kernel's buffers in bytes; 0 keeps the default. The
	// kernel may grant less: see [Stats].
	RecvBuffer, SendBuffer int
	// Coalesce lets the kernel join consecutive datagrams of one sender (UDP_GRO), if it can. The socket then needs up to
	// 2 MB of memory and copies each datagram once more, which costs a hundredth of the kernel's own work.
	Coalesce bool
	// Alone sends every datagram by itself, never in a run.
	Alone bool
	// NoWait makes Read return 0 messages at once if there are none. It is for callers that poll their sockets: no
	// datagram wakes a goroutine, which is most of the cost of a datagram in an idle process.
	NoWait bool
	// Blocking makes Read wait in the kernel, on its own thread, and not in Go's poller: no other thread takes part in a
	// wake-up. Such a reader keeps one of Go's processors while it waits, so raise GOMAXPROCS by the number of these
	// readers. SetReadDeadline does not work. Linux only.
	Blocking bool
	// BatchWait is how long a Blocking socket may sleep to collect several datagrams when they arrive often. Values below
	// 100 µs have no effect; 0 turns it off.
	BatchWait time.Duration
}

// Stats holds the counters of one socket since it was opened, and the sizes of its kernel buffers.
type Stats struct {
	RecvBuffer, SendBuffer int    // bytes granted; Linux doubles the requested size for its own data
	Waiting                int    // bytes of the receive buffer that are in use now; Linux only
	Overflowed             uint64 // datagrams dropped because the receive buffer was full
	Truncated              uint64 // datagrams larger than the buffer they were read into
	RecvErrors             uint64 // errors on receipt that concern one datagram, such as ICMP messages
	Rejected               uint64 // messages the kernel refused to send: no route, bad address, too long, firewall
	SendFull               uint64 // messages dropped because the send buffer was full
	Segmented              uint64 // messages sent in runs
	Coalesced              uint64 // datagrams received in runs
	Cut                    uint64 // IPv4 messages that the kernel refused as too large, and then sent in fragments; Linux only
	BatchWaits             uint64 // times that Read slept to collect datagrams, see [Options.BatchWait]
	CanSegment             bool   // the kernel accepts runs, as far as known
	CanCoalesce            bool   // the kernel supports UDP_GRO, and it is enabled
}

// ErrReusePort is returned for [Options.ReusePort] where the system cannot spread peers over sockets.
var ErrReusePort = errors.New("several sockets on one port need Linux: use one worker")

// ListenError adds the address to an error and, for known causes, a hint.
func ListenError(addr netip.AddrPort, err error) error {
	switch {
	case isInUse(err):
		return fmt.Errorf("listen udp %v: %w: another root or zerotier-one has it; stop it or choose another port", addr, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("listen udp %v: %w: no interface has this address; add it or listen on another", addr, err)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("listen udp %v: %w: ports below 1024 need a privilege; choose a higher port", addr, err)
	}
	return fmt.Errorf("listen udp %v: %w", addr, err)
}

// plainAddr converts an address to the form that the package promises: no 4-in-6, no zone.
func plainAddr(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}
