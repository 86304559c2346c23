package express

import (
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

// These constants and the two structs below are the same as in express.c.
const (
	probes   = 8 // number of consecutive entries that can hold a flow
	markBits = 14
	cpus     = 256
	prime    = 0x9e3779b97f4a7c15
)

// entry is a conversation. Addresses and ports have the byte order of packets, and IPv4 addresses are mapped into IPv6.
type entry struct {
	seq            atomic.Uint32    // odd while the entry is written; 0: never used
	mark           atomic.Uint32    // valid while this is the version of the table + the mark of the receiver
	addrs          [4]atomic.Uint64 // of the sender, and of this machine
	dest           atomic.Uint64    // receiver | port of the sender << 48
	source         atomic.Uint64    // sender | port here << 48
	granted, spent atomic.Uint32    // bytes; both wrap

	// Of the following fields, the packet path reads only expires.
	from, to         [16]byte
	toMAC, fromMAC   MAC
	fromPort, toPort uint16
	here             MAC
	most             uint16 // bytes of a ZeroTier packet
	out              uint32
	expires          atomic.Uint32 // ms
}

type control struct {
	until   atomic.Int64 // ns of the monotonic clock; after that, the program forwards nothing
	seed    uint64
	version atomic.Uint32
	now     atomic.Uint32 // ms
	_       [5]uint64
	marks   [1 << markBits]atomic.Uint32 // by a hash of the receiver
	counts  [cpus]struct {
		packets, bytes atomic.Uint64
		_              [6]uint64
	}
}

const (
	// Lease is the longest time, in ms, for which the sockets see no packet of a conversation.
	Lease = 30_000
	// MaxGrant is the largest budget of a conversation, in bytes.
	MaxGrant = 1 << 30

	beatFor     = 2_000_000_000 // how long the program keeps forwarding after a Beat, ns
	maxPacket   = 1500          // clients send smaller packets, and the program cannot checksum larger ones
	addressMask = 1<<40 - 1
)

// Table holds the conversations that the program forwards. Any goroutine may use it, but only one may call Write.
type Table struct {
	control *control
	entries []entry
	offers  chan Conversation
}

// Conversation is the packet path's decision to relay packets from one peer to another.
type Conversation struct {
	Source, Dest vl1.Address
	Sender, At   netip.AddrPort // source and destination of incoming packets
	From, To     netip.AddrPort // source and destination of outgoing packets
	Mark         uint32         // sum of Version and Mark, read before the decision
	Now, Lease   int64          // ms
}

// MAC is an Ethernet address.
type MAC = [6]byte

// Route holds the link-layer data for forwarding a conversation. With the zero value, its frames go to the sockets.
type Route struct {
	Here      MAC    // destination of incoming frames
	Interface uint32 // index of the outgoing interface
	From, To  MAC
	MTU       int
}

// NewTable returns a table without a program, in memory of this process.
func NewTable(conversations int) *Table {
	return newTable(&control{}, make([]entry, tableSize(conversations)))
}

func tableSize(conversations int) int { return 1 << bits.Len(uint(max(conversations, probes)-1)) }

func newTable(c *control, entries []entry) *Table {
	c.seed = rand.Uint64()
	return &Table{control: c, entries: entries, offers: make(chan Conversation, 1024)}
}

// Version changes with each RevokeAll. Read it before any state on which a decision depends.
func (t *Table) Version() uint32 { return t.control.version.Load() }

// RevokeAll removes all conversations.
func (t *Table) RevokeAll() { t.control.version.Add(1) }

// Mark changes with each Revoke of the peer, and with that of peers with the same hash. Like Version, read it first.
func (t *Table) Mark(peer vl1.Address) uint32 { return t.mark(packed(peer, 0)).Load() }

// Revoke removes all conversations to a peer.
func (t *Table) Revoke(peer vl1.Address) { t.mark(packed(peer, 0)).Add(1) }

func (t *Table) mark(dest uint64) *atomic.Uint32 {
	return &t.control.marks[(dest&addressMask)*prime>>(64-markBits)]
}

// Beat keeps the program working for two more seconds. now is in ms, by the clock of [Conversation].
func (t *Table) Beat(now int64) {
	t.control.now.Store(uint32(now))
	t.control.until.Store(monotonic() + beatFor)
}

// Relayed returns how many packets the program has relayed, and the bytes of their UDP payload.
func (t *Table) Relayed() (packets, bytes uint64) {
	for i := range t.control.counts {
		packets += t.control.counts[i].packets.Load()
		bytes += t.control.counts[i].bytes.Load()
	}
	return packets, bytes
}

// Slot is the place of a conversation in the table.
type Slot struct {
	entry *entry
	Holds bool // the slot holds this conversation; its lease or budget may have run out
	Free  bool // the conversation can be written to the slot
}

// Find returns the place of a conversation. A valid entry is never replaced. When its lease ends, the busiest conversation most likely gets
// the slot.
func (t *Table) Find(c *Conversation) (s Slot) {
	k := keyOf(c)
	h := mix(mix(mix(mix(t.control.seed, k.dest), k.addrs[0]), k.addrs[1]), k.source>>48)
	for i := range uint64(probes) {
		e := &t.entries[(h+i)&uint64(len(t.entries)-1)]
		if e.isFlow(&k) {
			holds := e.seq.Load()&1 == 0 && e.mark.Load() == c.Mark && e.source.Load() == k.source
			return Slot{entry: e, Holds: holds, Free: !holds && !t.valid(e, c.Now)}
		}
		if !s.Free && !t.valid(e, c.Now) {
			s = Slot{entry: e, Free: true}
		}
		if e.seq.Load() == 0 {
			break
		}
	}
	return s
}

func (t *Table) valid(e *entry, now int64) bool {
	left := e.expires.Load() - uint32(now) // the clock wraps, so a lease that ended weeks ago would seem a long one
	return e.seq.Load() != 0 && left != 0 && left <= 2*Lease && e.mark.Load() == t.Version()+t.mark(e.dest.Load()).Load()
}

// Renew starts a new lease. End times are rounded so that many leases end together: waking up for one packet costs as much as for ten.
func (s Slot) Renew(c *Conversation) {
	together := max(c.Lease/6, 1)
	s.entry.expires.Store(uint32((c.Now + c.Lease) / together * together))
}

// Budget returns how many bytes the program may still relay, and how many it has relayed, up to 4 GiB.
func (s Slot) Budget() (left, spent int64) {
	n := s.entry.spent.Load()
	return int64(int32(s.entry.granted.Load() - n)), int64(n)
}

// Grant sets how many bytes the program may still relay.
func (s Slot) Grant(bytes int64) { s.entry.granted.Store(s.entry.spent.Load() + uint32(bytes)) }

// Offer queues a conversation for the route lookup, which needs system calls. It never blocks.
func (t *Table) Offer(c *Conversation) {
	select {
	case t.offers <- *c:
	default: // a later packet offers it again
	}
}

// Offers returns the conversations that wait for Write.
func (t *Table) Offers() <-chan Conversation { return t.offers }

// Write writes a conversation into a free slot. Its next packet through the sockets grants it a budget.
func (s Slot) Write(c *Conversation, r Route) {
	e, k := s.entry, keyOf(c)
	e.seq.Add(1)
	defer e.seq.Add(1)
	e.mark.Store(c.Mark)
	for i, word := range k.addrs {
		e.addrs[i].Store(word)
	}
	e.dest.Store(k.dest)
	e.source.Store(k.source)
	e.from, e.fromPort = c.From.Addr().As16(), bits.ReverseBytes16(c.From.Port())
	e.to, e.toPort = c.To.Addr().As16(), bits.ReverseBytes16(c.To.Port())
	e.here, e.out, e.fromMAC, e.toMAC = r.Here, r.Interface, r.From, r.To
	headers := 40 + 8
	if c.To.Addr().Is4() {
		headers = 20 + 8
	}
	e.most = uint16(max(min(r.MTU-headers, maxPacket), 0))
	e.spent.Store(0)
	s.Grant(0)
	if e.most == 0 { // the entry forwards nothing; it only stops the packet path from offering it again
		s.Grant(MaxGrant)
	}
	s.Renew(c)
}

// key is the part of an entry that the program compares with a packet.
type key struct {
	addrs        [4]uint64
	dest, source uint64
}

func keyOf(c *Conversation) key {
	sender, at, le := c.Sender.Addr().As16(), c.At.Addr().As16(), binary.LittleEndian
	return key{
		[4]uint64{le.Uint64(sender[:]), le.Uint64(sender[8:]), le.Uint64(at[:]), le.Uint64(at[8:])},
		packed(c.Dest, c.Sender.Port()), packed(c.Source, c.At.Port()),
	}
}

// isFlow compares everything except the sender's ZeroTier address, which fragments do not have.
func (e *entry) isFlow(k *key) bool {
	return e.dest.Load() == k.dest && e.source.Load()>>48 == k.source>>48 &&
		k.addrs == [4]uint64{e.addrs[0].Load(), e.addrs[1].Load(), e.addrs[2].Load(), e.addrs[3].Load()}
}

// packed returns an address and a port as the program reads them from a packet.
func packed(a vl1.Address, port uint16) uint64 {
	return bits.ReverseBytes64(uint64(a)<<24 | uint64(port))
}

// mix is a step of a hash. High bits of x reach the low bits of the hash only in the next step.
func mix(h, x uint64) uint64 {
	h = (h ^ x) * prime
	return h ^ h>>32
}
