package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/vl1"
)

// One log entry. All numbers are big-endian.
//
//	offset size
//	0      1    version of the format: 1, or 2 in the log from feature level 7 on
//	1      1    kind
//	2      8    leader time, ms since 1970, stamped by the leader when it appends the entry
//	10     n    payload, by kind: see the method payload of each command
//	10+n   4    CRC-32C of all bytes before it
//
// Each command has exactly one encoding, and all others are refused. So an entry can be compared, hashed and stored as bytes.
const (
	EntryVersion = 1 // the version of the entry format that [Encode] writes
	guardedEntry = 2 // see guardedLevel

	entryHeader  = 10
	entryTrailer = 4

	MaxChanges   = 1000      // the largest number of changes in one entry
	MaxAddresses = 10_000    // the largest number of addresses in one keep-alive or expiry entry
	MaxEntry     = 128 << 10 // the largest size of an entry in bytes
)

var (
	// ErrDamaged is wrapped when the checksum of an entry or snapshot does not match.
	ErrDamaged = errors.New("damaged")
	// ErrTooNew is wrapped when an entry or snapshot has a version or kind that this binary does not know.
	ErrTooNew = errors.New("written by a newer version of rootd")
	// ErrMalformed is wrapped when the checksum matches but the content is invalid.
	ErrMalformed = errors.New("malformed")
)

// Entry is a decoded log entry.
type Entry struct {
	Time    int64 // ms since 1970; 0: not stamped yet
	Command Command
}

// Encode returns the entry of a command without a time. The leader adds it with [Stamp]. Encode returns an error for commands that
// [Decode] would refuse.
func Encode(c Command) ([]byte, error) {
	buffer := encodeBuffers.Get().(*[MaxEntry]byte)
	defer encodeBuffers.Put(buffer)
	w := wire{b: append(buffer[:0], EntryVersion, byte(c.Kind()), 0, 0, 0, 0, 0, 0, 0, 0), put: true, kind: c.Kind()}
	if c.payload(&w); w.err != nil {
		return nil, fmt.Errorf("encode %s entry: %w", c.Kind(), w.err)
	}
	if n := len(w.b) + entryTrailer; n > MaxEntry {
		return nil, fmt.Errorf("encode %s entry: %w: %d bytes, at most %d", c.Kind(), ErrMalformed, n, MaxEntry)
	}
	return slices.Clone(binary.BigEndian.AppendUint32(w.b, crc(w.b))), nil
}

// encodeBuffers spare the copies of a growing slice, which add up to four times the size of a large entry.
var encodeBuffers = sync.Pool{New: func() any { return new([MaxEntry]byte) }}

// Stamp writes the leader's time in ms since 1970 into an entry.
func Stamp(entry []byte, ms int64) {
	body := entry[:len(entry)-entryTrailer]
	binary.BigEndian.PutUint64(body[2:], uint64(ms))
	binary.BigEndian.PutUint32(entry[len(body):], crc(body))
}

// Stamp is [Stamp] for an entry that the leader appends to the log of this state. It also writes the version that the feature level needs.
func (s *State) Stamp(entry []byte, ms int64) {
	if s.Feature() >= guardedLevel {
		entry[0] = guardedEntry
	}
	Stamp(entry, ms)
}

// Decode reads an entry. The error wraps [ErrDamaged], [ErrTooNew] or [ErrMalformed]. Nothing in the result aliases b.
func Decode(b []byte) (Entry, error) {
	var d decoder
	return d.decode(b)
}

// Checker checks entries like [Decode] but returns only the error. It reuses memory, because decoding every entry into new memory
// would be most of the leader's work for that entry. The zero value is ready, and any goroutine may use it.
type Checker struct{ decoders sync.Pool }

// Check returns the error that Decode would return.
func (c *Checker) Check(b []byte) error {
	d, ok := c.decoders.Get().(*decoder)
	if !ok {
		d = new(decoder)
	}
	_, err := d.decode(b)
	c.decoders.Put(d)
	return err
}

// decoder decodes entries and reuses its memory. A result is valid until the next call.
type decoder struct {
	w        wire
	changes  Changes
	handoffs Handoffs
}

