package vl1

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"net/netip"
)

// Limits of a world. Clients have the same limits.
const (
	MaxRoots     = 4
	MaxEndpoints = 32 // of one root
)

// World IDs in public use. A private planet must not have one of them.
const (
	WorldIDEarth uint64 = 149604618
	WorldIDMars  uint64 = 227883110
)

// ErrWorld is wrapped by every error about a malformed or refused world.
var ErrWorld = errors.New("bad world definition")

// WorldType distinguishes planets and moons.
type WorldType uint8

// The types of worlds.
const (
	WorldNull   WorldType = 0
	WorldPlanet WorldType = 1
	WorldMoon   WorldType = 127
)

// String returns "planet", "moon", or the number.
func (t WorldType) String() string {
	switch t {
	case WorldPlanet:
		return "planet"
	case WorldMoon:
		return "moon"
	}
	return fmt.Sprintf("world type %d", uint8(t))
}

// Root is one root of a world with its endpoints.
type Root struct {
	Identity  Identity
	Endpoints []netip.AddrPort // at most MaxEndpoints; order matters, see [Interleave]

	// EmptyEntries has bit i set if entry i of the serialized list is empty. ZeroTier's tools write such an entry for an address that they
	// cannot parse. It is not in Endpoints, but the signature covers it.
	EmptyEntries uint32
}

// World is a planet or moon: the signed list of roots that clients use. This is the format of a planet or moon file, and of the
// worlds in an OK to a HELLO:
//
//	  0   1  type
//	  1   8  ID
//	  9   8  timestamp
//	 17  64  key that must sign the next update
//	 81  96  signature
//	177   1  number of roots, at most 4
//	178   …  each: identity (71), number of endpoints (1), endpoints (7 or 19; 1 if empty)
//	  +   2  moons only: length of the dictionary
//	  +   …  dictionary
type World struct {
	Type       WorldType
	ID         uint64
	Timestamp  uint64    // milliseconds since 1970; the version
	UpdateKey  PublicKey // must sign the next update
	Signature  Signature
	Roots      []Root
	Dictionary []byte // moons only, usually empty
}

const (
	offWorldSignature = 81
	offWorldRoots     = offWorldSignature + SignatureLen
)

// DecodeWorld reads the world at the start of b and returns the number of bytes read. The result
// does not alias b. The signature is not verified.
func DecodeWorld(b []byte) (*World, int, error) {
	w, n, err := decodeWorld(b)
	if err != nil {
		return nil, 0, fmt.Errorf("world definition of %d bytes: %w: %w", len(b), err, ErrWorld)
	}
	return w, n, nil
}

func decodeWorld(b []byte) (*World, int, error) {
	if len(b) <= offWorldRoots {
		return nil, 0, ErrShort
	}
	w := &World{
		Type:      WorldType(b[0]),
		ID:        binary.BigEndian.Uint64(b[1:]),
		Timestamp: binary.BigEndian.Uint64(b[9:]),
		UpdateKey: PublicKey(b[17:offWorldSignature]),
		Signature: Signature(b[offWorldSignature:offWorldRoots]),
	}
	if w.Type != WorldPlanet && w.Type != WorldMoon {
		return nil, 0, fmt.Errorf("neither planet nor moon (type %d)", b[0])
	}
	roots := int(b[offWorldRoots])
	if roots > MaxRoots {
		return nil, 0, fmt.Errorf("%d roots, at most %d are possible", roots, MaxRoots)
	}
	at := offWorldRoots + 1
	for range roots {
		r, n, err := decodeRoot(b[at:])
		if err != nil {
			return nil, 0, err
		}
		w.Roots = append(w.Roots, r)
		at += n
	}
	if w.Type == WorldMoon {
		if len(b) < at+2 {
			return nil, 0, ErrShort
		}
		n := int(binary.BigEndian.Uint16(b[at:]))
		at += 2
		if len(b) < at+n {
			return nil, 0, ErrShort
		}
		w.Dictionary = append(w.Dictionary, b[at:at+n]...)
		at += n
	}
	return w, at, nil
}

func decodeRoot(b []byte) (Root, int, error) {
	id, at, err := DecodeIdentity(b)
	if err != nil {
		return Root{}, 0, err
	}
	if len(b) == at {
		return Root{}, 0, ErrShort
	}
	n := int(b[at])
	at++
	if n > MaxEndpoints {
		return Root{}, 0, fmt.Errorf("root %s has %d endpoints, at most %d are possible", id.Address, n, MaxEndpoints)
	}
	r := Root{Identity: id}
	for i := range n {
		if at < len(b) && b[at] == endpointNone {
			r.EmptyEntries |= 1 << i
			at++
			continue
		}
		ap, size, err := DecodeEndpoint(b[at:])
		if err == nil && !ap.IsValid() {
			err = ErrEndpoint
		}
		if err != nil {
			return Root{}, 0, fmt.Errorf("root %s: %w", id.Address, err)
		}
		r.Endpoints = append(r.Endpoints, ap)
		at += size
	}
	return r, at, nil
}

