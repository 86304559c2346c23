package vl1

import (
	"encoding/binary"
	"fmt"

	"github.com/pierrec/lz4/v4"
)

// Sizes of packets and datagrams, in bytes of UDP payload.
const (
	HeaderLen   = 28    // header of a packet, verb included
	MinDatagram = 17    // smaller datagrams are junk that clients send to open NATs, or old beacons
	MTU         = 1432  // largest datagram a root sends; larger packets are split
	MaxPacket   = 10024 // largest packet, assembled and decompressed: MaxPieces * MTU
	MaxPieces   = 7     // largest number of datagrams a packet may come in
)

// Header of a packet. Hops are the only bits that change on the way.
//
//	 0  8  packet ID
//	 8  5  destination
//	13  5  source; its first byte is never 0xff
//	18  1  flags 0xc0, suite 0x38, hops 0x07
//	19  8  message authentication code
//	27  1  compressed 0x80, verb 0x1f
//	28  …  payload
const (
	offDest    = 8
	offSource  = 13
	offFlags   = 18
	offMAC     = 19
	offVerb    = 27
	offPayload = 28

	flagExtended   = 0x80 // with suite 0: extended armor; senders also set it with suite 1
	flagFragmented = 0x40
	maskSuite      = 0x38
	shiftSuite     = 3
	maskHops       = 0x07
	flagCompressed = 0x80
	maskVerb       = 0x1f
)

// Packet is a packet in the buffer it came in or is built in, at least HeaderLen bytes long.
// Accessors copy nothing and panic on shorter slices.
type Packet []byte

// ParsePacket takes a datagram that is not a fragment as a packet. It fails if it is too short.
func ParsePacket(b []byte) (Packet, error) {
	if len(b) < HeaderLen {
		return nil, ErrShort
	}
	return b, nil
}

// NewPacket writes a header into buf[:0] and returns a packet of HeaderLen bytes, to which the Append functions add the payload. It
// does not allocate if buf is large enough. The id must be random: reusing one with suite 1 reveals both packets.
func NewPacket(buf []byte, id uint64, dst, src Address, v Verb) Packet {
	b := binary.BigEndian.AppendUint64(buf[:0], id)
	b = dst.Append(b)
	b = src.Append(b)
	return append(b, 0, 0, 0, 0, 0, 0, 0, 0, 0, byte(v)&maskVerb)
}

// ID returns the packet ID. Armor with suite 3 changes it; answers quote it as it was on the wire.
func (p Packet) ID() uint64 { return binary.BigEndian.Uint64(p) }

func (p Packet) Dest() Address { return AddressFrom(p[offDest:]) }

// Source returns the address of the sender. Only the armor proves it.
func (p Packet) Source() Address { return AddressFrom(p[offSource:]) }

// Hops returns how often the packet was relayed. It is not authenticated.
func (p Packet) Hops() uint8 { return p[offFlags] & maskHops }

// SetHops sets the hop count, modulo 8. The armor does not cover it.
func (p Packet) SetHops(n uint8) { p[offFlags] = p[offFlags]&^maskHops | n&maskHops }

func (p Packet) Suite() Suite { return Suite(p[offFlags] & maskSuite >> shiftSuite) }

// Extended reports whether the packet carries extended armor, see [DearmorExtended].
func (p Packet) Extended() bool { return p[offFlags]&(flagExtended|maskSuite) == flagExtended }

func (p Packet) Fragmented() bool { return p[offFlags]&flagFragmented != 0 }

// SetFragmented sets whether fragments follow. The armor covers it, so call it before Armor.
func (p Packet) SetFragmented(on bool) {
	p[offFlags] &^= flagFragmented
	if on {
		p[offFlags] |= flagFragmented
	}
}

// Verb returns the verb, which suites 1 and 3 encrypt.
func (p Packet) Verb() Verb { return Verb(p[offVerb] & maskVerb) }

// Compressed reports whether the payload is compressed, see [Decompress].
func (p Packet) Compressed() bool { return p[offVerb]&flagCompressed != 0 }

func (p Packet) Payload() []byte { return p[offPayload:] }

// Verb is the type of the message in a packet: the low five bits of byte 27.
type Verb byte

