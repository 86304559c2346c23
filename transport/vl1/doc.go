// Package vl1 is the wire protocol of ZeroTier's virtual layer 1, as a root server and its clients speak it. It is pure: it has no I/O, no
// clock and no goroutines. A root handles a datagram like this:
//
//	IsFragment → Fragment, Assembler      one piece of a packet larger than a datagram
//	ParsePacket                           header accessors; relaying needs no more than that
//	Packet.Extended → DearmorExtended     an encrypted HELLO
//	PeekHello                             the sender of a HELLO, before anything is verified
//	SecretIdentity.Agree → Key            one X25519 per pair of identities; worth keeping
//	Dearmor                               verify and decrypt in place
//	Decompress, Decode…                   the message
//
// and answers with NewPacket, Append…, [Packet.SetFragmented] if needed, Armor, Split.
//
// Any goroutine may call the functions. A [Hasher] and an [Assembler] belong to one goroutine at a time. Packets alias their buffers: Armor,
// Dearmor and the Append functions work in place.
//
// No function panics on bytes that came through ParsePacket, IsFragment or a Decode function. A HELLO, its answer, and packets in suites 0
// and 1 allocate nothing. Only the methods named SecretString return secrets.
//
// All integers on the wire are big-endian.
package vl1

import "errors"

// Errors of packets and messages. They are returned without context, because wrapping allocates, and a root can receive any number
// of bad packets. The caller counts them.
var (
	// ErrShort is returned when a packet ends too early.
	ErrShort = errors.New("vl1: cut short")
	// ErrMAC is returned when a packet was not made with the key, or was changed on the way.
	ErrMAC = errors.New("vl1: message authentication failed")
	// ErrSuite is returned for cipher suites that are unknown or refused (trusted paths).
	ErrSuite = errors.New("vl1: cipher suite not accepted")
	// ErrVerb is returned when a packet carries another message than the expected one.
	ErrVerb = errors.New("vl1: packet has another verb")
	// ErrProtocol is returned for a HELLO with a protocol version below [MinProtocol].
	ErrProtocol = errors.New("vl1: protocol version too old")
	// ErrSource is returned for a HELLO whose source address is not that of the identity inside.
	ErrSource = errors.New("vl1: source address differs from the identity's")
	// ErrCompressed is returned when a payload is not a valid LZ4 block, or has an invalid size.
	ErrCompressed = errors.New("vl1: bad compressed payload")
	// ErrEndpoint is returned for endpoints of an unknown type or with a wrong length.
	ErrEndpoint = errors.New("vl1: malformed endpoint")
	// ErrFragment is returned for fragments with impossible numbers.
	ErrFragment = errors.New("vl1: malformed fragment")
)
