package vl1

import (
	"context"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/bits"
	"strings"

	"golang.org/x/crypto/salsa20/salsa" // deprecated, but the fastest Salsa20/20 implementation, and not used for encryption here
)

// Sizes of an identity.
const (
	PublicKeyLen = 64 // X25519 public key, then Ed25519 public key
	SecretKeyLen = 64 // X25519 secret key, then Ed25519 seed
	IdentityLen  = 71 // a public identity on the wire
)

// ErrIdentity is wrapped by every error about a malformed or invalid identity.
var ErrIdentity = errors.New("bad ZeroTier identity")

// PublicKey is the X25519 public key (32 bytes) followed by the Ed25519 public key (32 bytes).
type PublicKey [PublicKeyLen]byte

// ParsePublicKey reads the 128 hexadecimal digits of a public key.
func ParsePublicKey(s string) (PublicKey, error) {
	var k PublicKey
	if len(s) != 2*PublicKeyLen {
		return k, fmt.Errorf("public key has %d characters, want %d: %w", len(s), 2*PublicKeyLen, ErrIdentity)
	}
	if _, err := hex.Decode(k[:], []byte(s)); err != nil {
		return PublicKey{}, fmt.Errorf("public key: %w: %w", err, ErrIdentity)
	}
	return k, nil
}

func (k PublicKey) String() string { return hex.EncodeToString(k[:]) }

// Identity is the public half of a node's identity. The zero value means none. Identities are comparable. A well-formed identity
// need not be valid: see [Hasher.Validate].
//
// Binary form:
//
//	 0   5  address
//	 5   1  type, 0
//	 6  64  public key
//	70   1  length of the secret that follows: 0 (a secret is refused)
//
// Text form: address ":0:" public key, in lower-case hexadecimal digits.
type Identity struct {
	Address Address
	Key     PublicKey
}

const identityTextLen = 2*AddressLen + len(":0:") + 2*PublicKeyLen

// ParseIdentity reads the text form. It accepts no surrounding text, upper case or secret.
func ParseIdentity(s string) (Identity, error) {
	if len(s) > identityTextLen && s[identityTextLen] == ':' {
		return Identity{}, fmt.Errorf("identity %s has more text after the public key, remove that text: %w",
			s[:2*AddressLen], ErrIdentity)
	}
	if len(s) != identityTextLen {
		return Identity{}, fmt.Errorf("identity has %d characters, want %d (address:0:public key): %w",
			len(s), identityTextLen, ErrIdentity)
	}
	addr, err := ParseAddress(s[:2*AddressLen])
	if err != nil {
		return Identity{}, fmt.Errorf("%w: %w", err, ErrIdentity)
	}
	if s[10:13] != ":0:" {
		return Identity{}, fmt.Errorf("identity %s is not of type 0: %w", addr, ErrIdentity)
	}
	key, err := ParsePublicKey(s[13:])
	if err != nil {
		return Identity{}, fmt.Errorf("identity %s: %w", addr, err)
	}
	if addr.Reserved() {
		return Identity{}, fmt.Errorf("address %s is reserved: %w", addr, ErrIdentity)
	}
	if strings.ContainsAny(s, "ABCDEF") {
		return Identity{}, fmt.Errorf("identity %s is not in lower case: %w", addr, ErrIdentity)
	}
	return Identity{Address: addr, Key: key}, nil
}

// DecodeIdentity reads the binary form at the start of b and returns the number of bytes read. It refuses other types, reserved
// addresses, and secrets.
func DecodeIdentity(b []byte) (Identity, int, error) {
	var id Identity
	if err := id.decode(b); err != nil {
		return Identity{}, 0, err
	}
	return id, IdentityLen, nil
}

// decode fills id from the start of b. Its errors have no context, because packets reach it.
func (id *Identity) decode(b []byte) error {
	if len(b) < IdentityLen {
		return ErrShort
	}
	id.Address = AddressFrom(b)
	if b[5] != 0 || b[70] != 0 || id.Address.Reserved() {
		return ErrIdentity
	}
	copy(id.Key[:], b[6:70])
	return nil
}

// AppendBinary appends the 71 bytes of the binary form.
func (id Identity) AppendBinary(b []byte) []byte {
	b = id.Address.Append(b)
	b = append(b, 0)
	b = append(b, id.Key[:]...)
	return append(b, 0)
}

func (id Identity) String() string { return id.Address.String() + ":0:" + id.Key.String() }

func (id Identity) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

func (id *Identity) UnmarshalText(b []byte) (err error) {
	*id, err = ParseIdentity(string(b))
	return err
}

// Parameters of the memory-hard hash that ties an address to a public key.
const (
	hashMemory    = 2 << 20 // bytes
	hashWords     = hashMemory / 8
	hashThreshold = 17       // the digest of a valid identity begins with a smaller byte
	hashChunk     = 16 << 10 // bytes of key stream generated at once
	hashAhead     = 2 * 64   // words of memory mixed at once; a chunk is a multiple of their blocks
)

// Hasher computes the memory-hard hash of public keys, which takes milliseconds. It owns the 2 MiB that the hash needs. It belongs
// to one goroutine at a time.
type Hasher struct {
	mem     [hashWords]uint64
	stream  [hashChunk]byte
	touched uint64 // keeps the compiler from removing the reads in touch
}

// NewHasher allocates a hasher.
func NewHasher() *Hasher { return new(Hasher) }

