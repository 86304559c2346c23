// Package link carries packets between the members of a cluster, encrypted, over UDP, and over TCP where UDP is blocked.
//
// A [Link] is one member's end of a mesh. It moves relayed packets ("deliver this to peer P, which is attached to you")
// and notifications, small typed messages. Packets enter through a [Sender], one for each sending goroutine, and leave
// at the other member through [Options.Handler], a batch at a time.
//
// Keys are agreed over a channel that authenticates both members: the link makes an offer, the caller's [Exchange] takes
// it to the other member, whose [Link.HandleOffer] returns the answer.
//
// Probes measure for each endpoint of a member whether datagrams arrive, how long they take and how large they may be.
// While datagrams do not arrive, relayed packets use a TCP connection (see stream.go). [Link.Stats] and
// [Link.ListProblems] report all of this. attention.go decides which members are probed.
//
// Invariants:
//   - A datagram that is not authentic, or a replay, changes a counter and nothing else. It is never answered.
//   - Datagrams go to endpoints from [Link.SetMembers] only, never to the source of a datagram.
//   - No counter is used twice with one key. Keys are never stored.
//   - A member that is not in the list has no keys and no connections.
//   - Senders never wait and allocate nothing. All queues are bounded.
//
// A Sender belongs to one goroutine. Handlers run on the goroutines that read and must not block. All other functions are
// safe for concurrent use. New starts no goroutines; Run does, and ends them.
//
// Terms: a session is a pair of keys, one for each direction. A path is a UDP endpoint of a member, the route is the path
// in use. A stream is a TCP connection. wire.go and keys.go describe the formats.
package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/udp"
)

// Exchange takes an offer to a member over a channel that authenticates both sides, and returns the result of the
// member's [Link.HandleOffer]. It may be called for several members at the same time.
type Exchange func(ctx context.Context, member uint16, offer []byte) (answer []byte, err error)

// Inbound is a relayed packet from another member.
type Inbound struct {
	Member  uint16 // the sender
	Peer    uint64 // address of the peer that it is for, 40 bits
	Payload []byte // valid until the handler returns, which may modify it
}

// Options of a link. Self, Conns and Exchange are required.
type Options struct {
	// Self is the ID of this member, not 0.
	Self uint16
	// Name is the name of this member in messages; default: the ID.
	Name string
	// Conns are the UDP sockets, of one family or both. Several of one family share the address (ReusePort): each has a
	// reader of its own, and the first one sends. Run closes them.
	Conns []udp.Conn
	// Exchange agrees on keys.
	Exchange Exchange
	// Dial connects to a member's [Link.Serve], by [mux.Link]. A member without that protocol is not dialed
	// again until it restarts. Without Dial only the other members connect.
	Dial func(ctx context.Context, member uint16) (net.Conn, error)
	// Handler receives the relayed packets of one batch. It owns them until it returns.
	Handler func(batch []Inbound)
	// Notified receives a notification. The body is valid until it returns.
	Notified func(from uint16, kind byte, body []byte)
	// Logger logs changes of state, never single packets. It may be nil.
	Logger *slog.Logger

	// Hub returns the member that exchanges datagrams with all others about once per ProbeInterval anyway. That may be this one; 0: none.
	// While the hub is heard, other members are probed only in turn. asks is false while some members do not know questions about
	// others (attention.go); the hub must be 0 then. Without Hub, all members are probed all the time.
	Hub func() (member uint16, asks bool)
	// Packs reports whether all members read datagrams with several packets and notifications (pack.go). It must not block. Default: no.
	Packs func() bool

	// ProbeInterval is the time between two probes of a path, default 1 s. A member from which nothing comes for three
	// and a half of them is offered new keys.
	ProbeInterval time.Duration
	// OfferInterval limits each other member to one key offer per interval on average, default 1 s. 64 offers
	// are accepted at once, further ones are refused before any key agreement.
	OfferInterval time.Duration
	// RotateAfter is the age at which keys are replaced, default 10 min. If that fails, they are used up to six times
	// longer.
	RotateAfter time.Duration
	// RotatePackets is the number of datagrams after which keys are replaced, default 2^26. They are used for twice as
	// many at most.
	RotatePackets uint64
	// Overlap is how long replaced keys are accepted, default 30 s.
	Overlap time.Duration
}

// Errors that callers may want to distinguish.
var (
	// ErrUnknownMember is returned for a member that is not in the list, and for this member.
	ErrUnknownMember = errors.New("not a member of the link")
	// ErrNoKey is returned while there are no keys for a member: none agreed yet, or the last ones are too old.
	ErrNoKey = errors.New("no keys for the member")
	// ErrNoRoute is returned for a member without an endpoint in the family of one of our sockets.
	ErrNoRoute = errors.New("no endpoint of the member in the family of our sockets")
	// ErrTooLong is returned for packets over MaxPayload and bodies over MaxBody.
	ErrTooLong = errors.New("too long for the link")
	// ErrClosed is returned after Run has ended.
	ErrClosed = errors.New("the link is closed")
)

