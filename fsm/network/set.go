package network

import (
	"bytes"
	"cmp"
	"iter"
	"net/netip"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/internal/ordered"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Set is the state of all networks at one log index. It is immutable, so any goroutine may read it without a lock. It shares unchanged data
// with earlier and later Sets. The zero value and nil are empty.
type Set struct {
	networks ordered.Tree[*Entry]
	devices  ordered.Tree[deviceItem]
	holders  ordered.Tree[holderItem]
	sharers  ordered.Tree[holderItem]
	changes  ordered.Tree[orderItem] // devices by the index of their last change
	waiting  ordered.Tree[orderItem] // pending devices of each network, by Seen
	admitted ordered.Tree[admission] // devices that are authorized anywhere
	named    ordered.Tree[nameItem]
	classes  ordered.Tree[classSize]
	classed  ordered.Tree[classMember]

	admissions Admissions
	trail      *trail // of networks; nil: unknown

	controllers []Controller // ascending by address
	revocations []Revocation // ascending by index
	sum         sum          // over all records
	waits       sum          // over pending devices
	counters    Counters
	changed     uint64 // index of the last entry that changed anything
	at          int64  // time of that entry, ms; 0 after loading a snapshot, which does not store it
}

// Entry is a network with the data that is derived from its devices.
type Entry struct {
	*Network
	Devices, Authorized, Pending int
	Bridges                      []vl1.Address // authorized ones, ascending

	full *fullPools // nil: unknown
}

// Revocation records that a device was shut out of a network.
type Revocation struct {
	Index     uint64 // of the log entry
	Network   vl2.NetworkID
	Device    vl1.Address
	Time      int64 // ms since 1970, in the log
	Threshold int64 // certificates up to this time are void, ms
}

// Counters count the effects of log entries. They are part of the replicated state.
type Counters struct {
	Seen      uint64 // devices that asked for the first time
	Evicted   uint64 // waiting devices that made room for later ones
	Expired   uint64 // waiting devices forgotten because they no longer ask
	Assigned  uint64 // addresses from pools
	Exhausted uint64 // devices that got no address because the pools were exhausted
}

type deviceItem struct {
	network vl2.NetworkID
	address vl1.Address
	*Device
}

type holderItem struct {
	network vl2.NetworkID
	ip      [16]byte // IPv4 in IPv6 form
	device  vl1.Address
}

type orderItem struct {
	network vl2.NetworkID // 0 in changes
	order   uint64
	in      vl2.NetworkID
	device  vl1.Address
}

// admission is a network in which a device is authorized.
type admission struct {
	device  vl1.Address
	network vl2.NetworkID
}

// degree is small, because each change copies a tree node.
const degree = 16

func byNetwork(a, b *Entry) bool { return a.ID < b.ID }

func byDevice(a, b deviceItem) bool {
	if a.network != b.network {
		return a.network < b.network
	}
	return a.address < b.address
}

func byAddress(a, b admission) bool {
	if a.device != b.device {
		return a.device < b.device
	}
	return a.network < b.network
}

func byIP(a, b holderItem) bool {
	if a.network != b.network {
		return a.network < b.network
	}
	return bytes.Compare(a.ip[:], b.ip[:]) < 0
}

func byOrder(a, b orderItem) bool {
	switch {
	case a.network != b.network:
		return a.network < b.network
	case a.order != b.order:
		return a.order < b.order
	case a.in != b.in:
		return a.in < b.in
	}
	return a.device < b.device
}

// emptySet is used in place of nil and the zero value.
var emptySet = NewWriter(nil).Set()

func (s *Set) get() *Set {
	if s == nil || s.networks == nil {
		return emptySet
	}
	return s
}

// Empty reports whether the Set has no networks, controllers, revocations or counts.
func (s *Set) Empty() bool {
	s = s.get()
	return s.networks.Len() == 0 && len(s.controllers) == 0 && len(s.revocations) == 0 && s.counters == (Counters{})
}

// Changed returns the index of the last log entry that changed anything here.
func (s *Set) Changed() uint64 { return s.get().changed }

// ChangedAt returns the time of that entry, in ms since 1970; 0: unknown.
func (s *Set) ChangedAt() int64 { return s.get().at }

// Counters returns the current counters.
func (s *Set) Counters() Counters { return s.get().counters }

// Len returns the number of networks and of devices in them.
func (s *Set) Len() (networks, devices int) { return s.get().networks.Len(), s.get().devices.Len() }

// Network returns a network.
func (s *Set) Network(id vl2.NetworkID) (*Entry, bool) {
	key := searchKeys.Get().(*Entry)
	defer searchKeys.Put(key)
	key.ID = id
	return s.get().networks.Get(key)
}

// searchKeys spares each request and each change of a device the allocation of a whole network.
var searchKeys = sync.Pool{New: func() any { return &Entry{Network: new(Network)} }}

// Networks yields all networks, ascending by ID.
func (s *Set) Networks() iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) { s.get().networks.Ascend(yield) }
}

