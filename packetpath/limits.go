package packetpath

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// Limits bound what one sender can make the root do. Rates are per second, and a burst is how many may come at once. Each limit has a
// counter.
type Limits struct {
	NewcomerRate         float64 // new identities, per IPv4 /24 or IPv6 /48
	NewcomerBurst        int
	RekeyRate            float64 // packets of known peers without a session, per prefix
	RekeyBurst           int
	ValidationWorkers    int // goroutines that run the memory-hard hash
	ValidationQueue      int // identities that wait for validation
	HelloRate            float64
	HelloBurst           int
	WhoisRate            float64 // addresses
	WhoisBurst           int
	EchoRate             float64
	EchoBurst            int
	GatherRate           float64
	GatherBurst          int
	GatherMax            int           // members in one answer
	PlanetInterval       time.Duration // between two worlds to one client
	RelayFrom            float64       // bytes from one endpoint; 0: no limit
	RelayTo              float64       // bytes to one peer; 0: no limit
	IntroductionInterval time.Duration // between two introductions of one pair; 0: no introductions
	IntroductionRate     float64       // introductions because of one sender
	IntroductionBurst    int
	MaxSessions          int
}

// DefaultLimits are high enough for honest clients, even if many share one address. A device that scans its network sends two GATHERs for
// each ARP request. It then needs a WHOIS and an introduction for each device that it has found. The longest answer to a GATHER fits
// into an IPv6 packet of 1,280 bytes.
func DefaultLimits() Limits {
	return Limits{
		NewcomerRate: 10, NewcomerBurst: 100, RekeyRate: 500, RekeyBurst: 5000,
		ValidationWorkers: 1, ValidationQueue: 1024,
		HelloRate: 10, HelloBurst: 20, WhoisRate: 200, WhoisBurst: 5000, EchoRate: 6, EchoBurst: 12,
		GatherRate: 2000, GatherBurst: 10_000, GatherMax: 234, PlanetInterval: 10 * time.Second,
		RelayFrom: 64 << 20, RelayTo: 64 << 20, IntroductionInterval: 30 * time.Second, IntroductionRate: 200, IntroductionBurst: 5000,
		MaxSessions: 1_000_000,
	}
}

// All limiters below use no locks, allocate nothing, have a fixed size, and take the time as an argument in milliseconds. A table that is
// too small shares or forgets entries; each type documents the effect. Hashes have a random seed, so an attacker cannot choose what shares
// an entry.

// Bucket is a token bucket in one word. The zero value is full. Any number of goroutines may use it.
//
// The word is the time, in nanoseconds, at which the bucket will be full again. Taking tokens moves this time forward by their refill time,
// up to one burst from now. So rate and burst may change between calls, and an unused bucket needs no refill.
type Bucket struct {
	fullAt atomic.Int64
}

// Take takes n tokens at the time now, in milliseconds, or none if there are fewer than n. It reports whether it took them. Tokens come
// back at rate per second, up to burst. Without a positive rate there are none. Take needs four atomic operations at most. For a caller
// whose clock is behind, there are fewer tokens, never more.
func (b *Bucket) Take(now int64, n int, rate float64, burst int) bool {
	if rate <= 0 || n > burst {
		return false
	}
	const horizon = float64(1 << 60) // 36 years, for very low rates
	cost := int64(min(float64(n)*1e9/rate, horizon))
	now *= 1e6
	limit := now + int64(min(float64(burst)*1e9/rate, horizon))
	old := b.fullAt.Load()
	next := max(old, now) + cost
	if next > limit {
		return false
	}
	if b.fullAt.CompareAndSwap(old, next) {
		return true
	}
	// Another goroutine was faster, and has moved the word to the present. So an addition is enough now.
	if b.fullAt.Add(cost) <= limit {
		return true
	}
	b.fullAt.Add(-cost)
	return false
}

// giveBack returns tokens that were taken and not used.
func (b *Bucket) giveBack(n int, rate float64) { b.fullAt.Add(-int64(float64(n) * 1e9 / rate)) }

// charge takes n tokens for work that is already done, also if there are fewer. The debt delays the next Take. Call it after a Take.
func (b *Bucket) charge(n int, rate float64) { b.giveBack(-n, rate) }

// touch records that something was taken at the time now, for a caller without a limit.
func (b *Bucket) touch(now int64) {
	if now *= 1e6; b.fullAt.Load() < now {
		b.fullAt.Store(now)
	}
}

// buckets is a fixed array of buckets, chosen by a hash. Keys with the same bucket share its tokens.
type buckets struct {
	seed  maphash.Seed
	shift int
	slots []Bucket
	rate  float64
	burst int
}

// newBuckets returns at least the given number of buckets, rounded up to a power of two.
func newBuckets(slots int, rate float64, burst int) buckets {
	log := bits.Len(uint(max(slots, 1) - 1))
	return buckets{seed: maphash.MakeSeed(), shift: 64 - log, slots: make([]Bucket, 1<<log), rate: rate, burst: burst}
}

// PrefixLimiter has a bucket for each IPv4 /24 and IPv6 /48. Prefixes that share a bucket may be refused too early. That is rare if there
// are many more buckets than active prefixes.
type PrefixLimiter struct{ buckets }

// NewPrefixLimiter returns a limiter with at least the given number of slots of 8 bytes. rate is in tokens per second.
func NewPrefixLimiter(slots int, rate float64, burst int) *PrefixLimiter {
	return &PrefixLimiter{newBuckets(slots, rate, burst)}
}

