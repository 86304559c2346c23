package vl1

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hmac"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/binary"

	"golang.org/x/crypto/poly1305" //nolint:staticcheck // VL1 uses Poly1305 on its own, with a key of its own per packet
)

// Armor authenticates a finished packet and encrypts it in place. Suite 0 (HELLO) leaves it readable; suites 1 and 3 encrypt verb
// and payload. The hop count is not covered. Suite 3 changes the packet ID, so read it afterwards to match an answer. Other suites
// are a bug in the caller and panic. Suites 0 and 1 do not allocate.
func Armor(p Packet, k *Key, s Suite) {
	switch s {
	case SuitePoly1305:
		p[offFlags] &^= flagExtended | maskSuite
		armorMAC(p, k)
	case SuiteSalsa:
		p[offFlags] = p[offFlags]&^maskSuite | flagExtended | byte(s)<<shiftSuite
		var s packetStream
		s.begin(p, k, len(p)-offVerb)
		s.crypt(p[offVerb:])
		binary.LittleEndian.PutUint64(p[offMAC:], s.mac(p))
	case SuiteAES:
		p[offFlags] = p[offFlags]&^(flagExtended|maskSuite) | byte(s)<<shiftSuite
		head := authenticatedHeader(p)
		deriveAESKeys(k).seal(p, &head)
	default:
		panic("vl1: armor with an unknown suite")
	}
}

// Dearmor verifies a packet and decrypts it in place. It returns ErrMAC if the packet was not made with the key, and ErrSuite for
// trusted paths and unknown suites. After ErrMAC in suites 0 and 1 the packet is unchanged. Remove extended armor first. Suites 0
// and 1 do not allocate.
func Dearmor(p Packet, k *Key) error {
	var s packetStream
	switch p.Suite() {
	case SuitePoly1305:
		s.begin(p, k, 0)
		return s.verify(p)
	case SuiteSalsa:
		s.begin(p, k, len(p)-offVerb)
		if err := s.verify(p); err != nil {
			return err
		}
		s.crypt(p[offVerb:])
		return nil
	case SuiteAES:
		head := authenticatedHeader(p)
		return deriveAESKeys(k).open(p, &head)
	}
	return ErrSuite
}

// packetStream is the key stream of one packet in suites 0 and 1: its key is the shared key mixed with all of the header
// that must not change on the way.
//
//	 0  18  packet ID, destination, source
//	18   1  flags and suite, without hops
//	19   2  size of the packet, low byte first
//
// The first half of block 0 is the key of the MAC; verb and payload are encrypted with the blocks from 1 on. The first
// four blocks, which are enough for most packets, are generated at once.
type packetStream struct {
	salsa12
	first [salsaFourLen]byte
}

// begin starts the stream of p, with as many blocks as the MAC and n bytes of p need.
func (s *packetStream) begin(p Packet, k *Key, n int) {
	var m [32]byte
	copy(m[:], k[:32])
	subtle.XORBytes(m[:18], m[:18], p[:18])
	m[18] ^= p[offFlags] &^ maskHops
	m[19] ^= byte(len(p))
	m[20] ^= byte(len(p) >> 8)
	s.init(&m, binary.LittleEndian.Uint64(p))
	s.blocks(&s.first, 0, min(1+(n+salsaBlockLen-1)/salsaBlockLen, 4))
}

// crypt encrypts or decrypts b.
func (s *packetStream) crypt(b []byte) {
	n := subtle.XORBytes(b, b, s.first[salsaBlockLen:])
	if n < len(b) {
		s.xor(b[n:], 4)
	}
}

// mac returns the first eight bytes of the Poly1305 of verb and payload.
func (s *packetStream) mac(p Packet) uint64 {
	var tag [16]byte
	poly1305.Sum(&tag, p[offVerb:], (*[32]byte)(s.first[:32]))
	return binary.LittleEndian.Uint64(tag[:])
}

// verify compares in constant time.
func (s *packetStream) verify(p Packet) error {
	diff := binary.LittleEndian.Uint64(p[offMAC:]) ^ s.mac(p)
	if subtle.ConstantTimeEq(int32(diff|diff>>32), 0) != 1 { //nolint:gosec // both halves, folded
		return ErrMAC
	}
	return nil
}

func armorMAC(p Packet, k *Key) {
	var s packetStream
	s.begin(p, k, 0)
	binary.LittleEndian.PutUint64(p[offMAC:], s.mac(p))
}

// ephemeralLen is the size of the X25519 key at the end of a packet with extended armor.
const ephemeralLen = 32

// ArmorExtended armors a HELLO with suite 0 under k and then hides it from everyone but the root:
// what follows the flags is encrypted under a key agreed between an ephemeral key and the root's, and
// the ephemeral public key is appended. Clients before 1.15 do not support it.
//
//	 0  19  as in every packet
//	19   …  MAC, verb, payload, encrypted with AES-256-CTR
//	-32 32  ephemeral X25519 public key
func ArmorExtended(p Packet, k *Key, root *PublicKey, ephemeral *ecdh.PrivateKey) (Packet, error) {
	key, err := agree(ephemeral, root[:32])
	if err != nil {
		return nil, err
	}
	p[offFlags] = p[offFlags]&^maskSuite | flagExtended
	armorMAC(p, k)
	cryptExtended(p, &key)
	return append(p, ephemeral.PublicKey().Bytes()...), nil
}