// Device returns a device in a network.
func (s *Set) Device(id vl2.NetworkID, a vl1.Address) (*Device, bool) {
	item, ok := s.get().devices.Get(deviceItem{network: id, address: a})
	return item.Device, ok
}

// DeviceOrEmpty returns a device, or an empty one with revision 0 if the network does not have it.
func (s *Set) DeviceOrEmpty(id vl2.NetworkID, a vl1.Address) *Device {
	if d, ok := s.Device(id, a); ok {
		return d
	}
	return &Device{Network: id, Address: a}
}

// Label returns the device as messages name it: "device 8a1b2c3d4e (laptop)".
func (d *Device) Label() string {
	if d.Name == "" {
		return "device " + d.Address.String()
	}
	return "device " + d.Address.String() + " (" + d.Name + ")"
}

// Admissions is a comparable token. Sets with equal tokens authorize the same devices and have the same controllers.
type Admissions struct{ *byte }

// Admissions returns the token of this Set.
func (s *Set) Admissions() Admissions { return s.get().admissions }

// Authorizes reports whether a device is authorized in any network.
func (s *Set) Authorizes(a vl1.Address) bool {
	for range s.Authorizing(a) {
		return true
	}
	return false
}

// Authorizing yields the networks in which a device is authorized, ascending.
func (s *Set) Authorizing(a vl1.Address) iter.Seq[vl2.NetworkID] {
	return func(yield func(vl2.NetworkID) bool) {
		s.get().admitted.AscendGreaterOrEqual(admission{device: a}, func(i admission) bool { return i.device == a && yield(i.network) })
	}
}

// Devices yields the devices of a network, ascending by address.
func (s *Set) Devices(id vl2.NetworkID) iter.Seq[*Device] { return s.DevicesFrom(id, 0) }

// DevicesFrom is like Devices, but starts at address a.
func (s *Set) DevicesFrom(id vl2.NetworkID, a vl1.Address) iter.Seq[*Device] {
	return func(yield func(*Device) bool) {
		s.get().devices.AscendGreaterOrEqual(deviceItem{network: id, address: a}, func(i deviceItem) bool {
			return i.network == id && yield(i.Device)
		})
	}
}

// Waiting yields the pending devices of a network, oldest request first.
func (s *Set) Waiting(id vl2.NetworkID) iter.Seq[*Device] {
	return func(yield func(*Device) bool) {
		s.get().waiting.AscendGreaterOrEqual(orderItem{network: id}, func(i orderItem) bool {
			d, ok := s.Device(id, i.device)
			return i.network == id && (!ok || yield(d))
		})
	}
}

// ChangedDevices yields the existing devices that were changed after index, in the order of their changes.
func (s *Set) ChangedDevices(index uint64) iter.Seq[*Device] {
	return func(yield func(*Device) bool) {
		s.get().changes.AscendGreaterOrEqual(orderItem{order: index + 1}, func(i orderItem) bool {
			d, ok := s.Device(i.in, i.device)
			return !ok || yield(d)
		})
	}
}

// Holder returns the device of a network that has an IP address; 0: a service or a [Hop] has it.
func (s *Set) Holder(id vl2.NetworkID, ip netip.Addr) (vl1.Address, bool) {
	item, ok := s.get().holders.Get(holderItem{network: id, ip: ip.As16()})
	if item.device == severalHolders { // see [Set.Sharers]
		return 0, false
	}
	return item.device, ok
}

// Controllers returns the additional identities that the cluster serves, sorted by address. The caller must not change them.
func (s *Set) Controllers() []Controller { return s.get().controllers }

// Controller returns the additional identity with an address.
func (s *Set) Controller(a vl1.Address) (*Controller, bool) {
	if i, ok := findController(s.Controllers(), a); ok {
		return &s.controllers[i], true
	}
	return nil, false
}

func findController(all []Controller, a vl1.Address) (i int, ok bool) {
	return slices.BinarySearchFunc(all, a, func(c Controller, a vl1.Address) int { return cmp.Compare(c.Identity.Address, a) })
}

// controls reports whether a controller has networks.
func (s *Set) controls(a vl1.Address) (yes bool) {
	s.networks.AscendGreaterOrEqual(&Entry{Network: &Network{ID: vl2.MakeNetworkID(a, 0)}}, func(e *Entry) bool {
		yes = e.ID.Controller() == a
		return false
	})
	return yes
}

// Revocations returns the unexpired revocations that were made after index, sorted by index. The caller must not change them.
func (s *Set) Revocations(index uint64) []Revocation {
	r := s.get().revocations
	i, _ := slices.BinarySearchFunc(r, index+1, func(r Revocation, index uint64) int { return cmp.Compare(r.Index, index) })
	return r[i:]
}
