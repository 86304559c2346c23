package network

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/internal/ordered"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Limits for unauthorized devices.
const (
	// MaxWaiting is how many devices may wait in one network. Beyond that, the device that has been silent longest is forgotten.
	MaxWaiting = 1000
	// MaxWaitingAll is how many devices may wait in all networks. Beyond that, a new device can only replace one of its own network.
	MaxWaitingAll = 200_000
	WaitingExpiry = 7 * 24 * 3_600_000 // how long a device that no longer asks stays known, in ms
	SeenEvery     = 24 * 3_600_000     // how old Seen of a waiting device must be for members to refresh it, in ms
)

// Writer applies log entries. Only one goroutine may use it, but any goroutine may read the Sets that it returns.
type Writer struct {
	s         Set
	published *Set // nil: s has changed since
	// own is the Entry that was changed last, if no Set shares it yet. It can be changed in place, which saves a copy per device in a restore.
	own *Entry
	// ownPools is the cache of full pools that was made last, if no Set shares it yet.
	ownPools *fullPools

	index uint64 // of the entry that is applied
	now   int64  // the log's time, ms

	level    uint16 // see [Writer.SetLevel]
	allHeard int64  // see [Writer.SetAllHeard]
	author   string // see [Writer.SetAuthor]

	certificateLead int64 // see [Writer.SetCertificateLead]
}

// NewWriter returns a writer that starts from a Set. It does not change the Set, so any goroutine may try changes on a published one.
func NewWriter(from *Set) *Writer {
	if from != nil && from.networks != nil {
		s := *from
		s.networks, s.devices, s.holders = ordered.Fork(s.networks), ordered.Fork(s.devices), ordered.Fork(s.holders)
		s.changes, s.waiting, s.admitted = ordered.Fork(s.changes), ordered.Fork(s.waiting), ordered.Fork(s.admitted)
		s.named, s.classes, s.classed = ordered.Fork(s.named), ordered.Fork(s.classes), ordered.Fork(s.classed)
		s.sharers = ordered.Fork(s.sharers)
		s.revocations = slices.Clip(s.revocations) // append would write to the room behind the slice
		return &Writer{s: s}
	}
	return &Writer{s: Set{
		admissions: Admissions{new(byte)},
		networks:   ordered.New(degree, byNetwork), devices: ordered.New(degree, byDevice), holders: ordered.New(degree, byIP),
		changes: ordered.New(degree, byOrder), waiting: ordered.New(degree, byOrder), admitted: ordered.New(degree, byAddress),
		named: ordered.New(degree, byName), classes: ordered.New(degree, byClass), classed: ordered.New(degree, byMember),
		sharers: ordered.New(degree, byIPAndDevice),
	}}
}

// clone returns a copy that can be changed while s is read. The trees share their nodes until they are written.
func (s *Set) clone() Set {
	c := *s
	c.networks, c.devices, c.holders = ordered.Clone(s.networks), ordered.Clone(s.devices), ordered.Clone(s.holders)
	c.changes, c.waiting, c.admitted = ordered.Clone(s.changes), ordered.Clone(s.waiting), ordered.Clone(s.admitted)
	c.named, c.classes, c.classed = ordered.Clone(s.named), ordered.Clone(s.classes), ordered.Clone(s.classed)
	c.sharers = ordered.Clone(s.sharers)
	return c
}

// Set returns the current state. It returns the same pointer until something changes.
func (w *Writer) Set() *Set {
	if w.published == nil {
		s := w.share()
		w.published = &s
	}
	return w.published
}

// share returns a copy of the state that later changes do not affect.
func (w *Writer) share() Set {
	w.own, w.ownPools = nil, nil
	return w.s.clone()
}

// Atomically calls change, and undoes what it did if it fails.
func (w *Writer) Atomically(change func() error) error {
	before, published := w.share(), w.published
	err := change()
	if err != nil {
		w.s, w.published, w.own, w.ownPools = before, published, nil, nil
	}
	return err
}

func (w *Writer) begin(index uint64, now int64) { w.index, w.now = index, now }
func (w *Writer) touch()                        { w.published, w.s.changed, w.s.at = nil, w.index, w.now }

func (w *Writer) setControllers(all []Controller) {
	w.s.controllers, w.s.admissions = all, Admissions{new(byte)}
	w.touch()
}