func (d *decoder) decode(b []byte) (Entry, error) {
	kind, ms, payload, err := splitEntry(b)
	if err != nil {
		return Entry{}, err
	}
	c, err := d.command(kind, payload)
	if err != nil {
		return Entry{}, err
	}
	return Entry{Time: ms, Command: c}, nil
}

// command decodes the payload of a known kind.
func (d *decoder) command(kind Kind, payload []byte) (Command, error) {
	d.w = wire{b: payload, kind: kind}
	var c Command
	switch kind {
	case KindChanges:
		d.changes = d.changes[:0]
		d.changes.wire(&d.w)
		c = d.changes
	case KindHandoffs:
		d.handoffs = d.handoffs[:0]
		d.handoffs.wire(&d.w)
		c = d.handoffs
	case KindDevices:
		var v Devices
		v.wire(&d.w)
		c = v
	case KindAsked:
		var v Asked
		v.wire(&d.w)
		c = v
	default:
		c = kinds[kind].make()
		c.payload(&d.w)
	}
	if err := d.w.end(); err != nil {
		return nil, fmt.Errorf("%s entry: %w", kind, err)
	}
	return c, nil
}

// known reports whether this binary can read entries of the kind.
func (k Kind) known() bool { return k != 0 && int(k) < len(kinds) }

// command is a command inside another: its kind (1), the size of its payload (4), and the payload.
func (w *wire) command(c *Command) {
	if w.put {
		inner := wire{b: append(w.b, byte((*c).Kind()), 0, 0, 0, 0), put: true, kind: (*c).Kind()}
		start := len(inner.b)
		if (*c).payload(&inner); inner.err != nil {
			w.refuse(fmt.Errorf("%s entry: %w", inner.kind, inner.err))
		}
		w.b = inner.b
		binary.BigEndian.PutUint32(w.b[start-4:], uint32(len(w.b)-start))
		return
	}
	var kind Kind
	var size uint32
	num(w, 1, &kind)
	num(w, 4, &size)
	payload := w.take(int(min(size, MaxRequest+1)))
	switch {
	case w.err != nil:
	case !kind.known():
		w.refuse(fmt.Errorf("command of kind %d: %w", kind, ErrTooNew))
	case kind == KindRequest, kind == KindRequestPart, kind == KindBatch && w.kind == KindBatch:
		w.fail("a " + kind.String() + " entry inside another")
	default:
		var err error
		if *c, err = new(decoder).command(kind, payload); err != nil {
			w.refuse(err)
		}
	}
}

// IsIntact reports whether an encoded entry has the right checksum.
func IsIntact(entry []byte) bool {
	_, _, _, err := splitEntry(entry)
	return !errors.Is(err, ErrDamaged)
}

// splitEntry checks everything except the payload.
func splitEntry(b []byte) (k Kind, ms int64, payload []byte, err error) {
	if len(b) < entryHeader+entryTrailer {
		return 0, 0, nil, fmt.Errorf("log entry of %d bytes: %w: too short", len(b), ErrDamaged)
	}
	body := b[:len(b)-entryTrailer]
	if got, want := crc(body), binary.BigEndian.Uint32(b[len(body):]); got != want {
		return 0, 0, nil, fmt.Errorf("log entry of %d bytes: %w: checksum %08x, expected %08x", len(b), ErrDamaged, got, want)
	}
	if v := body[0]; v != EntryVersion && v != guardedEntry {
		return 0, 0, nil, fmt.Errorf("log entry of version %d: %w", v, ErrTooNew)
	}
	if k = Kind(body[1]); !k.known() {
		return 0, 0, nil, fmt.Errorf("log entry of kind %d: %w", k, ErrTooNew)
	}
	if ms = int64(binary.BigEndian.Uint64(body[2:])); ms < 0 || ms > maxTime {
		return 0, 0, nil, fmt.Errorf("%s entry: %w: time out of range", k, ErrMalformed)
	}
	if len(b) > MaxEntry {
		return 0, 0, nil, fmt.Errorf("%s entry: %w: %d bytes, at most %d", k, ErrMalformed, len(b), MaxEntry)
	}
	return k, ms, body[entryHeader:], nil
}

