package network

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash/fnv"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The index of classes lets a check read a few devices in place of many that are alike. It is derived, and no part of the stored state.

// Class is the devices of a network that have the same state of access, tags, capabilities, groups and versions of IP. Either all of
// them have an owner, or none has. Their names, addresses and owners differ.
type Class struct {
	set *Set
	classSize
}

type classKey struct {
	network vl2.NetworkID
	hash    uint64
}

func (a classKey) less(b classKey) bool {
	if a.network != b.network {
		return a.network < b.network
	}
	return a.hash < b.hash
}

type classSize struct {
	classKey
	size int
}

// classMember is a device in its class.
type classMember struct {
	classKey
	order uint64 // the bucket of the owner, and then the address of the device
}

func byClass(a, b classSize) bool { return a.less(b.classKey) }

func byMember(a, b classMember) bool {
	if a.classKey != b.classKey {
		return a.less(b.classKey)
	}
	return a.order < b.order
}

// classRoom is enough for the traits of most devices, which then stay on the stack.
const classRoom = 128

// appendTraits appends what the devices of a class have in common.
func appendTraits(b []byte, d *Device) []byte {
	hasV4, hasV6 := slices.ContainsFunc(d.Addresses, netip.Addr.Is4), slices.ContainsFunc(d.Addresses, netip.Addr.Is6)
	var flags byte
	for i, isSet := range [...]bool{d.Authorized, d.Pending(), d.Bridge, d.NoAutoAssign, d.Owner != "", hasV4, hasV6} {
		if isSet {
			flags |= 1 << i
		}
	}
	b = append(b, flags, byte(len(d.Tags)), byte(len(d.Capabilities)))
	for _, t := range d.Tags {
		b = binary.BigEndian.AppendUint64(b, uint64(t.ID)<<32|uint64(t.Value))
	}
	for _, id := range d.Capabilities {
		b = binary.BigEndian.AppendUint32(b, id)
	}
	for _, group := range d.Groups() {
		b = append(binary.AppendUvarint(b, uint64(len(group))), group...)
	}
	return b
}

// classKeyOf uses a strong hash, because two classes with one key would hide each other from the checks.
func classKeyOf(d *Device) classKey {
	sum := sha256.Sum256(appendTraits(make([]byte, 0, classRoom), d))
	return classKey{d.Network, binary.BigEndian.Uint64(sum[:])}
}

// ownerBucket hashes an owner without case, and without the login that may follow a subject. The result has 24 bits.
func ownerBucket(owner string) uint64 {
	person, _, _ := strings.Cut(owner, " (")
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(strings.ToLower(person))) // it never fails
	return uint64(hash.Sum32() >> 8)
}

// Classes yields the classes of a network. Their order is the same at all members.
func (s *Set) Classes(id vl2.NetworkID) iter.Seq[Class] {
	return func(yield func(Class) bool) {
		s.get().classes.AscendGreaterOrEqual(classSize{network: id}, func(c classSize) bool {
			return c.network == id && yield(Class{s.get(), c})
		})
	}
}

// ClassOf returns the class that a device has, or would have if it were in the Set.
func (s *Set) ClassOf(d *Device) Class {
	key := classKeyOf(d)
	found, _ := s.get().classes.Get(classSize{classKey: key})
	return Class{s.get(), classSize{key, found.size}}
}

// Len returns the number of devices.
func (c Class) Len() int { return c.size }

// Devices yields the devices. Those of one owner are ascending by address.
func (c Class) Devices() iter.Seq[*Device] { return c.between(0, 1<<64-1) }

// OwnedLike yields the devices that may have an owner. The caller compares the names by its own rules.
func (c Class) OwnedLike(owner string) iter.Seq[*Device] {
	first := ownerBucket(owner) << addressBits
	return c.between(first, first|(1<<addressBits-1))
}

func (c Class) between(first, last uint64) iter.Seq[*Device] {
	return func(yield func(*Device) bool) {
		c.set.classed.AscendGreaterOrEqual(classMember{c.classKey, first}, func(m classMember) bool {
			if m.classKey != c.classKey || m.order > last {
				return false
			}
			d, _ := c.set.Device(c.network, vl1.Address(m.order&(1<<addressBits-1)))
			return yield(d)
		})
	}
}

// indexClass follows the change of a device. The old or the new device may be nil.
func (w *Writer) indexClass(old, d *Device) {
	if old != nil && d != nil && old.Owner == d.Owner && haveSameTraits(old, d) {
		return
	}
	if old != nil {
		m := classMemberOf(old)
		w.s.classed.Delete(m)
		w.resizeClass(m.classKey, -1)
	}
	if d != nil {
		m := classMemberOf(d)
		w.s.classed.ReplaceOrInsert(m)
		w.resizeClass(m.classKey, 1)
	}
}

func haveSameTraits(a, b *Device) bool {
	return bytes.Equal(appendTraits(make([]byte, 0, classRoom), a), appendTraits(make([]byte, 0, classRoom), b))
}

func classMemberOf(d *Device) classMember {
	return classMember{classKeyOf(d), ownerBucket(d.Owner)<<addressBits | uint64(d.Address)}
}

func (w *Writer) resizeClass(key classKey, by int) {
	old, _ := w.s.classes.Get(classSize{classKey: key})
	next := classSize{key, old.size + by}
	if next.size == 0 {
		w.s.classes.Delete(next)
	} else {
		w.s.classes.ReplaceOrInsert(next)
	}
}