// putNetwork stores a new or changed network. The data that is derived from its devices stays.
func (w *Writer) putNetwork(n *Network) {
	e := &Entry{Network: n}
	if old, ok := w.s.Network(n.ID); ok {
		w.s.sum.remove(old.Network.hash())
		w.unlinkServices(old.Network)
		*e = *old
		e.Network = n
	}
	for i := range n.Services {
		for _, ip := range n.Services[i].Addresses {
			w.s.holders.ReplaceOrInsert(holderItem{n.ID, ip.As16(), cluster})
		}
	}
	for _, h := range n.Hops {
		w.s.holders.ReplaceOrInsert(holderItem{n.ID, h.Address.As16(), cluster})
	}
	e.full = &fullPools{}
	w.s.sum.add(n.hash())
	w.s.networks.ReplaceOrInsert(e)
	w.s.trail = w.s.trail.with(n.ID)
	w.own = e
	w.touch()
}

// unlinkServices releases the addresses that the cluster has in a network: those of services, and the hops.
func (w *Writer) unlinkServices(n *Network) {
	for _, h := range n.Hops {
		w.free(n.ID, h.Address, cluster)
	}
	for i := range n.Services {
		for _, ip := range n.Services[i].Addresses {
			w.free(n.ID, ip, cluster)
		}
	}
}

// free releases an address, unless the same log entry has given it to another holder. A restore can swap addresses between services and
// devices.
func (w *Writer) free(id vl2.NetworkID, ip netip.Addr, from vl1.Address) {
	if item, ok := w.s.holders.Delete(holderItem{network: id, ip: ip.As16()}); ok && item.device != from {
		w.s.holders.ReplaceOrInsert(item)
	}
}

func (w *Writer) deleteNetwork(id vl2.NetworkID) {
	for _, d := range slices.Collect(w.s.Devices(id)) {
		w.drop(d)
	}
	if e, ok := w.s.Network(id); ok {
		w.s.sum.remove(e.Network.hash())
		w.unlinkServices(e.Network)
		w.s.networks.Delete(e)
		w.s.trail = w.s.trail.with(id)
	}
	w.own = nil
	w.touch()
}

// putDevice stores a new or changed device, and updates the indexes and counts.
func (w *Writer) putDevice(d *Device) {
	before, known := w.s.devices.ReplaceOrInsert(deviceItem{d.Network, d.Address, d})
	old := before.Device
	if known {
		w.unlink(old)
		if slices.ContainsFunc(old.Addresses, func(ip netip.Addr) bool { return !slices.Contains(d.Addresses, ip) }) {
			w.released(d.Network)
		}
	}
	w.link(d)
	w.indexName(old, d)
	w.indexClass(old, d)
	w.count(old, d)
	w.touch()
}

func (w *Writer) drop(d *Device) {
	w.unlink(d)
	w.s.devices.Delete(deviceItem{network: d.Network, address: d.Address})
	w.indexName(d, nil)
	w.indexClass(d, nil)
	w.count(d, nil)
	if len(d.Addresses) > 0 {
		w.released(d.Network)
	}
	w.touch()
}

func (w *Writer) link(d *Device) {
	h := d.hash()
	w.s.sum.add(h)
	for _, ip := range d.Addresses {
		w.s.holders.ReplaceOrInsert(holderItem{d.Network, ip.As16(), d.Address})
	}
	w.linkShared(d)
	w.s.changes.ReplaceOrInsert(orderItem{order: d.Changed, in: d.Network, device: d.Address})
	if d.Pending() {
		w.s.waits.add(h)
		w.s.waiting.ReplaceOrInsert(waitingItem(d))
	}
}

func (w *Writer) unlink(d *Device) {
	h := d.hash()
	w.s.sum.remove(h)
	for _, ip := range d.Addresses {
		w.free(d.Network, ip, d.Address)
	}
	w.unlinkShared(d)
	w.s.changes.Delete(orderItem{order: d.Changed, in: d.Network, device: d.Address})
	if d.Pending() {
		w.s.waits.remove(h)
		w.s.waiting.Delete(waitingItem(d))
	}
}

func waitingItem(d *Device) orderItem {
	return orderItem{network: d.Network, order: uint64(d.Seen), in: d.Network, device: d.Address}
}

// count updates the device counts of a network after a device has changed. The old or the new device may be nil.
func (w *Writer) count(old, d *Device) {
	was, is := numbersOf(old), numbersOf(d)
	if was == is {
		return
	}
	either := cmp.Or(d, old)
	id, a := either.Network, either.Address
	if is.authorized != was.authorized {
		w.admit(admission{a, id}, is.authorized > 0)
	}
	next := w.entry(id)
	if next == nil {
		return
	}
	next.Devices += is.devices - was.devices
	next.Authorized += is.authorized - was.authorized
	next.Pending += is.pending - was.pending
	if is.bridges != was.bridges {
		next.Bridges = slices.Clone(next.Bridges)
		i, _ := slices.BinarySearch(next.Bridges, a)
		if is.bridges > 0 {
			next.Bridges = slices.Insert(next.Bridges, i, a)
		} else {
			next.Bridges = slices.Delete(next.Bridges, i, i+1)
		}
	}
}

