package tcprelay

import (
	"encoding/binary"
	"errors"
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// Everything is in records that look like TLS application data. Integers are big-endian.
//
//	17 03 03 | length 2 | message
//
// A client's first message is the greeting: its version, in 4 bytes. All other messages, in both directions, are packets with the endpoint
// of the root:
//
//	04 | IPv4 4 | port 2 | packet, at least 16 bytes
const (
	recordHead  = 5
	greetingLen = 4
	addressLen  = 7
	minPacket   = 16
	maxPacket   = vl1.MaxPacket
	maxRecord   = recordHead + addressLen + maxPacket
)

// errRecord is returned for data that no ZeroTier client sends.
var errRecord = errors.New("not a record of a ZeroTier client")

// record is a message of a client. Without a packet it is the greeting.
type record struct {
	to     netip.AddrPort
	packet []byte // aliases the parsed buffer
}

// parse reads the record at the start of b, and returns its length, or 0 if the record is incomplete.
func parse(b []byte) (r record, n int, err error) {
	for i, want := range [...]byte{0x17, 3, 3} {
		if i < len(b) && b[i] != want {
			return r, 0, errRecord
		}
	}
	if len(b) < recordHead {
		return r, 0, nil
	}
	size := int(binary.BigEndian.Uint16(b[3:]))
	if size != greetingLen && (size < addressLen+minPacket || size > addressLen+maxPacket) {
		return r, 0, errRecord
	}
	n = recordHead + size
	if size != greetingLen && len(b) > recordHead && b[recordHead] != 4 {
		return r, 0, errRecord
	}
	if len(b) < n {
		return r, 0, nil
	}
	if size != greetingLen {
		m := b[recordHead:n]
		r.to = netip.AddrPortFrom(netip.AddrFrom4([4]byte(m[1:5])), binary.BigEndian.Uint16(m[5:]))
		r.packet = m[addressLen:]
	}
	return r, n, nil
}

// appendPacket appends the record for a packet from an endpoint.
func appendPacket(b []byte, from netip.AddrPort, packet []byte) []byte {
	b = binary.BigEndian.AppendUint16(append(b, 0x17, 3, 3), uint16(addressLen+len(packet)))
	ip := from.Addr().As4()
	b = binary.BigEndian.AppendUint16(append(append(b, 4), ip[:]...), from.Port())
	return append(b, packet...)
}