// maxTime is the latest time of an entry, limited by 32 bits of seconds since table.Epoch.
const maxTime = (epochUnix + 1<<32 - 1) * 1000

// epochUnix is table.Epoch in seconds since 1970.
const epochUnix = 1_577_836_800

func crc(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func (c *Bootstrap) payload(w *wire) {
	w.bytes(c.ID[:])
	num(w, 8, &c.Created)
	w.need(c.Created > 0, "no time of creation")
	w.address(&c.Root.Address)
	w.bytes(c.Root.Key[:])
	w.text(&c.Name, 1)
}

func (c *KeepAlive) payload(w *wire) { w.addresses(&c.Addresses) }

func (c *Expire) payload(w *wire) {
	num(w, 4, &c.Cutoff)
	w.addresses(&c.Addresses)
}

// addresses is a count, the first address, and for each further address its distance from the previous one (3 to 5 bytes).
func (w *wire) addresses(p *[]vl1.Address) {
	n := len(*p)
	if num(w, 2, &n); n == 0 || n > MaxAddresses || !w.put && n > len(w.b) {
		w.fail("wrong number of addresses")
		return
	}
	if !w.put {
		*p = make([]vl1.Address, n)
	}
	as := *p
	w.address(&as[0])
	for i := 1; i < n && w.err == nil; i++ {
		gap := uint64(as[i] - as[i-1])
		if w.uvarint(&gap); !w.put {
			as[i] = as[i-1] + vl1.Address(gap)
		}
		w.need(as[i] > as[i-1] && !as[i].Reserved(), "addresses out of order or range")
	}
}

func (c *PublishPlanet) payload(w *wire) {
	w.rest(&c.World)
	w.need(len(c.World) > 0 && len(c.World) <= 8192, "a planet has 1 to 8192 bytes")
}

func (c *Set) payload(w *wire) {
	w.text(&c.Key, 1)
	w.text(&c.Value, 0)
}

// groups encodes or decodes 1 to [MaxChanges] changes of peers. Consecutive changes by the same member in the same epoch share a header:
// member (2), epoch (2), number of changes (2).
func groups[T any](w *wire, all *[]T, by func(*T) (*table.MemberID, *uint16), each func(*T)) {
	if n := len(*all); w.put && (n == 0 || n > MaxChanges) {
		w.fail(fmt.Sprintf("%d changes, not 1 to %d", n, MaxChanges))
	}
	for at := 0; w.err == nil && (at == 0 || w.put && at < len(*all) || !w.put && len(w.b) > 0); {
		var member table.MemberID
		var epoch uint16
		n := 0
		if w.put {
			m, e := by(&(*all)[at])
			member, epoch = *m, *e
			for at+n < len(*all) {
				if m, e := by(&(*all)[at+n]); *m != member || *e != epoch {
					break
				}
				n++
			}
		}
		num(w, 2, &member)
		num(w, 2, &epoch)
		num(w, 2, &n)
		if !w.put {
			if w.err == nil && at > 0 {
				m, e := by(&(*all)[at-1])
				w.need(*m != member || *e != epoch, "group split in two")
			}
			w.need(n > 0 && at+n <= MaxChanges, "wrong number of changes")
		}
		for end := at + n; at < end && w.err == nil; at++ {
			if !w.put {
				*all = append(*all, *new(T))
				m, e := by(&(*all)[at])
				*m, *e = member, epoch
			}
			each(&(*all)[at])
		}
	}
}

// The parts of a change, one bit each. An endpoint change costs 14 bytes (IPv4) or 26 (IPv6), a new peer 81 to 106.
const (
	changeKey = 1 << iota
	changeV4
	changeV6
	changeSoftware
	changePlanet
	changePosition

	changeFlags = 1<<iota - 1
)

func (cs Changes) payload(w *wire) { cs.wire(w) }

func (cs *Changes) wire(w *wire) {
	groups(w, (*[]Change)(cs), func(c *Change) (*table.MemberID, *uint16) { return &c.Member, &c.Epoch }, func(c *Change) { c.wire(w) })
}

func (c *Change) wire(w *wire) {
	if !w.put && c.readCommon(w) {
		return
	}
	flags := c.flags()
	num(w, 1, &flags)
	w.need(flags&^changeFlags == 0, "unknown flags of a change")
	w.address(&c.Address)
	if !w.put {
		c.HasKey, c.HasPosition = flags&changeKey != 0, flags&changePosition != 0
	}
	if c.HasKey {
		w.bytes(c.Key[:])
	} else {
		w.bytes(c.Key[:2])
	}
	if flags&changeV4 != 0 {
		w.endpoint(&c.V4, false)
	}
	if flags&changeV6 != 0 {
		w.endpoint(&c.V6, true)
	}
	if flags&changeSoftware != 0 {
		num(w, 1, &c.Protocol)
		num(w, 1, &c.Major)
		num(w, 1, &c.Minor)
		num(w, 2, &c.Revision)
	}
	if flags&changePlanet != 0 {
		num(w, 6, &c.Planet)
	}
	if c.HasPosition {
		w.unit(&c.Position)
		num(w, 1, &c.Radius)
	}
	if w.err == nil {
		w.need(c.flags() == flags, "a part of a change is empty")
		w.fail(c.check())
	}
}

// readCommon is the fast path for the most frequent change, a new IPv4 endpoint of a known peer. It returns false for all other
// changes.
func (c *Change) readCommon(w *wire) bool {
	const size = 14
	if len(w.b) < size || w.b[0] != changeV4 || c.Member == 0 || c.Epoch == 0 {
		return false
	}
	b := w.b[:size]
	port := binary.BigEndian.Uint16(b[12:])
	if c.Address = vl1.AddressFrom(b[1:]); c.Address.Reserved() || port == 0 {
		return false
	}
	c.Key[0], c.Key[1] = b[6], b[7]
	c.V4 = netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[8:])), port)
	w.b = w.b[size:]
	return true
}

