package network

import (
	"iter"
	"slices"

	"github.com/rootd/rootd/transport/vl2"
)

// trail lists the networks whose entries were replaced, the latest first. Sets share it with those that they were made from. So the
// difference between two of them is found without reading all networks. It is immutable, and not a part of the replicated state.
type trail struct {
	network vl2.NetworkID
	length  int
	before  *trail // nil: nothing earlier is known
}

// maxTrail limits the memory of a trail. A comparison across its start reads all networks.
const maxTrail = 4096

func (t *trail) with(id vl2.NetworkID) *trail {
	if t == nil || t.length == maxTrail {
		return &trail{network: id, length: 1}
	}
	return &trail{id, t.length + 1, t}
}

// since returns the networks that were added after an earlier trail, ascending. ok is false if it does not lead there.
func (t *trail) since(earlier *trail) (ids []vl2.NetworkID, ok bool) {
	for ; t != nil && t != earlier; t = t.before {
		ids = append(ids, t.network)
	}
	slices.Sort(ids)
	return slices.Compact(ids), t != nil
}

// ChangedNetworks yields the entries that differ from those of another Set, ascending by ID. One that a Set lacks is nil. An entry differs
// after a change of the settings, and when a device was added, removed, authorized or shut out. [Set.ChangedDevices] has the other changes.
func (s *Set) ChangedNetworks(old *Set) iter.Seq2[*Entry, *Entry] {
	return func(yield func(was, is *Entry) bool) {
		ids, ok := s.get().trail.since(old.get().trail)
		if !ok {
			s.compareAllNetworks(old, yield)
			return
		}
		for _, id := range ids {
			was, _ := old.Network(id)
			is, _ := s.Network(id)
			if was != is && !yield(was, is) {
				return
			}
		}
	}
}

func (s *Set) compareAllNetworks(old *Set, yield func(was, is *Entry) bool) {
	before := slices.Collect(old.Networks())
	for is := range s.Networks() {
		for ; len(before) > 0 && before[0].ID < is.ID; before = before[1:] {
			if !yield(before[0], nil) {
				return
			}
		}
		var was *Entry
		if len(before) > 0 && before[0].ID == is.ID {
			was, before = before[0], before[1:]
		}
		if was != is && !yield(was, is) {
			return
		}
	}
	for _, was := range before {
		if !yield(was, nil) {
			return
		}
	}
}
