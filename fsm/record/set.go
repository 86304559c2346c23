package record

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"iter"
	"slices"
	"strings"
	"unique"

	"github.com/rootd/rootd/transport/vl2"
)

// Limits of a record, in bytes.
const (
	MaxKey   = 32 << 10
	MaxValue = 256 << 10
)

// Gateways is the collection with the health of the gateways of networks.
const Gateways = "gateways"

// HopUsers is the collection with the routes through gateways that each device may hold.
const HopUsers = "hop-users"

// MaxHopUsers is the limit of [HopUsers] in one network: the number of devices that a member remembers.
const MaxHopUsers = 2_000_000

// The collections that say when devices were last seen. Package lastseen defines their values.
const (
	LastSeen       = "last-seen"
	LastSeenLedger = "last-seen.ledger"
)

// Record is one row of the table. It is immutable once it is in a [Set].
type Record struct {
	Collection string
	Key        string
	Network    vl2.NetworkID // with which it is deleted; 0: it belongs to the cluster
	Value      string

	version  Version
	priority uint64
}

// IsPresence reports whether a record only says when devices were last seen.
func (r *Record) IsPresence() bool { return r.Collection == LastSeen || r.Collection == LastSeenLedger }

// Version identifies the contents of some records. It is the sum of their hashes, and zero for none.
type Version [2]uint64

func (v Version) plus(o Version) Version  { return Version{v[0] + o[0], v[1] + o[1]} }
func (v Version) minus(o Version) Version { return Version{v[0] - o[0], v[1] - o[1]} }

// Version returns the version of a record in a set, or of nil.
func (r *Record) Version() Version {
	if r == nil {
		return Version{}
	}
	return r.version
}

// prioritySeed differs between processes, so nobody can choose keys that make a tree deep. The shape is no part of the state.
var prioritySeed = maphash.MakeSeed()

// hashed returns a copy that can be put into a tree.
func (r Record) hashed() *Record {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 512), uint64(r.Network))
	for _, text := range []string{r.Collection, r.Key, r.Value} {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(text))), text...)
	}
	sum := sha256.Sum256(b)
	r.Collection = unique.Make(r.Collection).Value() // millions of records can share it
	r.version = Version{binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])}
	r.priority = maphash.Comparable(prioritySeed, [2]string{r.Collection, r.Key})
	return &r
}

func compareKeys(r *Record, collection, key string) int {
	if r.Collection != collection {
		return strings.Compare(r.Collection, collection)
	}
	return strings.Compare(r.Key, key)
}

var (
	byKey     order = func(a, b *Record) int { return compareKeys(a, b.Collection, b.Key) }
	byNetwork order = func(a, b *Record) int { return cmp.Or(cmp.Compare(a.Network, b.Network), byKey(a, b)) }
)

// Set is the table at one log index. It is immutable, and shares unchanged records with earlier sets. nil is the empty set.
type Set struct {
	byKey     *node
	byNetwork *node // without the records of the cluster, of which each change adds some to the audit log
	version   Version
	presence  Version // of the records for which [Record.IsPresence] is true
}

func (s *Set) get() Set {
	if s == nil {
		return Set{}
	}
	return *s
}

// Len returns the number of all records.
func (s *Set) Len() int { return s.get().byKey.len() }

// Version identifies all records.
func (s *Set) Version() Version { return s.get().version }

// VersionWithoutPresence identifies the records for which [Record.IsPresence] is false.
func (s *Set) VersionWithoutPresence() Version { return s.get().version.minus(s.get().presence) }

// Get returns a record, or nil. It allocates nothing.
func (s *Set) Get(collection, key string) *Record {
	for n := s.get().byKey; n != nil; {
		switch c := compareKeys(n.record, collection, key); {
		case c > 0:
			n = n.left
		case c < 0:
			n = n.right
		default:
			return n.record
		}
	}
	return nil
}

// All yields all records, by collection and key.
func (s *Set) All() iter.Seq[*Record] {
	return func(yield func(*Record) bool) { byKey.ascend(s.get().byKey, &Record{}, yield) }
}

// In yields the records of a collection, by key.
func (s *Set) In(collection string) iter.Seq[*Record] { return s.From(collection, "") }

// From is [Set.In], but begins at a key.
func (s *Set) From(collection, key string) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		byKey.ascend(s.get().byKey, &Record{Collection: collection, Key: key}, func(r *Record) bool {
			return r.Collection == collection && yield(r)
		})
	}
}

// Backward is [Set.In] in the opposite order.
func (s *Set) Backward(collection string) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		byKey.descend(s.get().byKey, &Record{Collection: collection + "\x00"}, func(r *Record) bool {
			return r.Collection == collection && yield(r)
		})
	}
}

