package vl1

import (
	"encoding/binary"
	"math"
	"net/netip"
)

// MinProtocol is the oldest protocol version accepted in a HELLO.
const MinProtocol = 4

// MaxHelloMoons is the number of moon records kept from a HELLO. Clients have none or one.
const MaxHelloMoons = 16

const (
	offHelloIdentity = 41
	offHelloSentTo   = offHelloIdentity + IdentityLen // 112
	worldStampLen    = 17
)

// WorldStamp names the version of a world that a client has. With timestamp 0 the client wants the world but does not have it.
type WorldStamp struct {
	Type      WorldType
	ID        uint64
	Timestamp uint64 // milliseconds since 1970
}

// Hello is the first message of a peer, which also repeats it to keep paths alive. The fields after the identity
// may be missing; the moons are encrypted with the shared key even in suite 0.
//
//	 28   1  protocol version
//	 29   1  major, minor (1), revision (2)
//	 33   8  sender's clock
//	 41  71  identity
//	112   …  endpoint the packet was sent to
//	  +   8  ID of the planet the sender has
//	  +   8  its timestamp
//	  +   2  number of moons n                    encrypted from here
//	  +  17  n times: type (1), ID (8), timestamp (8)
type Hello struct {
	Protocol, Major, Minor uint8
	Revision               uint16
	Clock                  uint64 // milliseconds on the sender's clock, returned in the answer
	Identity               Identity
	SentTo                 netip.AddrPort // invalid if the sender does not know it, or if the HELLO was relayed

	HasPlanet       bool // whether the two planet fields are present
	PlanetID        uint64
	PlanetTimestamp uint64 // milliseconds since 1970

	MoonCount int // number of records in Moons
	Moons     [MaxHelloMoons]WorldStamp
}

// PeekHello reads sender and protocol version of a HELLO before it is verified. The packet must be in suite 0 without extended
// armor, or already decrypted.
func PeekHello(p Packet) (protocol uint8, id Identity, err error) {
	if p.Verb() != VerbHello || p.Compressed() {
		return 0, Identity{}, ErrVerb
	}
	if len(p) < offHelloSentTo {
		return 0, Identity{}, ErrShort
	}
	if err := id.decode(p[offHelloIdentity:]); err != nil {
		return 0, Identity{}, err
	}
	protocol = p[offPayload]
	if protocol < MinProtocol {
		return protocol, id, ErrProtocol
	}
	if id.Address != p.Source() {
		return protocol, id, ErrSource
	}
	return protocol, id, nil
}

// DecodeHello reads a HELLO that Dearmor accepted into h. The packet is not changed. Moons are omitted if k is nil and in suite 3,
// because the armor replaces the packet ID that their encryption needs.
func DecodeHello(p Packet, k *Key, h *Hello) error {
	protocol, id, err := PeekHello(p)
	if err != nil {
		return err
	}
	*h = Hello{
		Protocol: protocol,
		Major:    p[29],
		Minor:    p[30],
		Revision: binary.BigEndian.Uint16(p[31:]),
		Clock:    binary.BigEndian.Uint64(p[33:]),
		Identity: id,
	}
	b := p[offHelloSentTo:]
	if len(b) == 0 {
		return nil
	}
	to, n, err := DecodeEndpoint(b)
	if err != nil {
		return err
	}
	h.SentTo = to
	b = b[n:]
	if len(b) < 16 {
		return nil
	}
	h.HasPlanet = true
	h.PlanetID = binary.BigEndian.Uint64(b)
	h.PlanetTimestamp = binary.BigEndian.Uint64(b[8:])
	if k != nil && p.Suite() != SuiteAES {
		h.decodeMoons(p, k, b[16:])
	}
	return nil
}

// decodeMoons decrypts and reads the moon records at the end of a HELLO. Truncated records and those beyond MaxHelloMoons are
// ignored.
func (h *Hello) decodeMoons(p Packet, k *Key, sealed []byte) {
	var plain [2 + MaxHelloMoons*worldStampLen]byte
	b := plain[:copy(plain[:], sealed)]
	helloFieldCipher(p, k, b)
	if len(b) < 2 {
		return
	}
	n := min(int(binary.BigEndian.Uint16(b)), (len(b)-2)/worldStampLen, MaxHelloMoons)
	for i := range n {
		m := b[2+i*worldStampLen:]
		h.Moons[i] = WorldStamp{
			Type:      WorldType(m[0]),
			ID:        binary.BigEndian.Uint64(m[1:]),
			Timestamp: binary.BigEndian.Uint64(m[9:]),
		}
	}
	h.MoonCount = n
}