// Link is one member's end of the mesh.
type Link struct {
	o     Options
	log   *slog.Logger
	start time.Time // zero of the link's clock
	epoch uint64    // random: identifies this start of the process

	ports   []udp.Conn                 // the sockets that send, one for each address family
	members atomic.Pointer[memberList] // replaced by SetMembers
	keys    keyring
	late    lateSender

	// mu guards members, their sessions and streams, and the flags. path.mu and queue.mu may be taken while it is held.
	mu                  sync.Mutex
	closed, expectsKeys bool
	wake                chan struct{} // holds a value when the maintenance loop should run at once

	doubts  chan doubt    // to the maintenance loop
	overdue chan struct{} // see [Link.Overdue]

	counters    counterSet    // shared by goroutines that have no counters of their own
	countersMu  sync.Mutex    // guards counterSets
	counterSets []*counterSet // of senders and readers
}

// New returns a link without members. It fails if the options are not usable.
func New(o Options) (*Link, error) {
	if err := o.complete(); err != nil {
		return nil, fmt.Errorf("link: %w", err)
	}
	l := &Link{o: o, log: o.Logger, start: time.Now(), epoch: rand.Uint64(), wake: make(chan struct{}, 1)}
	l.doubts, l.overdue = make(chan doubt, batchLen), make(chan struct{}, 1)
	for _, c := range o.Conns {
		if l.portOf(c.LocalAddr().Addr()) < 0 {
			l.ports = append(l.ports, c)
		}
	}
	l.members.Store(&memberList{})
	return l, nil
}

// complete sets defaults and validates the rest.
func (o *Options) complete() error {
	o.Name = cmp.Or(o.Name, strconv.Itoa(int(o.Self)))
	o.ProbeInterval = cmp.Or(o.ProbeInterval, time.Second)
	o.OfferInterval = cmp.Or(o.OfferInterval, time.Second)
	o.RotateAfter = cmp.Or(o.RotateAfter, 10*time.Minute)
	o.RotatePackets = cmp.Or(o.RotatePackets, 1<<26)
	o.Overlap = cmp.Or(o.Overlap, 30*time.Second)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Handler == nil {
		o.Handler = func([]Inbound) {}
	}
	if o.Notified == nil {
		o.Notified = func(uint16, byte, []byte) {}
	}
	if o.Packs == nil {
		o.Packs = func() bool { return false }
	}
	if o.Hub == nil {
		o.Hub = func() (uint16, bool) { return 0, false }
	}
	switch {
	case o.Self == 0:
		return errors.New("the ID of this member is missing")
	case len(o.Conns) == 0:
		return errors.New("no socket")
	case o.Exchange == nil:
		return errors.New("no Exchange to agree on keys")
	case o.ProbeInterval < 0 || o.OfferInterval < 0 || o.RotateAfter < 0 || o.Overlap < 0:
		return errors.New("a negative time")
	}
	return nil
}

// Run moves datagrams and renews keys and measurements until ctx ends or a socket fails. Then it closes the sockets
// and deletes all keys. It can be called once.
func (l *Link) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var readers, loop sync.WaitGroup
	for _, c := range l.o.Conns {
		r := newReader(l, c)
		readers.Go(func() {
			if err := r.run(); !errors.Is(err, net.ErrClosed) {
				cancel(fmt.Errorf("link: read from %v: %w", c.LocalAddr(), err))
			}
		})
	}
	loop.Go(func() { newMaintenance(l).run(ctx) })
	<-ctx.Done()
	loop.Wait()
	for _, c := range l.o.Conns {
		_ = c.Close() // ends the reader
	}
	readers.Wait()
	l.close()
	if err := context.Cause(ctx); !errors.Is(err, ctx.Err()) {
		return err
	}
	return nil
}

// close deletes members and keys.
func (l *Link) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, m := range l.members.Load().all {
		l.dropMember(m)
	}
	l.members.Store(&memberList{})
}

// now is the link's clock: nanoseconds since New, plus 1, so that zero means never.
func (l *Link) now() int64 { return int64(time.Since(l.start)) + 1 }

// deadAfter is how long a member is silent before it counts as dead.
func (l *Link) deadAfter() time.Duration { return 3*l.o.ProbeInterval + l.o.ProbeInterval/2 }

// wakeUp makes the maintenance loop run at once.
func (l *Link) wakeUp() { signal(l.wake) }

// signal puts a value into a channel that holds one, unless it has one already.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// portOf returns the index of the socket that sends to the family of an address, or -1.
func (l *Link) portOf(a netip.Addr) int {
	return slices.IndexFunc(l.ports, func(c udp.Conn) bool { return c.LocalAddr().Addr().Is4() == a.Is4() })
}
