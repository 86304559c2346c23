package network

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
)

// In a snapshot, a [Set] is a sequence of records: first one with counters, controllers and revocations; then the networks, ascending by
// ID; then the devices, ascending by network and address.
//
//	1  kind of the record
//	.. size, base-128
//	.. the record
const (
	recordRest    = 1 // counters, controllers, revocations, index of the last change
	recordNetwork = 2 // ID (8), fields
	recordDevice  = 3 // network ID (8), address (5), fields
)

func appendNetwork(b []byte, n *Network) []byte {
	w := wire{b: b, put: true}
	w.networkRecord(n)
	return w.b
}

func (w *wire) networkRecord(n *Network) {
	w.network(&n.ID)
	fields(w, networkFields, n, 1<<len(networkFields)-1, false)
}

func appendDevice(b []byte, d *Device) []byte {
	w := wire{b: b, put: true}
	w.deviceRecord(d)
	return w.b
}

func (w *wire) deviceRecord(d *Device) {
	w.network(&d.Network)
	w.address(&d.Address)
	fields(w, deviceFields, d, 1<<len(deviceFields)-1, false)
}

func (w *wire) rest(s *Set) {
	for _, c := range s.counters.list() {
		uvarint(w, c)
	}
	uvarint(w, &s.changed)
	counted(w, &s.controllers, func(w *wire, c *Controller) {
		w.address(&c.Identity.Address)
		w.bytes(c.Identity.Key[:])
		uvarint(w, &c.Added)
		if !w.put {
			c.Sealed = make([]byte, sealedLen)
		}
		w.bytes(c.Sealed)
	})
	if len(s.controllers) > MaxControllers {
		w.fail("too many controllers")
	}
	for i := 1; i < len(s.controllers); i++ {
		if s.controllers[i].Identity.Address <= s.controllers[i-1].Identity.Address {
			w.fail("controllers out of order")
		}
	}
	counted(w, &s.revocations, func(w *wire, r *Revocation) {
		uvarint(w, &r.Index)
		w.network(&r.Network)
		w.address(&r.Device)
		uvarint(w, &r.Time)
		uvarint(w, &r.Threshold)
	})
}

func (c *Counters) list() [5]*uint64 {
	return [...]*uint64{&c.Seen, &c.Evicted, &c.Expired, &c.Assigned, &c.Exhausted}
}

// Records yields all records of a snapshot. It reuses the buffer for the next record.
func (s *Set) Records(yield func(record []byte) error) error {
	s = s.get()
	w := &wire{put: true}
	give := func(kind byte, body func()) error {
		w.b = append(w.b[:0], kind)
		w.sized(body)
		return yield(w.b)
	}
	err := give(recordRest, func() { w.rest(s) })
	for e := range s.Networks() {
		if err != nil {
			return err
		}
		err = give(recordNetwork, func() { w.networkRecord(e.Network) })
	}
	if err == nil {
		s.devices.Ascend(func(i deviceItem) bool {
			err = give(recordDevice, func() { w.deviceRecord(i.Device) })
			return err == nil
		})
	}
	return err
}

// Load reads complete records, in the order in which [Set.Records] yields them.
func (w *Writer) Load(b []byte) error {
	r := &wire{b: b}
	for len(r.b) > 0 {
		var kind byte
		octet(r, &kind)
		r.sized(func() { w.load(kind, r) })
	}
	return r.end()
}

// maxRecord limits the memory that a Loader needs for an incomplete record.
const maxRecord = 1 << 20

// Loader reads the records of a Set from pieces that may be cut anywhere. The zero value is ready to use.
type Loader struct {
	w    *Writer
	rest []byte // the start of an incomplete record
}

// Add reads the next piece.
func (l *Loader) Add(piece []byte) error {
	if l.w == nil {
		l.w = NewWriter(nil)
	}
	l.rest = append(l.rest, piece...)
	whole := 0
	for b := l.rest; len(b) > 0; b = l.rest[whole:] {
		size, n := binary.Uvarint(b[1:])
		if size > maxRecord || n < 0 {
			return fmt.Errorf("%w: record of %d bytes", ErrMalformed, size)
		}
		if n == 0 || len(b) < 1+n+int(size) {
			break
		}
		whole += 1 + n + int(size)
	}
	err := l.w.Load(l.rest[:whole])
	l.rest = append(l.rest[:0], l.rest[whole:]...)
	return err
}

// Set returns the loaded state. It fails if the last record is incomplete.
func (l *Loader) Set() (*Set, error) {
	if l.w == nil || len(l.rest) > 0 {
		return nil, fmt.Errorf("%w: networks are incomplete", ErrMalformed)
	}
	return l.w.Set(), nil
}

func (w *Writer) load(kind byte, r *wire) {
	changed := w.s.changed
	switch kind {
	case recordRest:
		r.rest(&w.s)
		w.published = nil
		return
	case recordNetwork:
		n := new(Network)
		if r.networkRecord(n); r.bad == "" {
			w.putNetwork(n)
		}
	case recordDevice:
		d := new(Device)
		r.deviceRecord(d)
		if w.own == nil || w.own.ID != d.Network { // skip the lookup for the network that was changed last
			if _, ok := w.s.Network(d.Network); !ok {
				r.fail(fmt.Sprintf("device %s in network %s, which does not exist", d.Address, d.Network))
			}
		}
		if r.bad == "" {
			w.putDevice(d)
		}
	default:
		r.fail(fmt.Sprintf("record of kind %d", kind))
	}
	w.s.changed = changed
}

// sum is the sum of the hashes of all networks and devices, as two words modulo 2^64. It does not depend on their order or history, and
// updating it costs two hashes.
type sum [2]uint64

func (s *sum) add(h sum) {
	s[0] += h[0]
	s[1] += h[1]
}

func (s *sum) remove(h sum) {
	s[0] -= h[0]
	s[1] -= h[1]
}

func (n *Network) hash() sum {
	return hashOf(appendNetwork(append(make([]byte, 0, 512), recordNetwork), n))
}

// hash uses a buffer that fits nearly all devices, because a restore may hash a million.
func (d *Device) hash() sum {
	return hashOf(appendDevice(append(make([]byte, 0, 192), recordDevice), d))
}

func hashOf(record []byte) sum {
	h := sha256.Sum256(record)
	return sum{binary.BigEndian.Uint64(h[:]), binary.BigEndian.Uint64(h[8:])}
}

// AppendHash appends the Set's part of the state hash: the sum over networks and devices (16 bytes), their counts (8 each), and the record
// with counters, controllers and revocations.
func (s *Set) AppendHash(b []byte) []byte {
	s = s.get()
	networks, devices := s.Len()
	for _, v := range [...]uint64{s.sum[0], s.sum[1], uint64(networks), uint64(devices)} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	w := wire{b: b, put: true}
	w.rest(s)
	return w.b
}

// AppendContents appends 16 bytes that are equal for equal networks and devices. Devices that wait for authorization do not count, because
// they are forgotten after a while.
func (s *Set) AppendContents(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, s.sum[0]-s.waits[0])
	return binary.BigEndian.AppendUint64(b, s.sum[1]-s.waits[1])
}