// AppendHello appends h to an empty packet and encrypts the moon records. Without HasPlanet, the HELLO ends after the endpoint, like
// those of old clients. Armor it with suite 0.
func AppendHello(p Packet, h *Hello, k *Key) Packet {
	p = append(p, h.Protocol, h.Major, h.Minor)
	p = binary.BigEndian.AppendUint16(p, h.Revision)
	p = binary.BigEndian.AppendUint64(p, h.Clock)
	p = h.Identity.AppendBinary(p)
	p = AppendEndpoint(p, h.SentTo)
	if !h.HasPlanet {
		return p
	}
	p = binary.BigEndian.AppendUint64(p, h.PlanetID)
	p = binary.BigEndian.AppendUint64(p, h.PlanetTimestamp)
	sealed := len(p)
	p = binary.BigEndian.AppendUint16(p, uint16(h.MoonCount))
	for _, m := range h.Moons[:h.MoonCount] {
		p = append(p, byte(m.Type))
		p = binary.BigEndian.AppendUint64(p, m.ID)
		p = binary.BigEndian.AppendUint64(p, m.Timestamp)
	}
	helloFieldCipher(p, k, p[sealed:])
	return p
}

// helloFieldCipher encrypts or decrypts b, the end of HELLO p. The key stream is Salsa20/12 with the shared key, and the packet ID
// without its low three bits as nonce.
func helloFieldCipher(p Packet, k *Key, b []byte) {
	id := binary.LittleEndian.Uint64(p) &^ (7 << 56)
	var s salsa12
	s.init((*[32]byte)(k[:]), id)
	s.xor(b, 0)
}

// OKHello answers HELLO.
//
//	37  8  clock of the HELLO
//	45  1  protocol version, major (1), minor (1), revision (2)
//	50  …  endpoint the HELLO came from
//	 +  2  length of the worlds
//	 +  …  worlds, one after the other
//	 +  …  [RootReport], from rootd to a probe only
type OKHello struct {
	Clock                  uint64 // that of the HELLO, unchanged
	Protocol, Major, Minor uint8
	Revision               uint16
	SeenAt                 netip.AddrPort // source of the HELLO as the answering socket saw it
	Worlds                 []byte         // serialized worlds; aliases the packet after decoding
	Report                 *RootReport    // nil: none
}

// RootReport describes the member of a root that answers a probe.
//
//	 0  1  1: format
//	 1  8  clock of the member
//	 9  8  ID of its planet, 0 if it has none
//	17  8  timestamp of the planet
//	25  1  length of the member's name
//	26  …  name
type RootReport struct {
	Clock           uint64 // milliseconds since 1970
	PlanetID        uint64
	PlanetTimestamp uint64
	Member          string // name, at most 255 bytes
}

const (
	rootReportFormat = 1
	offReportName    = 26
)

func (r *RootReport) append(p Packet) Packet {
	p = binary.BigEndian.AppendUint64(append(p, rootReportFormat), r.Clock)
	p = binary.BigEndian.AppendUint64(p, r.PlanetID)
	p = binary.BigEndian.AppendUint64(p, r.PlanetTimestamp)
	name := r.Member[:min(len(r.Member), math.MaxUint8)]
	return append(append(p, byte(len(name))), name...)
}

// decodeRootReport returns nil if b does not start with a report.
func decodeRootReport(b []byte) *RootReport {
	if len(b) < offReportName || b[0] != rootReportFormat || len(b) < offReportName+int(b[offReportName-1]) {
		return nil
	}
	return &RootReport{
		Clock: binary.BigEndian.Uint64(b[1:]), PlanetID: binary.BigEndian.Uint64(b[9:]), PlanetTimestamp: binary.BigEndian.Uint64(b[17:]),
		Member: string(b[offReportName:][:b[offReportName-1]]),
	}
}

// AppendOKHello appends the answer to the HELLO with the given packet ID.
func AppendOKHello(p Packet, helloID uint64, m *OKHello) Packet {
	p = AppendOK(p, VerbHello, helloID)
	p = binary.BigEndian.AppendUint64(p, m.Clock)
	p = append(p, m.Protocol, m.Major, m.Minor)
	p = binary.BigEndian.AppendUint16(p, m.Revision)
	p = AppendEndpoint(p, m.SeenAt)
	p = binary.BigEndian.AppendUint16(p, uint16(len(m.Worlds)))
	p = append(p, m.Worlds...)
	if m.Report != nil {
		p = m.Report.append(p)
	}
	return p
}

// DecodeOKHello reads the body of an OK to a HELLO into m. The endpoint and the worlds may be missing.
func DecodeOKHello(body []byte, m *OKHello) error {
	if len(body) < 13 {
		return ErrShort
	}
	*m = OKHello{
		Clock:    binary.BigEndian.Uint64(body),
		Protocol: body[8],
		Major:    body[9],
		Minor:    body[10],
		Revision: binary.BigEndian.Uint16(body[11:]),
	}
	if body = body[13:]; len(body) == 0 {
		return nil
	}
	at, n, err := DecodeEndpoint(body)
	if err != nil {
		return err
	}
	m.SeenAt = at
	if body = body[n:]; len(body) < 2 {
		return nil
	}
	n = int(binary.BigEndian.Uint16(body))
	if len(body) < 2+n {
		return ErrShort
	}
	m.Worlds, m.Report = body[2:2+n], decodeRootReport(body[2+n:])
	return nil
}
