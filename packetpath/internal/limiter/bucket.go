package limiter

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"net/netip"
	"sync/atomic"
)

// EndpointKey returns an endpoint as numbers, which are faster to hash.
func EndpointKey(e netip.AddrPort) [3]uint64 {
	b := e.Addr().As16()
	return [3]uint64{binary.NativeEndian.Uint64(b[:8]), binary.NativeEndian.Uint64(b[8:]), uint64(e.Port())}
}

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

// GiveBack returns tokens that were taken and not used.
func (b *Bucket) GiveBack(n int, rate float64) { b.fullAt.Add(-int64(float64(n) * 1e9 / rate)) }

// Charge takes n tokens for work that is already done, also if there are fewer. The debt delays the next Take. Call it after a Take.
func (b *Bucket) Charge(n int, rate float64) { b.GiveBack(-n, rate) }

// Touch records that something was taken at the time now, for a caller without a limit.
func (b *Bucket) Touch(now int64) {
	if now *= 1e6; b.fullAt.Load() < now {
		b.fullAt.Store(now)
	}
}

// CopyFrom gives the bucket the tokens of another one.
func (b *Bucket) CopyFrom(other *Bucket) { b.fullAt.Store(other.fullAt.Load()) }

// IdleFor returns the ms for which the bucket has been full.
func (b *Bucket) IdleFor(now int64) int64 { return now - b.fullAt.Load()/1e6 }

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

// EndpointLimiter has a bucket for each address and port. Endpoints may share a bucket.
type EndpointLimiter struct{ buckets }

// NewEndpointLimiter returns a limiter with at least the given number of slots of 8 bytes. rate is in tokens per second.
func NewEndpointLimiter(slots int, rate float64, burst int) *EndpointLimiter {
	return &EndpointLimiter{newBuckets(slots, rate, burst)}
}

// Take takes n tokens from the endpoint a.
func (l *EndpointLimiter) Take(a netip.AddrPort, now int64, n int) bool {
	return l.Bucket(a).Take(now, n, l.rate, l.burst)
}

// Bucket returns the bucket of an endpoint.
func (l *EndpointLimiter) Bucket(a netip.AddrPort) *Bucket {
	return &l.slots[maphash.Comparable(l.seed, EndpointKey(a))>>l.shift]
}