// admit records that a device has become authorized in a network, or no longer is.
func (w *Writer) admit(a admission, isAuthorized bool) {
	w.s.admissions = Admissions{new(byte)}
	if isAuthorized {
		w.s.admitted.ReplaceOrInsert(a)
	} else {
		w.s.admitted.Delete(a)
	}
}

// entry returns the Entry of a network for changing in place, or nil if the network does not exist.
func (w *Writer) entry(id vl2.NetworkID) *Entry {
	if w.own == nil || w.own.ID != id {
		e, ok := w.s.Network(id)
		if !ok {
			return nil
		}
		c := *e
		w.s.networks.ReplaceOrInsert(&c)
		w.s.trail = w.s.trail.with(id)
		w.own = &c
	}
	return w.own
}

// released resets the cache of full pools after an address became free.
func (w *Writer) released(id vl2.NetworkID) {
	if e := w.entry(id); e != nil {
		e.full = &fullPools{} // a new one, because readers of earlier Sets still write to the old one
	}
}

// unsharePools gives a network its own cache of full pools. A change that fills the pools may still be undone, and then earlier Sets must
// not take them for full.
func (w *Writer) unsharePools(id vl2.NetworkID) {
	e := w.entry(id)
	if e == nil || e.full == w.ownPools {
		return
	}
	w.ownPools = &fullPools{}
	for i := range e.full {
		w.ownPools[i].Store(e.full[i].Load())
	}
	e.full = w.ownPools
}

type numbers struct{ devices, authorized, pending, bridges int }

func numbersOf(d *Device) (n numbers) {
	if d == nil {
		return n
	}
	n.devices = 1
	if d.Authorized {
		n.authorized = 1
		if d.Bridge {
			n.bridges = 1
		}
	}
	if d.Pending() {
		n.pending = 1
	}
	return n
}

// change returns a copy of a device for changing, or a new device if it does not exist.
func (w *Writer) change(id vl2.NetworkID, a vl1.Address) (next *Device, known bool) {
	if d, ok := w.s.Device(id, a); ok {
		c := *d
		return &c, true
	}
	next = &Device{Network: id, Address: a, Created: w.now}
	if r := w.s.revocations; len(r) > 0 && r[len(r)-1].Threshold > w.certificateTime() {
		next.VoidUntil = r[len(r)-1].Threshold // the device may have been revoked and forgotten a moment ago
	}
	return next, false
}

func (w *Writer) store(d *Device) {
	if old, ok := w.s.Device(d.Network, d.Address); ok && sameDevice(old, d) {
		return
	}
	d.Revision++
	d.Changed = w.index
	w.putDevice(d)
}

// sameDevice compares everything but the revision and the index of the change.
func sameDevice(a, b *Device) bool {
	if a.Name != b.Name || a.Authorized != b.Authorized { // the most frequent changes need no encoding
		return false
	}
	x := *b
	x.Revision, x.Changed = a.Revision, a.Changed
	return string(appendDevice(nil, a)) == string(appendDevice(nil, &x))
}

// Expire removes old revocations and waiting devices. All members must call it at the same log entries.
func (w *Writer) Expire(index uint64, now int64) {
	w.begin(index, now)
	old := 0
	for old < len(w.s.revocations) && w.expired(&w.s.revocations[old]) {
		old++
	}
	if old > 0 {
		w.s.revocations = slices.Clone(w.s.revocations[old:])
		w.touch()
	}
	var gone []*Device
	for e := range w.s.Networks() {
		if e.Pending == 0 {
			continue
		}
		for d := range w.s.Waiting(e.ID) {
			if d.Seen >= now-WaitingExpiry {
				break
			}
			gone = append(gone, d)
		}
	}
	for _, d := range gone {
		w.drop(d)
		w.s.counters.Expired++
	}
}

// checkUnused rejects addresses that belong to a service or to another device of the network.
func (w *Writer) checkUnused(d *Device) error {
	for i, ip := range d.Addresses {
		h, ok := w.s.Holder(d.Network, ip)
		if ok && h == cluster {
			n, _ := w.s.Network(d.Network)
			if hop, isHop := n.HopAt(ip); isHop {
				return hop.refusal()
			}
			s, _ := n.Service(ip)
			return fmt.Errorf("%w address %s: service %s of network %s has it", ErrInvalid, ip, s.Name, d.Network)
		}
		if ok && h != d.Address {
			return fmt.Errorf("%w address %s: device %s of network %s has it", ErrInvalid, ip, h, d.Network)
		}
		if slices.Contains(d.Addresses[:i], ip) {
			return fmt.Errorf("%w address %s: named twice", ErrInvalid, ip)
		}
	}
	return w.checkShared(d)
}
