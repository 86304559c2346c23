package network

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// ErrMalformed is wrapped by errors about bytes that are not a canonical encoding.
var ErrMalformed = errors.New("malformed")

// A record is a list of fields, sorted by number. Fields with their default value are omitted:
//
//	1  number of the field
//	.. size of the value, base-128
//	.. value
//
// The number of a field is its place in the tables below, counted from 0, and never changes. A new field needs a new feature level: older
// members refuse it.
//
// A field function encodes or decodes the value. The default value has no bytes.
type field[T any] func(w *wire, v *T)

// Fields is a set of fields: bit n stands for the field with number n.
type Fields uint64

// Fields of a network that operators set.
const (
	NetworkName Fields = 1 << iota
	NetworkPublic
	NetworkNoBroadcast
	NetworkMTU
	NetworkMulticastLimit
	NetworkAssign // the four kinds of assignment
	NetworkRoutes
	NetworkPools
	NetworkRules
	NetworkCapabilities
	NetworkTags
	NetworkDNS
	NetworkWindow
	NetworkRulesSource
	NetworkTrace
	NetworkExtra

	firstFields = 1<<iota - 1
)

// Fields that were added later.
const (
	NetworkRevision  Fields = 1 << 17 // the revision that a [Change] is based on
	NetworkServices  Fields = 1 << (iota + 18)
	NetworkRecords          // additional DNS records
	NetworkResolvers        // upstream DNS servers

	networkSettable = firstFields | NetworkRevision | NetworkServices | NetworkRecords | NetworkResolvers
)

// Fields of a device that operators set.
const (
	DeviceAuthorized Fields = 1 << iota
	DeviceBridge
	DeviceNoAutoAssign
	DeviceName
	DeviceAddresses
	DeviceTags
	DeviceCapabilities
	DeviceExtra
	DeviceKey

	deviceSettable = 1<<iota - 1
)

var networkFields = []field[Network]{
	func(w *wire, n *Network) { w.text(&n.Name) },
	func(w *wire, n *Network) { w.on(&n.Public) },
	func(w *wire, n *Network) { w.on(&n.NoBroadcast) },
	func(w *wire, n *Network) { number(w, &n.MTU) },
	func(w *wire, n *Network) { number(w, &n.MulticastLimit) },
	(*wire).assign,
	func(w *wire, n *Network) { list(w, &n.Routes, (*wire).route) },
	func(w *wire, n *Network) { list(w, &n.Pools, (*wire).pool) },
	func(w *wire, n *Network) { w.raw(&n.Rules) },
	func(w *wire, n *Network) { list(w, &n.Capabilities, (*wire).capability) },
	func(w *wire, n *Network) { list(w, &n.Tags, (*wire).tag) },
	(*wire).dns,
	func(w *wire, n *Network) { number(w, &n.Window) },
	func(w *wire, n *Network) { w.text(&n.RulesSource) },
	(*wire).trace,
	func(w *wire, n *Network) { w.object(&n.Extra) },

	// The following fields appear only in snapshots.
	func(w *wire, n *Network) { number(w, &n.Created) },
	func(w *wire, n *Network) { number(w, &n.Revision) },
	func(w *wire, n *Network) { number(w, &n.Changed) },

	// Operators set these, too.
	func(w *wire, n *Network) { list(w, &n.Services, (*wire).service) },
	func(w *wire, n *Network) { list(w, &n.Records, (*wire).string) },
	func(w *wire, n *Network) { list(w, &n.Resolvers, (*wire).string) },
}