// The verbs. The types of the messages describe their payloads.
const (
	VerbNop                  Verb = 0x00 // no payload; keeps a path alive
	VerbHello                Verb = 0x01 // see Hello
	VerbError                Verb = 0x02 // see ErrorMessage
	VerbOK                   Verb = 0x03 // see DecodeOK
	VerbWhois                Verb = 0x04 // addresses of 5 bytes
	VerbRendezvous           Verb = 0x05 // see Rendezvous
	VerbFrame                Verb = 0x06 // see Frame
	VerbExtFrame             Verb = 0x07 // between clients
	VerbEcho                 Verb = 0x08 // any bytes; the answer returns them
	VerbMulticastLike        Verb = 0x09 // groups of 18 bytes, see Group
	VerbNetworkCredentials   Verb = 0x0a // between clients
	VerbNetworkConfigRequest Verb = 0x0b // see NetworkConfigRequest
	VerbNetworkConfig        Verb = 0x0c // from controllers
	VerbMulticastGather      Verb = 0x0d // see Gather
	VerbMulticastFrame       Verb = 0x0e // between clients
	VerbPushDirectPaths      Verb = 0x10 // see DirectPath
	VerbAck                  Verb = 0x12 // between clients
	VerbQoSMeasurement       Verb = 0x13 // between clients
	VerbUserMessage          Verb = 0x14 // between clients
	VerbRemoteTrace          Verb = 0x15 // between clients
	VerbPathNegotiation      Verb = 0x16 // between clients
)

// NumVerbs is the number of values a verb can have, for counters per verb.
const NumVerbs = 0x20

var verbNames = [NumVerbs]string{
	VerbNop:                  "NOP",
	VerbHello:                "HELLO",
	VerbError:                "ERROR",
	VerbOK:                   "OK",
	VerbWhois:                "WHOIS",
	VerbRendezvous:           "RENDEZVOUS",
	VerbFrame:                "FRAME",
	VerbExtFrame:             "EXT_FRAME",
	VerbEcho:                 "ECHO",
	VerbMulticastLike:        "MULTICAST_LIKE",
	VerbNetworkCredentials:   "NETWORK_CREDENTIALS",
	VerbNetworkConfigRequest: "NETWORK_CONFIG_REQUEST",
	VerbNetworkConfig:        "NETWORK_CONFIG",
	VerbMulticastGather:      "MULTICAST_GATHER",
	VerbMulticastFrame:       "MULTICAST_FRAME",
	VerbPushDirectPaths:      "PUSH_DIRECT_PATHS",
	VerbAck:                  "ACK",
	VerbQoSMeasurement:       "QOS_MEASUREMENT",
	VerbUserMessage:          "USER_MESSAGE",
	VerbRemoteTrace:          "REMOTE_TRACE",
	VerbPathNegotiation:      "PATH_NEGOTIATION_REQUEST",
}

// String returns the verb's name in capitals, or its number if it has none.
func (v Verb) String() string {
	if v < NumVerbs && verbNames[v] != "" {
		return verbNames[v]
	}
	return fmt.Sprintf("VERB_0x%02x", byte(v))
}

// Suite is how a packet is authenticated and encrypted: bits 3 to 5 of byte 18.
type Suite byte

// The cipher suites.
const (
	SuitePoly1305 Suite = 0 // Poly1305 only, for HELLO
	SuiteSalsa    Suite = 1 // Salsa20/12 and Poly1305
	SuiteNone     Suite = 2 // trusted path, without cryptography: always refused
	SuiteAES      Suite = 3 // AES-GMAC-SIV, for peers with protocol >= 12
)

// compressFrom is the size from which compression is worth it.
const compressFrom = 92

// Compress compresses the payload in place if that makes the packet smaller, and returns the packet. Call it before Armor, with a
// scratch buffer as long as the packet.
func Compress(p Packet, scratch []byte) Packet {
	if len(p) <= compressFrom || p.Compressed() {
		return p
	}
	n, err := lz4.CompressBlock(p.Payload(), scratch, nil)
	if err != nil || n == 0 || n >= len(p.Payload()) {
		return p
	}
	p = append(p[:offPayload], scratch[:n]...)
	p[offVerb] |= flagCompressed
	return p
}

// Decompress returns the packet with its payload decompressed into dst, or the packet itself if it was not compressed. Call it after
// Dearmor. A dst of MaxPacket bytes is enough for every valid packet. It returns ErrCompressed for others and for empty results.
func Decompress(p Packet, dst []byte) (Packet, error) {
	if !p.Compressed() {
		return p, nil
	}
	dst = dst[:min(len(dst), MaxPacket)]
	if len(dst) < HeaderLen {
		return nil, ErrCompressed
	}
	n, err := lz4.UncompressBlock(p.Payload(), dst[offPayload:])
	if err != nil || n <= 0 {
		return nil, ErrCompressed
	}
	copy(dst, p[:offPayload])
	dst[offVerb] &^= flagCompressed
	return dst[:offPayload+n], nil
}
