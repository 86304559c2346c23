package geo

import (
	"encoding/binary"
	"net/netip"
)

// RTT is the round trip that one member measured to the peers of an area.
type RTT struct {
	Member uint16 // the member that measured
	N      uint16 // number of samples, at most 65535
	Micros uint32 // smoothed round trip
	Dev    uint32 // mean deviation in µs
	At     uint32 // time of the measurement, in seconds since the epoch of the log's records
}

// Area identifies a network of peers: an IPv4 /24 or IPv6 /48, or the wider /16 or /32 around it. The zero value means none. It has
// the first 48 bits of the prefix, left-aligned, and the kind in the low byte.
type Area uint64

// The kinds of areas, in the low byte of an [Area].
const (
	areaNear4 = 1
	areaWide4 = 2
	areaNear6 = 3
	areaWide6 = 4
)

// Areas returns the two areas of an address. The areas of a private address do not indicate a location, but the measurements are
// still valid for the member that made them.
func Areas(a netip.Addr) (near, wide Area) {
	switch {
	case a.Is4() || a.Is4In6():
		ip := a.As4()
		v := uint64(binary.BigEndian.Uint32(ip[:])) << 32
		return Area(v&(0xffffff<<40) | areaNear4), Area(v&(0xffff<<48) | areaWide4)
	case a.Is6():
		ip := a.As16()
		v := binary.BigEndian.Uint64(ip[:8])
		return Area(v&(0xffffffffffff<<16) | areaNear6), Area(v&(0xffffffff<<32) | areaWide6)
	}
	return 0, 0
}

// IsWide reports whether a is a /16 or a /32.
func (a Area) IsWide() bool { return uint8(a) == areaWide4 || uint8(a) == areaWide6 }

// Valid reports whether [Areas] could have returned a.
func (a Area) Valid() bool {
	p := a.Prefix()
	if !p.IsValid() {
		return false
	}
	near, wide := Areas(p.Addr())
	return a == near || a == wide
}

// Wide reports whether a is one of the wider areas.
func (a Area) Wide() bool { return byte(a) == areaWide4 || byte(a) == areaWide6 }

// Prefix returns the prefix of the area, or the zero Prefix for none.
func (a Area) Prefix() netip.Prefix {
	var ip [16]byte
	switch byte(a) {
	case areaNear4, areaWide4:
		binary.BigEndian.PutUint32(ip[:4], uint32(a>>32))
		return netip.PrefixFrom(netip.AddrFrom4([4]byte(ip[:4])), map[byte]int{areaNear4: 24, areaWide4: 16}[byte(a)])
	case areaNear6, areaWide6:
		binary.BigEndian.PutUint64(ip[:8], uint64(a)&^0xff)
		return netip.PrefixFrom(netip.AddrFrom16(ip), map[byte]int{areaNear6: 48, areaWide6: 32}[byte(a)])
	}
	return netip.Prefix{}
}

func (a Area) String() string { return a.Prefix().String() }