// Digest returns the hash. The first byte decides whether the key is valid for an address; the last five are the address.
//
// The hash is the SHA-512 of the key. Its words are swapped with words of a memory filled with a Salsa20/20 key stream, and combined
// with more of the stream by XOR. Only the swaps depend on the data, so the stream is generated in large chunks.
func (h *Hasher) Digest(k *PublicKey) [64]byte {
	sum := sha512.Sum512(k[:])
	stream := keyStream{key: (*[32]byte)(sum[:32]), nonce: binary.LittleEndian.Uint64(sum[32:]), buf: &h.stream}

	// The race detector would make the loops very slow, so they are exempt. It finds a shared hasher by this write.
	h.touched = 0
	h.fill(&stream)
	d := h.mix(&stream, &sum)
	var out [64]byte
	for i, w := range d {
		binary.LittleEndian.PutUint64(out[8*i:], w)
	}
	return out
}

// fill writes the running XOR of the blocks of the key stream to memory.
//
//go:norace
func (h *Hasher) fill(s *keyStream) {
	var b [8]uint64
	for at := 0; at < hashWords; at += hashChunk / 8 {
		chunk := s.next()
		mem := h.mem[at : at+hashChunk/8]
		for len(mem) >= 8 && len(chunk) >= 64 {
			for j := range b {
				b[j] ^= binary.LittleEndian.Uint64(chunk[8*j:])
				mem[j] = b[j]
			}
			mem, chunk = mem[8:], chunk[64:]
		}
	}
}

// mix processes the memory in pairs of words. The first selects a word of the digest, the second the word of memory to swap it with.
// After each swap, the next block is combined into the digest by XOR.
//
//go:norace
func (h *Hasher) mix(s *keyStream, sum *[64]byte) [8]uint64 {
	var d [8]uint64
	for i := range d {
		d[i] = binary.LittleEndian.Uint64(sum[8*i:])
	}
	var chunk []byte
	for at := 0; at < hashWords; at += hashAhead {
		if len(chunk) == 0 {
			chunk = s.next()
		}
		pairs := h.mem[at : at+hashAhead]
		h.touch(pairs)
		for len(pairs) >= 2 && len(chunk) >= 64 {
			// Memory holds words in byte order; the numbers in them are big-endian.
			from, to := pairs[0]>>56%8, memoryIndex(pairs[1])
			d[from], h.mem[to] = h.mem[to], d[from]
			b := (*[64]byte)(chunk)
			d[0] ^= binary.LittleEndian.Uint64(b[0:])
			d[1] ^= binary.LittleEndian.Uint64(b[8:])
			d[2] ^= binary.LittleEndian.Uint64(b[16:])
			d[3] ^= binary.LittleEndian.Uint64(b[24:])
			d[4] ^= binary.LittleEndian.Uint64(b[32:])
			d[5] ^= binary.LittleEndian.Uint64(b[40:])
			d[6] ^= binary.LittleEndian.Uint64(b[48:])
			d[7] ^= binary.LittleEndian.Uint64(b[56:])
			pairs, chunk = pairs[2:], chunk[64:]
		}
	}
	return d
}

// touch reads the words of the next swaps in parallel, so that mix does not wait for each of them. An earlier swap can change a
// pair; then mix waits.
//
//go:norace
func (h *Hasher) touch(pairs []uint64) {
	for i := 1; i < len(pairs); i += 2 {
		h.touched ^= h.mem[memoryIndex(pairs[i])]
	}
}

// memoryIndex returns the index that a word of memory encodes.
func memoryIndex(w uint64) uint64 { return bits.ReverseBytes64(w) % hashWords }

// keyStream produces Salsa20/20 in chunks.
type keyStream struct {
	key   *[32]byte
	nonce uint64
	block uint64 // the next one
	buf   *[hashChunk]byte
}

// next returns the next hashChunk bytes, valid until the next call.
func (s *keyStream) next() []byte {
	if !s.wide() {
		s.generic()
	}
	s.block += hashChunk / salsaBlockLen
	return s.buf[:]
}

func (s *keyStream) generic() {
	var counter [16]byte
	binary.LittleEndian.PutUint64(counter[:], s.nonce)
	binary.LittleEndian.PutUint64(counter[8:], s.block)
	clear(s.buf[:])
	salsa.XORKeyStream(s.buf[:], s.buf[:], &counter, s.key)
}

// Validate returns an error if the address does not follow from the identity's key. The error wraps ErrIdentity.
func (h *Hasher) Validate(id *Identity) error {
	if id.Address.Reserved() {
		return fmt.Errorf("address %s is reserved: %w", id.Address, ErrIdentity)
	}
	d := h.Digest(&id.Key)
	if d[0] >= hashThreshold {
		return fmt.Errorf("key of %s lacks its proof of work: %w", id.Address, ErrIdentity)
	}
	if a := AddressFrom(d[59:]); a != id.Address {
		return fmt.Errorf("key of %s belongs to address %s: %w", id.Address, a, ErrIdentity)
	}
	return nil
}

// Generate creates a new identity. It takes about 15 hashes.
func (h *Hasher) Generate() (*SecretIdentity, error) {
	return h.GenerateContext(context.Background()) //nolint:forbidigo // the promised signature has no context
}

// GenerateContext is [Hasher.Generate], and gives up when ctx ends. The number of hashes is random, so a slow machine can need seconds.
func (h *Hasher) GenerateContext(ctx context.Context) (*SecretIdentity, error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("generate identity: %w", err)
		}
		kp, err := generateKeyPair()
		if err != nil {
			return nil, fmt.Errorf("generate identity: %w", err)
		}
		d := h.Digest(&kp.public)
		a := AddressFrom(d[59:])
		if d[0] < hashThreshold && !a.Reserved() {
			return &SecretIdentity{Address: a, Key: kp.public, keys: kp}, nil
		}
	}
}