func (c *Change) flags() (f byte) {
	if c.HasKey {
		f |= changeKey
	}
	if c.V4.IsValid() {
		f |= changeV4
	}
	if c.V6.IsValid() {
		f |= changeV6
	}
	if c.Protocol != 0 {
		f |= changeSoftware
	}
	if c.Planet != 0 {
		f |= changePlanet
	}
	if c.HasPosition {
		f |= changePosition
	}
	return f
}

// check returns what is wrong with a change, or "".
func (c *Change) check() string {
	v4, v6 := c.V4.IsValid(), c.V6.IsValid()
	switch {
	case (c.Member == 0) != (c.Epoch == 0):
		return "member without epoch, or epoch without member"
	case c.Member == 0 && (v4 || v6):
		return "endpoint without a member"
	case v4 && !c.V4.Addr().Is4():
		return "not an IPv4 endpoint: " + c.V4.String()
	case v6 && !c.V6.Addr().Is6():
		return "not an IPv6 endpoint: " + c.V6.String()
	case c.Planet>>48 != 0:
		return "planet timestamp over 48 bits"
	case !c.HasPosition && (c.Position.Known() || c.Radius != 0), c.Radius >= geo.RadiusClasses, !c.Position.Known() && c.Radius != 0:
		return "invalid radius, or radius without a position"
	case c.Protocol == 0 && (c.Major|c.Minor != 0 || c.Revision != 0):
		return "software version without a protocol"
	}
	return ""
}

// wire encodes or decodes, so one function serves both directions and documents the format. Each call in such a function is one field,
// with its size in bytes. All numbers are big-endian. Each value has exactly one encoding. A value that decoding would refuse cannot be
// encoded either.
//
// Encoding only reads the values, because the state that it encodes has other readers.
type wire struct {
	b    []byte // what was written, or what is left to read
	put  bool   // encode
	kind Kind   // of the entry
	err  error  // the first error; after it, all reads return zero
}

// fail records an error, unless what is "".
func (w *wire) fail(what string) {
	if what != "" && w.err == nil {
		w.refuse(fmt.Errorf("%w: %s", ErrMalformed, what))
	}
}

func (w *wire) refuse(err error) {
	if w.err = err; !w.put {
		w.b = nil
	}
}