// InNetwork yields the records of a collection that belong to a network, by key.
func (s *Set) InNetwork(collection string, id vl2.NetworkID) iter.Seq[*Record] {
	return func(yield func(*Record) bool) {
		compare, root := s.treeOf(id)
		compare.ascend(root, &Record{Network: id, Collection: collection}, func(r *Record) bool {
			if r.Collection != collection || r.Network != id {
				return r.Collection == collection && id == 0
			}
			return yield(r)
		})
	}
}

// treeOf returns the tree in which to look for the records of a network. Those of the cluster have others between them.
func (s *Set) treeOf(id vl2.NetworkID) (order, *node) {
	if id == 0 {
		return byKey, s.get().byKey
	}
	return byNetwork, s.get().byNetwork
}

// Count returns the number of records that [Set.InNetwork] yields, without visiting them.
func (s *Set) Count(collection string, id vl2.NetworkID) int {
	first, next := &Record{Network: id, Collection: collection}, &Record{Network: id, Collection: collection + "\x00"}
	compare, root := s.treeOf(id)
	sizeOf := (*node).len
	if id == 0 {
		sizeOf = (*node).lenOfCluster
	}
	return compare.countBefore(root, next, sizeOf) - compare.countBefore(root, first, sizeOf)
}

// VersionOf identifies the records of a collection. It visits all of them.
func (s *Set) VersionOf(collection string) (v Version) {
	for r := range s.In(collection) {
		v = v.plus(r.version)
	}
	return v
}

// Diff yields the records that differ in another set, by collection and key. One that a set lacks is nil. If one set was made from the
// other, the time grows only with the number of changes.
func (s *Set) Diff(next *Set) iter.Seq2[*Record, *Record] {
	return func(yield func(old, next *Record) bool) { byKey.diff(s.get().byKey, next.get().byKey, yield) }
}

// ChangesTo returns the changes that turn this set into another.
func (s *Set) ChangesTo(next *Set) (changes []Record) {
	for old, r := range s.Diff(next) {
		if r == nil {
			r = &Record{Collection: old.Collection, Key: old.Key}
		}
		changes = append(changes, Record{Collection: r.Collection, Key: r.Key, Network: r.Network, Value: r.Value})
	}
	return changes
}

// With returns the set after some changes. A change without a value deletes its record. If nothing differs, the result is s.
func (s *Set) With(changes ...Record) *Set {
	next := s.get()
	var added []*Record
	for _, change := range lastOfEachKey(changes) {
		old := s.Get(change.Collection, change.Key)
		if old != nil && old.Value == change.Value && old.Network == change.Network {
			continue
		}
		if old != nil {
			next.subtract(old)
			if isReplaced := change.Value != "" && change.Network == old.Network; !isReplaced {
				next.remove(old)
			}
		}
		if change.Value != "" {
			added = append(added, change.hashed())
		}
	}
	next.put(added)
	if next == s.get() {
		return s
	}
	return &next
}

// lastOfEachKey returns the changes that no later one overrides, by collection and key.
func lastOfEachKey(changes []Record) []*Record {
	latestFirst := make([]*Record, 0, len(changes))
	for i := range slices.Backward(changes) {
		latestFirst = append(latestFirst, &changes[i])
	}
	slices.SortStableFunc(latestFirst, byKey)
	return slices.CompactFunc(latestFirst, func(a, b *Record) bool { return byKey(a, b) == 0 })
}

// put takes records by collection and key, and adds them to the trees and the versions. It changes the slice.
func (s *Set) put(records []*Record) {
	for _, r := range records {
		s.version = s.version.plus(r.version)
		if r.IsPresence() {
			s.presence = s.presence.plus(r.version)
		}
	}
	s.byKey = byKey.put(s.byKey, records)
	ofNetworks := slices.DeleteFunc(records, func(r *Record) bool { return r.Network == 0 })
	slices.SortFunc(ofNetworks, byNetwork)
	s.byNetwork = byNetwork.put(s.byNetwork, ofNetworks)
}

// subtract takes a record out of the versions.
func (s *Set) subtract(r *Record) {
	s.version = s.version.minus(r.version)
	if r.IsPresence() {
		s.presence = s.presence.minus(r.version)
	}
}

// remove takes a record out of the trees.
func (s *Set) remove(r *Record) {
	s.byKey = byKey.remove(s.byKey, r)
	if r.Network != 0 {
		s.byNetwork = byNetwork.remove(s.byNetwork, r)
	}
}

// WithoutNetwork returns the set without the records of a network, whatever their collection.
func (s *Set) WithoutNetwork(id vl2.NetworkID) *Set {
	var deletions []Record
	compare, root := s.treeOf(id)
	compare.ascend(root, &Record{Network: id}, func(r *Record) bool {
		if r.Network == id {
			deletions = append(deletions, Record{Collection: r.Collection, Key: r.Key})
		}
		return r.Network == id || id == 0
	})
	return s.With(deletions...)
}