// Check returns an error if the world is invalid: wrong type, too many roots or endpoints, reserved addresses, invalid endpoints, a
// duplicate root. The error wraps ErrWorld.
func (w *World) Check() error {
	if w.Type != WorldPlanet && w.Type != WorldMoon {
		return fmt.Errorf("neither planet nor moon (type %d): %w", uint8(w.Type), ErrWorld)
	}
	if len(w.Roots) > MaxRoots {
		return fmt.Errorf("%d roots, at most %d are possible: %w", len(w.Roots), MaxRoots, ErrWorld)
	}
	if len(w.Dictionary) > 0 && (w.Type != WorldMoon || len(w.Dictionary) > 0xffff) {
		return fmt.Errorf("dictionary of %d bytes in a %s: %w", len(w.Dictionary), w.Type, ErrWorld)
	}
	seen := make(map[Address]bool, len(w.Roots))
	for _, r := range w.Roots {
		a := r.Identity.Address
		if a.Reserved() || seen[a] {
			return fmt.Errorf("root %s is reserved or listed twice: %w", a, ErrWorld)
		}
		seen[a] = true
		if len(r.Endpoints) > MaxEndpoints {
			return fmt.Errorf("root %s has %d endpoints, at most %d are possible: %w", a, len(r.Endpoints), MaxEndpoints, ErrWorld)
		}
		for _, ap := range r.Endpoints {
			if !ap.IsValid() {
				return fmt.Errorf("root %s has an invalid endpoint: %w", a, ErrWorld)
			}
		}
	}
	return nil
}

// AppendBinary appends the serialized world, which must be valid: see [World.Check].
func (w *World) AppendBinary(b []byte) []byte { return w.append(b, true) }

func (w *World) append(b []byte, withSignature bool) []byte {
	b = append(b, byte(w.Type))
	b = binary.BigEndian.AppendUint64(b, w.ID)
	b = binary.BigEndian.AppendUint64(b, w.Timestamp)
	b = append(b, w.UpdateKey[:]...)
	if withSignature {
		b = append(b, w.Signature[:]...)
	}
	b = append(b, byte(len(w.Roots)))
	for _, r := range w.Roots {
		b = r.Identity.AppendBinary(b)
		b = r.appendEndpoints(b)
	}
	if w.Type == WorldMoon {
		b = binary.BigEndian.AppendUint16(b, uint16(len(w.Dictionary)))
		b = append(b, w.Dictionary...)
	}
	return b
}

// appendEndpoints appends the number of entries and the entries. Endpoints may have been added since the root was decoded: then empty
// entries that no longer fit are left out.
func (r *Root) appendEndpoints(b []byte) []byte {
	empty, rest := r.EmptyEntries, r.Endpoints
	if len(rest)+bits.OnesCount32(empty) > MaxEndpoints {
		empty = 0
	}
	entries := len(rest) + bits.OnesCount32(empty)
	b = append(b, byte(entries))
	for i := range entries {
		if empty>>i&1 == 1 || len(rest) == 0 {
			b = append(b, endpointNone)
			continue
		}
		b, rest = AppendEndpoint(b, rest[0]), rest[1:]
	}
	return b
}

// SignedContent returns the bytes that are signed: the world without its signature, between eight bytes 0x7f and eight bytes 0xf7.
func (w *World) SignedContent() []byte {
	b := []byte{0x7f, 0x7f, 0x7f, 0x7f, 0x7f, 0x7f, 0x7f, 0x7f}
	b = w.append(b, false)
	return append(b, 0xf7, 0xf7, 0xf7, 0xf7, 0xf7, 0xf7, 0xf7, 0xf7)
}

// Sign signs the world. Sign the first version with the key that it names as UpdateKey, and an update with the UpdateKey of the
// previous version.
func (w *World) Sign(k *SigningKey) { w.Signature = k.Sign(w.SignedContent()) }

func (w *World) Verify(by *PublicKey) bool { return by.Verify(w.SignedContent(), &w.Signature) }

// ReplacedBy returns why clients with w would refuse next, or nil. They accept a newer world of the same type and ID, signed with
// the update key of w. The error wraps ErrWorld.
func (w *World) ReplacedBy(next *World) error {
	switch {
	case next.Type != w.Type:
		return fmt.Errorf("update is a %s, not a %s: %w", next.Type, w.Type, ErrWorld)
	case next.ID != w.ID:
		return fmt.Errorf("update has world ID %d, not %d: %w", next.ID, w.ID, ErrWorld)
	case next.Timestamp <= w.Timestamp:
		return fmt.Errorf("update has timestamp %d, not later than %d: %w", next.Timestamp, w.Timestamp, ErrWorld)
	case !next.Verify(&w.UpdateKey):
		return fmt.Errorf("update is not signed with the update key of the world that it replaces: %w", ErrWorld)
	}
	return nil
}

// Interleave alternates the endpoints of both IP families, IPv4 first, and keeps the order within each family. Clients start at a
// random position of the list and take the first endpoint of the family they need. Without this, an endpoint after many entries of
// the other family would get the clients of all of them.
func Interleave(endpoints []netip.AddrPort) []netip.AddrPort {
	var v4, v6 []netip.AddrPort
	for _, ap := range endpoints {
		if ap.Addr().Is4() {
			v4 = append(v4, ap)
		} else {
			v6 = append(v6, ap)
		}
	}
	out := make([]netip.AddrPort, 0, len(endpoints))
	for n4, n6 := 0, 0; n4+n6 < len(endpoints); {
		if n6 == len(v6) || n4 < len(v4) && n4*len(v6) <= n6*len(v4) {
			out = append(out, v4[n4])
			n4++
		} else {
			out = append(out, v6[n6])
			n6++
		}
	}
	return out
}