// Take takes n tokens from the prefix of a.
func (l *PrefixLimiter) Take(a netip.Addr, now int64, n int) bool {
	return l.slots[maphash.Comparable(l.seed, prefixOf(a))>>l.shift].Take(now, n, l.rate, l.burst)
}

// prefixOf returns the /24 or /48 of a as a number. The top bit is set for IPv6.
func prefixOf(a netip.Addr) uint64 {
	if a = a.Unmap(); a.Is4() {
		b := a.As4()
		return uint64(b[0])<<16 | uint64(b[1])<<8 | uint64(b[2])
	}
	b := a.As16()
	return 1<<63 | binary.BigEndian.Uint64(b[:])>>16
}

// endpointLimiter has a bucket for each address and port. Endpoints may share a bucket.
type endpointLimiter struct{ buckets }

// newEndpointLimiter returns a limiter with at least the given number of slots of 8 bytes. rate is in tokens per second.
func newEndpointLimiter(slots int, rate float64, burst int) *endpointLimiter {
	return &endpointLimiter{newBuckets(slots, rate, burst)}
}

// Take takes n tokens from the endpoint a.
func (l *endpointLimiter) Take(a netip.AddrPort, now int64, n int) bool {
	return l.bucket(a).Take(now, n, l.rate, l.burst)
}

func (l *endpointLimiter) bucket(a netip.AddrPort) *Bucket {
	return &l.slots[maphash.Comparable(l.seed, endpointKey(a))>>l.shift]
}

// pairTable remembers when an action was last due for a pair of peers, in any order.
//
// A slot is one word: 32 bits of the pair's hash, and 32 bits of the time in milliseconds. Eight slots are a set, which is one cache line.
// A pair may be in any slot of its set, and a new one replaces the oldest. So a pair is forgotten only if the table is full, and then it is
// due again. One in 2^28 pairs is mistaken for another, and waits for it. The time wraps after 50 days; a pair that returns just then waits
// for one interval.
type pairTable struct {
	seed  maphash.Seed
	shift int
	sets  []pairSet
}

type pairSet [8]atomic.Uint64

// pairSkew is how far the clocks of two callers may differ, in milliseconds.
const pairSkew = 60_000

// newPairTable returns a table for at least the given number of pairs, with 8 bytes each.
func newPairTable(slots int) *pairTable {
	log := bits.Len(uint((max(slots, 1) - 1) / len(pairSet{})))
	return &pairTable{seed: maphash.MakeSeed(), shift: 64 - log, sets: make([]pairSet, 1<<log)}
}

// Due reports whether interval ms have passed since the pair was last due, and if so starts a new interval. If several goroutines call it
// at once, only one gets true.
func (t *pairTable) Due(a, b vl1.Address, now, interval int64) bool {
	set, tag := t.set(a, b)
	word := uint64(tag)<<32 | uint64(uint32(now))
	for range 4 {
		i, old, due := set.find(tag, now, interval)
		if !due {
			return false
		}
		if set[i].CompareAndSwap(old, word) {
			return true
		}
	}
	return true // many pairs compete for this set; true is the safe answer
}

// Stale is like Due, but does not start a new interval.
func (t *pairTable) Stale(a, b vl1.Address, now, interval int64) bool {
	set, tag := t.set(a, b)
	_, _, due := set.find(tag, now, interval)
	return due
}

// Forget makes a pair due.
func (t *pairTable) Forget(a, b vl1.Address) {
	set, tag := t.set(a, b)
	for i := range set {
		if word := set[i].Load(); uint32(word>>32) == tag {
			set[i].CompareAndSwap(word, 0)
		}
	}
}

// set returns the set of the pair and its tag, which is never 0.
func (t *pairTable) set(a, b vl1.Address) (*pairSet, uint32) {
	h := maphash.Comparable(t.seed, [2]vl1.Address{min(a, b), max(a, b)})
	return &t.sets[h>>t.shift], uint32(h) | 1
}

// find returns the slot of a pair, or the slot that it may use: an empty one, or else the oldest. It also returns the word in it, and
// whether the pair is due.
func (s *pairSet) find(tag uint32, now, interval int64) (slot int, word uint64, due bool) {
	oldest := int64(-1)
	for i := range s {
		w := s[i].Load()
		age := int64(uint32(now) - uint32(w))
		if age > 1<<32-pairSkew {
			age = 0 // from a clock that is ahead
		}
		if uint32(w>>32) == tag {
			return i, w, age >= interval
		}
		if w == 0 {
			age = 1 << 32
		}
		if age > oldest {
			slot, word, oldest = i, w, age
		}
	}
	return slot, word, true
}

// replayWindow remembers the last 64 packet IDs of one peer. It is not safe for concurrent use. The zero value is empty, and grows to at
// most 256 bytes.
type replayWindow struct {
	marks []uint32 // 32 bits of each ID's hash, oldest first: one packet in 67 million is mistaken for a replay
}

const replayMarks = 64

// Seen reports whether id is among the last 64 IDs, and adds it if not.
func (r *replayWindow) Seen(id uint64) bool {
	mark := uint32(id * 0x9e3779b97f4a7c15 >> 32)
	if slices.Contains(r.marks, mark) {
		return true
	}
	if len(r.marks) < replayMarks {
		r.marks = append(r.marks, mark)
		return false
	}
	copy(r.marks, r.marks[1:]) // a session has no room for the index of a ring buffer
	r.marks[replayMarks-1] = mark
	return false
}
