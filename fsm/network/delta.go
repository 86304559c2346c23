package network

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/rootd/rootd/transport/vl2"
)

// A delta turns one [Set] into a later one. It has the records of a snapshot, and some more kinds, in this order: what is gone, the
// networks, the devices, the rest.
const (
	recordNetworkGone = 4 // ID (8)
	recordDeviceGone  = 5 // network ID (8), address (5)
	recordRestDelta   = 6 // start and end of the old revocations that stay, then recordRest with only the new ones
)

// Delta is what differs between two Sets.
type Delta struct {
	Devices []*Device // new and changed ones

	networks     []*Network
	goneNetworks []vl2.NetworkID
	goneDevices  []*Device
	old, next    *Set
	sum          sum // of the old Set with these changes
}

// DeltaTo returns what differs in a later Set. Usually it takes time in proportion to the changed networks and devices.
func (s *Set) DeltaTo(next *Set) *Delta {
	d := s.get().compare(next.get(), false)
	if d.sum != d.next.sum { // some entries, such as a correction of the clock, change devices without marking them
		d = d.old.compare(d.next, true)
	}
	return d
}

// compare looks only at devices that are marked as changed, and at networks that have lost some, unless thorough is set.
func (s *Set) compare(next *Set, thorough bool) *Delta {
	d := &Delta{old: s, next: next, sum: s.sum}
	added := map[vl2.NetworkID]int{}
	if !thorough {
		for dev := range next.ChangedDevices(s.changed) {
			if d.putDevice(dev) {
				added[dev.Network]++
			}
		}
	}
	for old, e := range next.ChangedNetworks(s) {
		if e == nil {
			d.dropNetwork(old)
			continue
		}
		old = cmp.Or(old, &Entry{})
		d.putNetwork(old.Network, e.Network)
		if lost := old.Devices + added[e.ID] - e.Devices; !thorough && lost != 0 && !d.dropRevoked(e.ID, lost) {
			d.dropDevices(e.ID)
		}
	}
	if thorough {
		for e := range next.Networks() {
			d.dropDevices(e.ID)
			for dev := range next.Devices(e.ID) {
				d.putDevice(dev)
			}
		}
	}
	return d
}

func (d *Delta) putNetwork(old, n *Network) {
	if old == n {
		return
	}
	if old != nil {
		d.sum.remove(old.hash())
	}
	d.sum.add(n.hash())
	d.networks = append(d.networks, n)
}

func (d *Delta) dropNetwork(e *Entry) {
	d.sum.remove(e.Network.hash())
	for dev := range d.old.Devices(e.ID) {
		d.sum.remove(dev.hash())
	}
	d.goneNetworks = append(d.goneNetworks, e.ID)
}

func (d *Delta) putDevice(dev *Device) (isNew bool) {
	old, known := d.old.Device(dev.Network, dev.Address)
	if old == dev {
		return false
	}
	if known {
		d.sum.remove(old.hash())
	}
	d.sum.add(dev.hash())
	d.Devices = append(d.Devices, dev)
	return !known
}

// dropRevoked finds the devices that a network has lost among the new revocations, and reports whether these are all. So forgetting a
// device does not read the others.
func (d *Delta) dropRevoked(id vl2.NetworkID, lost int) bool {
	var gone []*Device
	for _, r := range d.next.Revocations(d.old.changed) {
		if r.Network != id {
			continue
		}
		dev, existed := d.old.Device(id, r.Device)
		if _, stays := d.next.Device(id, r.Device); existed && !stays {
			gone = append(gone, dev)
		}
	}
	slices.SortFunc(gone, func(a, b *Device) int { return cmp.Compare(a.Address, b.Address) })
	gone = slices.Compact(gone)
	if len(gone) != lost {
		return false
	}
	for _, dev := range gone {
		d.dropDevice(dev)
	}
	return true
}

func (d *Delta) dropDevice(dev *Device) {
	d.sum.remove(dev.hash())
	d.goneDevices = append(d.goneDevices, dev)
}

func (d *Delta) dropDevices(id vl2.NetworkID) {
	for dev := range d.old.Devices(id) {
		if _, stays := d.next.Device(id, dev.Address); !stays {
			d.dropDevice(dev)
		}
	}
}