func (w *wire) need(ok bool, otherwise string) {
	if !ok {
		w.fail(otherwise)
	}
}

// end returns the first error. Unread bytes are an error too.
func (w *wire) end() error {
	if !w.put && len(w.b) > 0 {
		w.fail(strconv.Itoa(len(w.b)) + " bytes too many")
	}
	return w.err
}

// take reads n bytes, or returns nil.
func (w *wire) take(n int) []byte {
	if len(w.b) < n {
		w.fail("too short")
		return nil
	}
	b := w.b[:n:n]
	w.b = w.b[n:]
	return b
}

// num is a number of size bytes. It moves eight bytes at once where it can: a loop over the bytes slows the log down.
func num[T ~int | ~int16 | ~int64 | ~uint8 | ~uint16 | ~uint32 | ~uint64](w *wire, size int, p *T) {
	unused := uint(64-8*size) % 64 // bits
	switch {
	case w.put:
		w.b = binary.BigEndian.AppendUint64(w.b, uint64(*p)<<unused)[:len(w.b)+size]
	case len(w.b) >= 8:
		*p = T(binary.BigEndian.Uint64(w.b) >> unused)
		w.b = w.b[size:]
	default:
		var padded [8]byte
		copy(padded[8-size:], w.take(size))
		*p = T(binary.BigEndian.Uint64(padded[:]))
	}
}

// list is the number of elements, in size bytes, then the elements.
func list[T any](w *wire, size int, s *[]T, least, most int, each func(*T)) {
	n := len(*s)
	num(w, size, &n)
	if n < least || n > most {
		w.fail(fmt.Sprintf("%d elements, not %d to %d", n, least, most))
		return
	}
	if !w.put {
		*s = slices.Grow(*s, min(n, len(w.b)))
	}
	for i := 0; i < n && w.err == nil; i++ {
		if !w.put {
			*s = append(*s, *new(T))
		}
		each(&(*s)[i])
	}
}

func ascending[T any, K cmp.Ordered](w *wire, s []T, key func(*T) K) {
	for i := 1; i < len(s); i++ {
		w.need(key(&s[i-1]) < key(&s[i]), "elements out of order")
	}
}

func (w *wire) bytes(p []byte) {
	if w.put {
		w.b = append(w.b, p...)
	} else {
		copy(p, w.take(len(p)))
	}
}

// rest is all remaining bytes of the payload.
func (w *wire) rest(p *[]byte) {
	if !w.put {
		*p = make([]byte, len(w.b))
	}
	w.bytes(*p)
}

// id is 8 random bytes, not zero.
func (w *wire) id(p *[8]byte) {
	w.bytes(p[:])
	w.need(*p != [8]byte{}, "ID is zero")
}

func (w *wire) flag(p *bool) {
	var v byte
	if w.put && *p {
		v = 1
	}
	if num(w, 1, &v); !w.put {
		*p = v == 1
	}
	w.need(v <= 1, "a flag is neither 0 nor 1")
}

// time is ms since 1970.
func (w *wire) time(p *int64) {
	num(w, 8, p)
	w.need(*p >= 0 && *p <= maxTime, "time out of range")
}

func (w *wire) member(p *table.MemberID) {
	num(w, 2, p)
	w.need(*p != 0, "member 0")
}

func (w *wire) epoch(p *uint16) {
	num(w, 2, p)
	w.need(*p != 0, "epoch 0")
}

func (w *wire) address(p *vl1.Address) {
	if num(w, vl1.AddressLen, p); p.Reserved() {
		w.fail("address " + p.String() + " is reserved")
	}
}

// uvarint is a base-128 number in its shortest form.
func (w *wire) uvarint(p *uint64) {
	if w.put {
		w.b = binary.AppendUvarint(w.b, *p)
		return
	}
	v, n := binary.Uvarint(w.b)
	if n <= 0 || n > 1 && w.b[n-1] == 0 {
		w.fail("number cut off, or not in its shortest form")
		n = 0
	}
	*p, w.b = v, w.b[n:]
}

// string reads or writes a text with its length before it. The length takes size bytes.
func (w *wire) string(size int, p *string) {
	n := len(*p)
	if num(w, size, &n); w.put {
		w.b = append(w.b, *p...)
	} else {
		*p = string(w.take(n))
	}
}