// DearmorExtended decrypts a packet that is [Packet.Extended] in place and returns it without the ephemeral key. The result is not
// authenticated yet: call Dearmor. It costs an X25519 operation, so apply the limits for unknown sources first.
func DearmorExtended(p Packet, root *SecretIdentity) (Packet, error) {
	if !p.Extended() {
		return nil, ErrSuite
	}
	n := len(p) - ephemeralLen
	if n < HeaderLen {
		return nil, ErrShort
	}
	key, err := agree(root.keys.dh, p[n:])
	if err != nil {
		return nil, ErrMAC // a point of low order, which no honest client sends
	}
	p = p[:n]
	cryptExtended(p, &key)
	return p, nil
}

// cryptExtended applies the key stream to everything after the flags. The counter begins with the
// packet ID and four bytes of the destination.
func cryptExtended(p Packet, key *[64]byte) {
	block, err := aes.NewCipher(key[:32])
	if err != nil {
		panic(err) // the key size is constant
	}
	var counter [16]byte
	copy(counter[:12], p[:12])
	cipher.NewCTR(block, counter[:]).XORKeyStream(p[offMAC:], p[offMAC:])
}

// aesKeys are the keys of suite 3: GMAC for authentication and AES for encryption.
type aesKeys struct {
	gmac  cipher.AEAD
	block cipher.Block
}

func deriveAESKeys(k *Key) *aesKeys {
	k0, k1 := deriveLabel(k, '0'), deriveLabel(k, '1')
	return newAESKeys((*[32]byte)(k0[:]), (*[32]byte)(k1[:]))
}

func newAESKeys(k0, k1 *[32]byte) *aesKeys {
	b0, err := aes.NewCipher(k0[:])
	if err != nil {
		panic(err) // the key size is constant
	}
	b1, err := aes.NewCipher(k1[:])
	if err != nil {
		panic(err)
	}
	gmac, err := cipher.NewGCM(b0)
	if err != nil {
		panic(err) // AES has the block size that GCM needs
	}
	return &aesKeys{gmac: gmac, block: b1}
}

// deriveLabel is the key derivation of NIST SP 800-108 in counter mode with HMAC-SHA-384, counter 0,
// context 0, for one block of output.
//
//	0  4  counter, 0
//	4  2  "ZT"
//	6  1  label
//	7  2  zero, context
//	9  4  bits of output, 384
func deriveLabel(k *Key, label byte) (out [48]byte) {
	m := hmac.New(sha512.New384, k[:])
	m.Write([]byte{0, 0, 0, 0, 'Z', 'T', label, 0, 0, 0, 0, 1, 0x80})
	m.Sum(out[:0])
	return out
}

// authenticatedHeader returns the part of the header that the MAC covers.
func authenticatedHeader(p Packet) (head [16]byte) {
	copy(head[:], p[offDest:offMAC])
	head[10] &^= maskHops
	return head
}

// seal computes a MAC over header and plain text. It encrypts the MAC and the packet ID to one block, which replaces both, and uses
// that block as the initial counter to encrypt the rest.
func (a *aesKeys) seal(p Packet, head *[16]byte) {
	var iv [16]byte
	copy(iv[:8], p[:8])
	binary.LittleEndian.PutUint64(iv[8:], a.mac(p, head, (*[8]byte)(iv[:8])))
	a.block.Encrypt(iv[:], iv[:])
	copy(p[:8], iv[:8])
	copy(p[offMAC:offVerb], iv[8:])
	a.crypt(p, iv)
}

// open reverses seal, except that the packet ID stays as it was on the wire.
func (a *aesKeys) open(p Packet, head *[16]byte) error {
	var iv [16]byte
	copy(iv[:8], p[:8])
	copy(iv[8:], p[offMAC:offVerb])
	a.crypt(p, iv)
	a.block.Decrypt(iv[:], iv[:])
	var mac [8]byte
	binary.LittleEndian.PutUint64(mac[:], a.mac(p, head, (*[8]byte)(iv[:8])))
	if subtle.ConstantTimeCompare(mac[:], iv[8:]) != 1 {
		return ErrMAC
	}
	return nil
}

// crypt applies the key stream whose initial counter is the block of packet ID and MAC.
func (a *aesKeys) crypt(p Packet, counter [16]byte) {
	counter[12] &= 0x7f // leaves room for 2^31 blocks before the 32-bit counter wraps
	cipher.NewCTR(a.block, counter[:]).XORKeyStream(p[offVerb:], p[offVerb:])
}

// mac returns the two halves of the GMAC tag combined by XOR. It assembles the covered bytes in place: the 16 bytes before the verb
// temporarily hold head.
func (a *aesKeys) mac(p Packet, head *[16]byte, id *[8]byte) uint64 {
	const from = offVerb - len(head)
	saved := [16]byte(p[from:offVerb])
	copy(p[from:], head[:])

	var nonce [12]byte
	copy(nonce[:], id[:])
	var buf [16]byte
	tag := a.gmac.Seal(buf[:0], nonce[:], nil, p[from:])
	copy(p[from:], saved[:])
	return binary.LittleEndian.Uint64(tag) ^ binary.LittleEndian.Uint64(tag[8:])
}
