package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/bits"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// Hash is the hash of a state. It covers everything that the log determines, except the index.
type Hash [sha256.Size]byte

func (h Hash) String() string { return hex.EncodeToString(h[:]) }

// Hash returns the hash of the state: SHA-256 over
//
//	13  "rootd state 4"
//	16  sum over all peers
//	8   number of peers
//	24  sum over the measured round trips (16), their number (8)
//	..  the meta block of a snapshot (persist.go)
//
// With virtual networks, an audit log or access rules, the digit is 5. Then these parts follow, each only if it is not empty:
//
//	..  networks: see [network.Set.AppendHash]
//	16  sum over the audit log
//	17  access mode (1), sum over the rules (16)
//
// Once the log has had a [Request], the digit is 6, and the memory of requests follows: see [requests.appendHash]. It is also 6
// once a time was corrected, or while there is a plan of an operation, a document or a token with terms. The [Offsets] and these follow.
//
// With records the digit is 7, and their number (8) and [record.Set.Version] (16) come last.
func (s *State) Hash() Hash {
	b := append([]byte("rootd state "), '0'+byte(s.format()))
	b = s.sum.append(b)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Peers))
	b = binary.BigEndian.AppendUint64(s.RTTs.sum.append(b), uint64(s.RTTs.n))
	w := wire{b: b, put: true}
	s.meta(&w)
	b = w.b
	if !s.Networks.Empty() {
		b = s.Networks.AppendHash(b)
	}
	if len(s.Audit.Records) > 0 {
		b = s.Audit.sum.append(b)
	}
	if !s.Access.Empty() {
		b = s.Access.sum.append(append(b, byte(s.Access.Mode)))
	}
	if !s.requests.empty() {
		b = s.requests.appendHash(b)
	}
	w.b = b
	s.Offsets.write(&w)
	s.writePlan(&w)
	s.writeDocuments(&w)
	s.writeTokenTerms(&w)
	return sha256.Sum256(s.appendRecordsVersion(w.b))
}

// sum is the hash of a set of records: the sum of their hashes, modulo 2^64 in both lanes. It does not depend on the order. It
// detects divergence and damage, but not forgery; only the log writes records.
type sum [2]uint64

func (s *sum) plus(x, y uint64) {
	s[0] += x
	s[1] += y
}

func (s *sum) minus(x, y uint64) {
	s[0] -= x
	s[1] -= y
}

func (s *sum) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, s[0])
	return binary.BigEndian.AppendUint64(b, s[1])
}

// The constants of the hashes: the first 64-bit words of the fractions of the square roots of 2, 3, 5 and 7.
const (
	hashA = 0x6a09e667f3bcc908
	hashB = 0xbb67ae8584caa73b
	hashC = 0x3c6ef372fe94f82b
	hashD = 0xa54ff53a5f1d36f1
)

// hashBlocks hashes blocks of two big-endian words. For each block, the first lane becomes fold(lane ^ word0, word1 ^ B), the second
// fold(lane ^ word1, word0 ^ D). The lanes start as A and C and end with one more fold.
func hashBlocks(b []byte) (uint64, uint64) {
	a, c := uint64(hashA), uint64(hashC)
	for ; len(b) >= 16; b = b[16:] {
		a, c = hashBlock(a, c, binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]))
	}
	return hashEnd(a, c)
}

// hashWire hashes the output of encode, padded with zeroes to whole blocks.
func hashWire(encode func(*wire)) (uint64, uint64) {
	w := hashWires.Get().(*wire)
	defer hashWires.Put(w)
	*w = wire{b: w.b[:0], put: true}
	encode(w)
	w.b = append(w.b, make([]byte, 15)...)
	return hashBlocks(w.b)
}

// hashWires spares each change of the state a dozen allocations.
var hashWires = sync.Pool{New: func() any { return new(wire) }}

func hashBlock(a, c, w0, w1 uint64) (uint64, uint64) {
	return fold(a^w0, w1^hashB), fold(c^w1, w0^hashD)
}

func hashEnd(a, c uint64) (uint64, uint64) {
	return fold(a^hashC, hashB), fold(c^hashA, hashD)
}

// fold returns the XOR of the two halves of the 128-bit product.
func fold(a, b uint64) uint64 {
	hi, lo := bits.Mul64(a, b)
	return hi ^ lo
}

// The hash of a record is the sum of the hash of its address and key and of a hash for each other word, as the table stores them. So
// a change costs two hashes per changed word, and the key is hashed only once.

func (s *sum) add(r *table.Record)    { s.plus(hashRecord(r)) }
func (s *sum) remove(r *table.Record) { s.minus(hashRecord(r)) }

// addEncoded adds a record that readRecord has accepted.
func (s *sum) addEncoded(b *[recordSize]byte) {
	var w table.Words
	encodedWords(b, &w)
	x, y := hashIdentity(b)
	p, q := hashWords(vl1.AddressFrom(b[:]), &w)
	s.plus(x+p, y+q)
}