// maxText is the longest name, version, key or value, in bytes.
const maxText = 64

// text is a length byte and printable UTF-8 of least to 64 bytes.
func (w *wire) text(p *string, least int) {
	w.string(1, p)
	w.fail(checkText(*p, least))
}

func checkText(s string, least int) string {
	switch {
	case len(s) < least:
		return "empty text"
	case len(s) > maxText:
		return fmt.Sprintf("text of %d bytes, at most %d", len(s), maxText)
	case !utf8.ValidString(s):
		return "text is not UTF-8"
	}
	for _, c := range s {
		if !unicode.IsPrint(c) {
			return fmt.Sprintf("character %U in a text", c)
		}
	}
	return ""
}

// settings are pairs of texts, ascending by key. Each value has least bytes or more.
func (w *wire) settings(p *[]KeyValue, min, max, least int) {
	list(w, 2, p, min, max, func(kv *KeyValue) {
		w.text(&kv.Key, 1)
		w.text(&kv.Value, least)
	})
	ascending(w, *p, func(kv *KeyValue) string { return kv.Key })
}

// hostPort is a length byte and host:port in printable ASCII, an IPv6 host in brackets, the port 1 to 65535 without leading zeroes.
// Length 0: none.
func (w *wire) hostPort(p *string) {
	w.string(1, p)
	w.fail(checkAddress(*p))
}

func checkAddress(s string) string {
	if s == "" {
		return ""
	}
	at := strings.LastIndexByte(s, ':')
	if len(s) > 255 || at <= 0 {
		return "address is not host:port"
	}
	host, port := s[:at], s[at+1:]
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || strconv.FormatUint(n, 10) != port {
		return "address with a wrong port"
	}
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	} else if strings.Contains(host, ":") {
		return "address with an IPv6 host that is not in brackets"
	}
	if host == "" || strings.ContainsFunc(host, func(c rune) bool { return c <= ' ' || c >= 0x7f || c == '[' || c == ']' }) {
		return "address with a wrong host"
	}
	return ""
}

// endpoint is 4 or 16 bytes of IP address, then the port.
func (w *wire) endpoint(p *netip.AddrPort, v6 bool) {
	switch {
	case w.put && p.Addr().Is4():
		ip := p.Addr().As4()
		w.b = binary.BigEndian.AppendUint16(append(w.b, ip[:]...), p.Port())
	case w.put:
		ip := p.Addr().As16()
		w.b = binary.BigEndian.AppendUint16(append(w.b, ip[:]...), p.Port())
	case v6:
		if b := w.take(18); b != nil {
			*p = netip.AddrPortFrom(netip.AddrFrom16([16]byte(b)), binary.BigEndian.Uint16(b[16:]))
		}
	default:
		if b := w.take(6); b != nil {
			*p = netip.AddrPortFrom(netip.AddrFrom4([4]byte(b)), binary.BigEndian.Uint16(b[4:]))
		}
	}
	w.fail(checkEndpoint(*p))
}

func checkEndpoint(ap netip.AddrPort) string {
	switch {
	case !ap.IsValid():
		return "endpoint without an address"
	case ap.Port() == 0:
		return "endpoint with port 0"
	case ap.Addr().Is4In6():
		return "IPv4 endpoint in IPv6 form"
	case ap.Addr().Zone() != "":
		return "endpoint with a zone"
	}
	return ""
}

// endpoints are at most 32, each with its family (4 or 6) before it.
func (w *wire) endpoints(p *[]netip.AddrPort) {
	list(w, 1, p, 0, 32, func(ep *netip.AddrPort) {
		family := byte(6)
		if ep.Addr().Is4() {
			family = 4
		}
		num(w, 1, &family)
		w.need(family == 4 || family == 6, "endpoint of unknown family")
		w.endpoint(ep, family == 6)
	})
}

// unit is a position: three components of a unit vector; zero: unknown.
func (w *wire) unit(p *geo.Unit) {
	for i := range p {
		num(w, 2, &p[i])
	}
	w.need(p.Valid(), "position is not a unit vector")
}