var deviceFields = []field[Device]{
	func(w *wire, d *Device) { w.on(&d.Authorized) },
	func(w *wire, d *Device) { w.on(&d.Bridge) },
	func(w *wire, d *Device) { w.on(&d.NoAutoAssign) },
	func(w *wire, d *Device) { w.text(&d.Name) },
	func(w *wire, d *Device) { list(w, &d.Addresses, (*wire).ip) },
	func(w *wire, d *Device) {
		list(w, &d.Tags, func(w *wire, t *vl2.Tag) { uvarint(w, &t.ID); uvarint(w, &t.Value) })
	},
	func(w *wire, d *Device) { list(w, &d.Capabilities, uvarint[uint32]) },
	func(w *wire, d *Device) { w.object(&d.Extra) },
	(*wire).key,

	// The following fields appear only in snapshots.
	func(w *wire, d *Device) { number(w, &d.Created) },
	func(w *wire, d *Device) { number(w, &d.Revision) },
	func(w *wire, d *Device) { number(w, &d.Changed) },
	func(w *wire, d *Device) { w.on(&d.Edited) },
	func(w *wire, d *Device) { number(w, &d.AuthorizedAt) },
	func(w *wire, d *Device) { number(w, &d.DeauthorizedAt) },
	func(w *wire, d *Device) { number(w, &d.Seen) },
	func(w *wire, d *Device) { number(w, &d.VoidUntil) },
}

// fields encodes or decodes the fields of v that are in the set, and returns those that were present. Decoding rejects other fields. If all is
// true, default values are encoded too.
func fields[T any](w *wire, table []field[T], v *T, set Fields, all bool) (found Fields) {
	if w.put {
		for i := range table {
			if set&(1<<i) == 0 {
				continue
			}
			at := len(w.b)
			w.b = append(w.b, byte(i))
			if w.sized(func() { table[i](w, v) }); !all && len(w.b) == at+2 {
				w.b = w.b[:at]
			}
		}
		return set
	}
	for len(w.b) > 0 {
		var i byte
		if octet(w, &i); int(i) >= len(table) || set&(1<<i) == 0 || found>>i != 0 {
			w.fail(fmt.Sprintf("field %d is unknown or out of order", i))
			break
		}
		found |= 1 << i
		if w.sized(func() { table[i](w, v) }); w.bad != "" {
			w.bad = fmt.Sprintf("field %d: %s", i, w.bad)
		}
	}
	return found
}

func copyFields[T any](table []field[T], to, from *T, set Fields) {
	for i := range table {
		if set&(1<<i) != 0 {
			w := &wire{put: true}
			table[i](w, from)
			table[i](&wire{b: w.b}, to)
		}
	}
}