// replace updates the sum for the changed words of a peer. Bit i stands for word i.
func (s *sum) replace(a vl1.Address, was, is *table.Words, changed uint64) {
	for ; changed != 0; changed &= changed - 1 {
		i := bits.TrailingZeros64(changed) % len(is)
		if was[i] != 0 {
			s.minus(hashWord(a, i, was[i]))
		}
		if is[i] != 0 {
			s.plus(hashWord(a, i, is[i]))
		}
	}
}

func hashRecord(r *table.Record) (uint64, uint64) {
	var w table.Words
	r.Words(&w)
	return hashPeer(r.Address, &r.Key, &w)
}

func hashPeer(a vl1.Address, key *vl1.PublicKey, w *table.Words) (uint64, uint64) {
	var b [recordSize]byte
	a.Append(b[:0])
	copy(b[vl1.AddressLen:], key[:])
	x, y := hashIdentity(&b)
	p, q := hashWords(a, w)
	return x + p, y + q
}

// hashIdentity hashes address (5 bytes) and key (64) at the beginning of an encoded record, padded with zeroes to five blocks: see hashBlocks.
func hashIdentity(b *[recordSize]byte) (uint64, uint64) {
	u64 := func(at int) uint64 { return binary.BigEndian.Uint64(b[at:]) }
	x, y := hashBlock(hashA, hashC, u64(0), u64(8))
	x, y = hashBlock(x, y, u64(16), u64(24))
	x, y = hashBlock(x, y, u64(32), u64(40))
	x, y = hashBlock(x, y, u64(48), u64(56))
	return hashEnd(hashBlock(x, y, u64(61)<<24, 0))
}

// hashWords returns the sum over the words that are not zero.
func hashWords(a vl1.Address, w *table.Words) (x, y uint64) {
	for i := 1; i < len(w); i++ {
		if w[i] != 0 {
			p, q := hashWord(a, i, w[i])
			x, y = x+p, y+q
		}
	}
	return x, y
}

// hashWord hashes word i of a peer's record, which is not zero. Let p and q be the halves of (address * 256 + i ^ A) * (word ^ B). The hash is
// fold(q ^ C, p ^ D) and fold(p ^ A, q ^ B).
func hashWord(a vl1.Address, i int, w uint64) (uint64, uint64) {
	p, q := bits.Mul64((uint64(a)<<8|uint64(i))^hashA, w^hashB)
	return fold(q^hashC, p^hashD), fold(p^hashA, q^hashB)
}

// encodedWords returns [table.Record.Words] of an encoded record, by shifting its bytes. Decoding and encoding again would be
// slower, because a processor stalls when it reads words that it has just written byte by byte.
func encodedWords(b *[recordSize]byte, w *table.Words) {
	u16 := func(at int) uint64 { return uint64(binary.BigEndian.Uint16(b[at:])) }
	u32 := func(at int) uint64 { return uint64(binary.BigEndian.Uint32(b[at:])) }
	u64 := func(at int) uint64 { return binary.BigEndian.Uint64(b[at:]) }
	w[1] = u32(69)<<32 | u16(73)<<16 | u16(93)
	w[2] = u16(95)<<48 | u16(99)<<32 | u32(101)
	w[3], w[4] = u64(75), u64(83)
	w[5] = u16(91)<<48 | u16(97)<<32 | u16(114)<<16
	w[6] = u64(105)&^0xffff | u16(112)
	w[7] = uint64(b[122])<<56 | uint64(b[111])<<48 | u16(120)<<32 | u16(118)<<16 | u16(116)
	const h = handoffAt
	w[8] = u64(h)
	w[9] = u16(h+12)<<48 | uint64(b[h+9])<<40 | uint64(b[h+10])<<32 | u32(h+16)
	w[10] = u32(h+20)<<32 | uint64(b[h+14])<<24 | uint64(b[h+8])<<16 | uint64(b[h+11])<<8 | uint64(b[h+15])
}

const (
	HashInterval = 256 // the number of log indexes between two state hashes that members compare

	hashesKept = 64
)

// IndexedHash is the state hash at an index.
type IndexedHash struct {
	Index uint64
	Hash  Hash
}

// hashRing keeps the state hashes at the last multiples of HashInterval. The state machine does not see every index, so the hash is
// taken before the first entry after the multiple.
type hashRing struct {
	mu     sync.Mutex
	hashes []IndexedHash // ascending by index; guarded by mu
}

// record stores the hash of s, the state before entry index, if a multiple of HashInterval lies between them.
func (r *hashRing) record(s *State, index uint64) {
	at := (index - 1) / HashInterval * HashInterval
	if at == 0 || at < s.Index {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.hashes); n > 0 && r.hashes[n-1].Index >= at {
		return
	}
	if len(r.hashes) == hashesKept {
		r.hashes = slices.Delete(r.hashes, 0, 1)
	}
	r.hashes = append(r.hashes, IndexedHash{at, s.Hash()})
}

// Hashes returns the state hashes at the last multiples of [HashInterval], ascending by index. Any goroutine.
func (f *FSM) Hashes() []IndexedHash {
	f.hashes.mu.Lock()
	defer f.hashes.mu.Unlock()
	return slices.Clone(f.hashes.hashes)
}
