package network

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// ErrMalformed is wrapped by errors about bytes that are not a canonical encoding.
var ErrMalformed = errors.New("malformed")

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
		*l = slices.Grow([]E(nil), int(min(n, MaxDeviceChanges, uint64(len(w.b))))) // n is not checked yet
	}
	for i := uint64(0); i < n && w.bad == ""; i++ {
		if !w.put {
			*l = append(*l, *new(E))
		}
		each(w, &(*l)[i])
	}
}