// ChangedNetworks yields each network of the delta before and after. It is nil where it does not exist.
func (d *Delta) ChangedNetworks() iter.Seq2[*Network, *Network] {
	return func(yield func(before, after *Network) bool) {
		for _, id := range d.goneNetworks {
			gone, _ := d.old.Network(id)
			if !yield(gone.Network, nil) {
				return
			}
		}
		for _, after := range d.networks {
			var before *Network
			if old, existed := d.old.Network(after.ID); existed {
				before = old.Network
			}
			if !yield(before, after) {
				return
			}
		}
	}
}

// ChangedDevices is [Delta.ChangedNetworks] for devices. It includes those of a deleted network.
func (d *Delta) ChangedDevices() iter.Seq2[*Device, *Device] {
	return func(yield func(before, after *Device) bool) {
		for _, after := range d.Devices {
			before, _ := d.old.Device(after.Network, after.Address)
			if !yield(before, after) {
				return
			}
		}
		gone := slices.Clip(d.goneDevices)
		for _, id := range d.goneNetworks {
			gone = slices.AppendSeq(gone, d.old.Devices(id))
		}
		for _, before := range gone {
			if !yield(before, nil) {
				return
			}
		}
	}
}

// Append appends the encoding of the delta, which [Writer.LoadDelta] reads.
func (d *Delta) Append(b []byte) []byte {
	w := &wire{b: b, put: true}
	record := func(kind byte, body func()) {
		w.b = append(w.b, kind)
		w.sized(body)
	}
	for _, id := range d.goneNetworks {
		record(recordNetworkGone, func() { w.network(&id) })
	}
	for _, dev := range d.goneDevices {
		record(recordDeviceGone, func() { w.network(&dev.Network); w.address(&dev.Address) })
	}
	for _, n := range d.networks {
		record(recordNetwork, func() { w.networkRecord(n) })
	}
	for _, dev := range d.Devices {
		record(recordDevice, func() { w.deviceRecord(dev) })
	}
	record(recordRestDelta, func() {
		from, to := Overlap(d.old.revocations, d.next.revocations)
		rest := *d.next
		rest.revocations = rest.revocations[to-from:]
		uvarint(w, new(uint64(from)))
		uvarint(w, new(uint64(to)))
		w.rest(&rest)
	})
	return w.b
}

// Overlap returns the part of a list with which a later version of it begins. Lists that grow at the end and are cut at the start share
// nearly all of their elements in this way.
func Overlap[T comparable](old, next []T) (from, to int) {
	if len(next) > 0 {
		from = max(0, slices.Index(old, next[0]))
	}
	if len(old) > 0 && len(next) > 0 && &old[from] == &next[0] { // elements are never changed in place
		return from, min(len(old), from+len(next))
	}
	for to = from; to < len(old) && to-from < len(next) && old[to] == next[to-from]; {
		to++
	}
	return from, to
}

// LoadDelta applies an encoded [Delta]. The writer must have the Set that it was made from.
func (w *Writer) LoadDelta(b []byte) error {
	r := &wire{b: b}
	for len(r.b) > 0 {
		var kind byte
		octet(r, &kind)
		r.sized(func() { w.loadChange(kind, r) })
	}
	return r.end()
}

func (w *Writer) loadChange(kind byte, r *wire) {
	var gone Device
	switch kind {
	case recordNetworkGone:
		r.network(&gone.Network)
		w.deleteNetwork(gone.Network)
	case recordDeviceGone:
		r.network(&gone.Network)
		r.address(&gone.Address)
		if d, ok := w.s.Device(gone.Network, gone.Address); ok {
			w.drop(d)
		}
	case recordRestDelta:
		var from, to uint64
		uvarint(r, &from)
		uvarint(r, &to)
		if from > to || to > uint64(len(w.s.revocations)) {
			r.fail(fmt.Sprintf("revocations %d to %d of %d", from, to, len(w.s.revocations)))
			return
		}
		var rest Set
		r.rest(&rest)
		w.setControllers(rest.controllers)
		w.s.counters, w.s.changed = rest.counters, rest.changed
		w.s.revocations = append(w.s.revocations[from:to:to], rest.revocations...)
	case recordNetwork, recordDevice:
		w.load(kind, r)
	default:
		r.fail(fmt.Sprintf("record of kind %d", kind))
	}
}

// AppendVersion appends 24 bytes that change with every change of the Set. It is cheaper than [Set.AppendHash].
func (s *Set) AppendVersion(b []byte) []byte {
	s = s.get()
	for _, v := range [...]uint64{s.sum[0], s.sum[1], s.changed} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}
