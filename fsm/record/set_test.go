package record

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/transport/vl2"
)

// model is a set as a map from "collection key" to "network value".
type model map[string]string

func (m model) put(r *Record) {
	if key := r.Collection + " " + r.Key; r.Value == "" {
		delete(m, key)
	} else {
		m[key] = fmt.Sprint(uint64(r.Network), " ", r.Value)
	}
}

func modelOf(s *Set) model {
	m := model{}
	for r := range s.All() {
		m.put(r)
	}
	return m
}

var collections = []string{"a", "ab", "b"}

func changes() *rapid.Generator[Record] {
	return rapid.Custom(func(t *rapid.T) Record {
		return Record{
			Collection: rapid.SampledFrom(collections).Draw(t, "collection"), Key: rapid.StringMatching("[xyz]{0,2}").Draw(t, "key"),
			Network: vl2.NetworkID(rapid.IntRange(0, 2).Draw(t, "network")), Value: rapid.SampledFrom([]string{"", "1", "2"}).Draw(t, "value"),
		}
	})
}

func TestSetAgreesWithAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s *Set
		want := model{}
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			before, wantBefore := s, maps.Clone(want)
			batch := rapid.SliceOfN(changes(), 0, 10).Draw(t, "changes")
			s = s.With(batch...)
			for i := range batch {
				want.put(&batch[i])
			}
			if !maps.Equal(modelOf(s), want) || s.Len() != len(want) || !maps.Equal(modelOf(before), wantBefore) {
				t.Fatalf("got %v, want %v; the set before has %v, want %v", modelOf(s), want, modelOf(before), wantBefore)
			}
			if same := maps.Equal(want, wantBefore); same != (s.Version() == before.Version()) || same != (before.ChangesTo(s) == nil) {
				t.Fatalf("from %v to %v: the versions or the changes disagree", wantBefore, want)
			}
			if maps.Equal(want, wantBefore) && s != before {
				t.Fatalf("changes without an effect on %v have made a new set", want)
			}
			if replayed := before.With(before.ChangesTo(s)...); replayed.Version() != s.Version() {
				t.Fatalf("the changes lead to %v, want %v", modelOf(replayed), want)
			}
			checkIndexes(t, s)
		}
	})
}

func checkIndexes(t *rapid.T, s *Set) {
	all := slices.Collect(s.All())
	if !slices.IsSortedFunc(all, byKey) {
		t.Fatal("the records are out of order")
	}
	for id := range vl2.NetworkID(3) {
		left := s.Len()
		for _, collection := range collections {
			want := slices.DeleteFunc(slices.Clone(all), func(r *Record) bool { return r.Collection != collection || r.Network != id })
			if got := slices.Collect(s.InNetwork(collection, id)); !slices.Equal(got, want) || s.Count(collection, id) != len(want) {
				t.Fatalf("%s in network %d: %d records, count %d; want %d", collection, id, len(got), s.Count(collection, id), len(want))
			}
			left -= len(want)
		}
		if got := s.WithoutNetwork(id).Len(); got != left {
			t.Fatalf("%d records without network %d, want %d", got, id, left)
		}
	}
}

func filled(n int) (s *Set) {
	for i := range n {
		s = s.With(Record{Collection: "a", Key: fmt.Sprintf("%08d", i), Value: "1"})
	}
	return s
}

// Keys that come in order must not make a list of the tree, and a difference must not visit the records that both sets share.
func TestOneChangeIsCheap(t *testing.T) {
	s := filled(10_000)
	next := s.With(Record{Collection: "a", Key: "00005000x", Value: "2"})
	comparisons := 0
	counting := order(func(a, b *Record) int {
		comparisons++
		return byKey(a, b)
	})
	counting.diff(s.byKey, next.byKey, func(_, _ *Record) bool { return true })
	if comparisons > 1000 {
		t.Errorf("%d comparisons for one difference", comparisons)
	}
	if allocations := testing.AllocsPerRun(10, func() { s.Get("a", "00005000") }); allocations > 0 {
		t.Errorf("Get allocates %v times", allocations)
	}
}

// The leader writes a record for each device that comes online, thousands in one entry.
func TestManyChangesShareTheirPaths(t *testing.T) {
	const count = 5000
	s, changes := filled(count), make([]Record, count)
	for i := range changes {
		changes[i] = Record{Collection: "a", Key: fmt.Sprintf("%08dx", i), Value: "2"}
	}
	if allocations := testing.AllocsPerRun(1, func() { s.With(changes...) }) / count; allocations > 8 {
		t.Errorf("%.1f allocations for each change, want 8 at most", allocations)
	}
}

func TestConditions(t *testing.T) {
	s := filled(2)
	one, all := s.Get("a", "00000000").Version(), s.VersionOf("a")
	added := s.With(Record{Collection: "a", Key: "new", Value: "1"})
	for name, c := range map[string]struct {
		Condition
		before, after bool
	}{
		"another record": {Condition{Collection: "a", Key: "00000000", Version: one}, true, true},
		"absent":         {Condition{Collection: "a", Key: "new"}, true, false},
		"collection":     {Condition{Collection: "a", Whole: true, Version: all}, true, false},
		"empty":          {Condition{Collection: "b", Whole: true}, true, true},
		"other version":  {Condition{Collection: "a", Key: "00000001", Version: one}, false, false},
	} {
		if before, after := c.Holds(s), c.Holds(added); before != c.before || after != c.after {
			t.Errorf("%s: holds %v before and %v after an addition, want %v and %v", name, before, after, c.before, c.after)
		}
	}
}