// CanonicalExtra returns a JSON object without spaces and with sorted keys, or nil if the object is empty.
func CanonicalExtra(b []byte) ([]byte, error) {
	if len(b) == 0 {
		return nil, nil
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var m map[string]any
	if err := d.Decode(&m); err != nil {
		return nil, fmt.Errorf("%w fields of other programs: %w", ErrInvalid, err)
	}
	if len(m) == 0 {
		return nil, nil
	}
	return json.Marshal(m)
}

func (w *wire) assign(n *Network) {
	kinds, v := [...]*bool{&n.AssignV4, &n.AssignV6, &n.RFC4193, &n.SixPlane}, byte(0)
	for i, on := range kinds {
		if w.put && *on {
			v |= 1 << i
		}
	}
	if !w.none(v == 0) {
		if octet(w, &v); v == 0 || v > 15 {
			w.fail("unknown kind of assignment")
		}
	}
	for i, on := range kinds {
		if !w.put {
			*on = v>>i&1 != 0
		}
	}
}

func (w *wire) dns(n *Network) {
	if !w.put {
		n.DNSDomain, n.DNSServers = "", nil
	}
	if w.none(n.DNSDomain == "" && len(n.DNSServers) == 0) {
		return
	}
	w.string(&n.DNSDomain)
	if list(w, &n.DNSServers, (*wire).ip); n.DNSDomain == "" && len(n.DNSServers) == 0 {
		w.fail("empty DNS")
	}
}

func (w *wire) trace(n *Network) {
	if !w.put {
		n.TraceTarget, n.TraceLevel = 0, 0
	}
	if w.none(n.TraceTarget == 0 && n.TraceLevel == 0) {
		return
	}
	w.address(&n.TraceTarget)
	if uvarint(w, &n.TraceLevel); n.TraceTarget == 0 && n.TraceLevel == 0 {
		w.fail("empty trace")
	}
}

func (w *wire) route(r *vl2.Route) {
	target, bits := r.Target.Addr(), byte(r.Target.Bits())
	w.ip(&target)
	if octet(w, &bits); !w.put {
		r.Target = netip.PrefixFrom(target, int(bits))
	}
	w.ip(&r.Via)
	uvarint(w, &r.Flags)
	uvarint(w, &r.Metric)
}

func (w *wire) pool(p *Pool) {
	w.ip(&p.First)
	w.ip(&p.Last)
}

func (w *wire) capability(c *Capability) {
	uvarint(w, &c.ID)
	w.flag(&c.Default)
	w.string(&c.Name)
	w.sized(func() { w.raw(&c.Rules) })
}

func (w *wire) tag(t *Tag) {
	uvarint(w, &t.ID)
	w.flag(&t.HasDefault)
	uvarint(w, &t.Default)
	w.string(&t.Name)
	counted(w, &t.Values, func(w *wire, v *TagValue) {
		uvarint(w, &v.Value)
		w.flag(&v.Flag)
		w.string(&v.Name)
	})
}

func (w *wire) service(s *Service) {
	w.string(&s.Name)
	counted(w, &s.Addresses, (*wire).ip)
	w.flag(&s.Names)
	w.flag(&s.Proxy)
	counted(w, &s.Forwards, func(w *wire, f *Forward) {
		octet(w, &f.Protocol)
		uvarint(w, &f.Port)
		uvarint(w, &f.Member)
		w.string(&f.To)
	})
}

func (w *wire) key(d *Device) {
	if !w.put {
		d.Key, d.HasKey = vl1.PublicKey{}, len(w.b) > 0
	}
	if d.HasKey {
		w.bytes(d.Key[:])
	}
}

// wire encodes or decodes, so that one function describes both directions. Encoding never writes to the values, because other goroutines read
// the [Set]. After the first error, nothing more is decoded.
type wire struct {
	b   []byte // the output so far, or the remaining input
	put bool   // encode
	bad string // the first error
}

func (w *wire) fail(what string) {
	if w.bad == "" {
		w.bad = what
	}
	if !w.put {
		w.b = nil
	}
}

func (w *wire) end() error {
	if !w.put && len(w.b) > 0 {
		w.fail("trailing bytes")
	}
	if w.bad != "" {
		return fmt.Errorf("%w: %s", ErrMalformed, w.bad)
	}
	return nil
}

func (w *wire) take(n uint64) []byte {
	if uint64(len(w.b)) < n {
		w.fail("too short")
		return nil
	}
	b := w.b[:n:n]
	w.b = w.b[n:]
	return b
}

// none reports whether a field has its default value, for which there are no bytes.
func (w *wire) none(isDefault bool) bool { return w.put && isDefault || !w.put && len(w.b) == 0 }

// sized encodes or decodes a value with f, after its length in base 128.
func (w *wire) sized(f func()) {
	if !w.put {
		var size uint64
		uvarint(w, &size)
		value := w.take(size)
		rest := w.b
		w.b = value
		if f(); len(w.b) > 0 {
			w.fail("trailing bytes")
		}
		if w.bad == "" {
			w.b = rest
		}
		return
	}
	at := len(w.b)
	w.b = append(w.b, 0) // most values have less than 128 bytes
	f()
	n := len(w.b) - at - 1
	if n < 0x80 {
		w.b[at] = byte(n)
		return
	}
	size := binary.AppendUvarint(nil, uint64(n))
	w.b[at] = size[0]
	w.b = slices.Insert(w.b, at+1, size[1:]...)
}

func (w *wire) bytes(p []byte) {
	if w.put {
		w.b = append(w.b, p...)
	} else {
		copy(p, w.take(uint64(len(p))))
	}
}

func octet[N ~uint8](w *wire, p *N) {
	if w.put {
		w.b = append(w.b, byte(*p))
	} else if b := w.take(1); b != nil {
		*p = N(b[0])
	}
}

func (w *wire) flag(p *bool) {
	v := byte(0)
	if w.put && *p {
		v = 1
	}
	if octet(w, &v); v > 1 {
		w.fail("flag is neither 0 nor 1")
	}
	if !w.put {
		*p = v == 1
	}
}

// uvarint encodes or decodes a base-128 number in its shortest form.
func uvarint[N ~int64 | ~uint16 | ~uint32 | ~uint64](w *wire, p *N) {
	if w.put {
		w.b = binary.AppendUvarint(w.b, uint64(*p))
		return
	}
	v, n := binary.Uvarint(w.b)
	if n <= 0 || n > 1 && w.b[n-1] == 0 || uint64(N(v)) != v || N(v) < 0 {
		w.fail("bad number")
		return
	}
	*p, w.b = N(v), w.b[n:]
}

func (w *wire) address(p *vl1.Address) {
	if w.put {
		w.b = p.Append(w.b)
	} else if b := w.take(vl1.AddressLen); b != nil {
		*p = vl1.AddressFrom(b)
	}
}

func (w *wire) network(p *vl2.NetworkID) {
	if w.put {
		w.b = binary.BigEndian.AppendUint64(w.b, uint64(*p))
	} else if b := w.take(8); b != nil {
		*p = vl2.NetworkID(binary.BigEndian.Uint64(b))
	}
}

// ip encodes or decodes the length of an address (0: no address) and its bytes.
func (w *wire) ip(p *netip.Addr) {
	b := p.AsSlice()
	n := byte(len(b))
	if octet(w, &n); w.put {
		w.b = append(w.b, b...)
		return
	}
	if *p = (netip.Addr{}); n == 0 {
		return
	}
	var ok bool
	if *p, ok = netip.AddrFromSlice(w.take(uint64(n))); !ok || p.Is4In6() {
		w.fail("not an IP address")
	}
}

func (w *wire) string(p *string) { w.sized(func() { w.text(p) }) }

// The following functions consume the whole value of a field.

func (w *wire) text(p *string) {
	if w.put {
		w.b = append(w.b, *p...)
	} else {
		*p = string(w.take(uint64(len(w.b))))
	}
}

func (w *wire) raw(p *[]byte) {
	if w.put {
		w.b = append(w.b, *p...)
	} else if *p = nil; len(w.b) > 0 {
		*p = slices.Clone(w.take(uint64(len(w.b))))
	}
}

// object encodes or decodes a JSON object in the form that [CanonicalExtra] returns.
func (w *wire) object(p *[]byte) {
	if w.raw(p); !w.put {
		if canonical, err := CanonicalExtra(*p); err != nil || !bytes.Equal(*p, canonical) {
			w.fail("not a JSON object in its shortest form")
		}
	}
}

func (w *wire) on(p *bool) {
	v := byte(1)
	none := w.none(!*p)
	if !none {
		if octet(w, &v); v != 1 {
			w.fail("flag is present but not 1")
		}
	}
	if !w.put {
		*p = !none
	}
}

func number[N ~int64 | ~uint16 | ~uint32 | ~uint64](w *wire, p *N) {
	if !w.put {
		*p = 0
	}
	if w.none(*p == 0) {
		return
	}
	if uvarint(w, p); *p == 0 {
		w.fail("number out of range")
	}
}

// list encodes or decodes elements up to the end of the value.
func list[E any](w *wire, l *[]E, each func(*wire, *E)) {
	if w.put {
		for i := range *l {
			each(w, &(*l)[i])
		}
		return
	}
	var all []E
	for len(w.b) > 0 {
		all = append(all, *new(E))
		each(w, &all[len(all)-1])
	}
	*l = slices.Clip(all)
}

// counted encodes or decodes a base-128 count and that many elements.
func counted[E any](w *wire, l *[]E, each func(*wire, *E)) {
	n := uint64(len(*l))
	uvarint(w, &n)
	elements(w, l, n, each)
}

func elements[E any](w *wire, l *[]E, n uint64, each func(*wire, *E)) {
	if !w.put {
		*l = nil
	}
	for i := uint64(0); i < n && w.bad == ""; i++ {
		if !w.put {
			*l = append(*l, *new(E))
		}
		each(w, &(*l)[i])
	}
}
