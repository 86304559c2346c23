package session

import (
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/transport/vl1"
)

// TestRelaysNeedFewLines: a relay reads the start of a session up to the address, and its first path. These fields must be in as few cache
// lines as possible. The header that the runtime adds to objects of more than 512 bytes shifts them.
func TestRelaysNeedFewLines(t *testing.T) {
	const line = 64
	s := NewTable(1).Insert(&Session{}) // on the heap
	at := func(p unsafe.Pointer) uintptr { return uintptr(p) % line }
	if head := unsafe.Offsetof(s.ID) + unsafe.Sizeof(s.ID.Address); at(unsafe.Pointer(s))+head > line {
		t.Errorf("the head of a session begins at byte %d of a cache line and has %d bytes: it does not fit into it", at(unsafe.Pointer(s)), head)
	}
	if n := at(unsafe.Pointer(&s.First)); n != 0 {
		t.Errorf("the first path begins at byte %d of a cache line", n)
	}
	if size, most := unsafe.Sizeof(s.First), uintptr(3*line); size > most {
		t.Errorf("a path has %d bytes, more than %d", size, most)
	}
	if size, most := unsafe.Sizeof(*s), uintptr(640-8); size > most { // a size class of the runtime, less the header
		t.Errorf("a session has %d bytes, more than %d", size, most)
	}
}

// TestFirstPathIsGivenOutOnce: other goroutines may still use a path that was replaced or has expired.
func TestFirstPathIsGivenOutOnce(t *testing.T) {
	s := &Session{}
	from := func(port uint16) Origin {
		return Origin{Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, 1}), port)}
	}
	first, _ := s.HeardFrom(from(1), 1, 0)
	if first != &s.First {
		t.Error("the first path is not in the session")
	}
	if again, _ := s.HeardFrom(from(1), 2, 0); again != first {
		t.Error("the first path is not found again")
	}
	if gone := s.Expire(2 * PathExpiry); gone != 1 {
		t.Fatalf("%d paths expired, want 1", gone)
	}
	if second, _ := s.HeardFrom(from(2), 3, 2*PathExpiry); second == first || first.Origin != from(1) {
		t.Error("the memory of the first path was used again")
	}
}

// neighbours returns n addresses of one shard.
func neighbours(n int) (as []vl1.Address) {
	for a := vl1.Address(1); len(as) < n; a++ {
		if HashAddress(a)%Shards == 7 {
			as = append(as, a)
		}
	}
	return as
}

// TestSessionTableIsAMap: sessions are inserted, removed and inserted again in a shard that grows and is rebuilt.
func TestSessionTableIsAMap(t *testing.T) {
	as := neighbours(80)
	rapid.Check(t, func(t *rapid.T) {
		most := rapid.IntRange(1, len(as)+1).Draw(t, "most")
		tab, model := NewTable(most), map[vl1.Address]*Session{}
		gone := map[vl1.Address]*Session{}
		for range rapid.IntRange(0, 300).Draw(t, "steps") {
			a := rapid.SampledFrom(as).Draw(t, "address")
			if rapid.Bool().Draw(t, "insert") {
				s := &Session{ID: vl1.Identity{Address: a}}
				got, old := tab.Insert(s), model[a]
				switch {
				case old != nil:
					s = old
				case len(model) >= most:
					s = nil
				default:
					model[a] = s
				}
				if got != s {
					t.Fatalf("insert returned %p, want %p", got, s)
				}
			} else if s := model[a]; s != nil {
				tab.Remove(s)
				delete(model, a)
				gone[a] = s
			} else if s := gone[a]; s != nil {
				tab.Remove(s) // again
			}
			if s := gone[a]; s != nil && model[a] != nil {
				tab.Remove(s) // the same address, but not the session in the table
			}
			if got := tab.Get(a); got != model[a] {
				t.Fatalf("get returned %p, want %p", got, model[a])
			}
		}
		for _, a := range as {
			if got := tab.Get(a); got != model[a] {
				t.Fatalf("get returned %p at the end, want %p", got, model[a])
			}
		}
		all := map[vl1.Address]*Session{}
		for i := range Shards {
			tab.Each(i, func(s *Session) { all[s.ID.Address] = s })
		}
		if !maps.Equal(all, model) || tab.Len() != len(model) {
			t.Fatalf("%d sessions, counted %d, want %d", len(all), tab.Len(), len(model))
		}
	})
}

// TestSessionsBesideWriters: readers find every session in the table, and never a wrong one, while others of the shard are inserted and
// removed.
func TestSessionsBesideWriters(t *testing.T) {
	as := neighbours(300)
	stay, come := as[:20], as[20:]
	tab := NewTable(len(as))
	for _, a := range stay {
		tab.Insert(&Session{ID: vl1.Identity{Address: a}})
	}
	var wg sync.WaitGroup
	var done atomic.Bool
	for range 2 {
		wg.Go(func() {
			for !done.Load() {
				for _, a := range stay {
					if s := tab.Get(a); s == nil || s.ID.Address != a {
						t.Errorf("%v: got %v", a, s)
						return
					}
				}
				for _, a := range come {
					if s := tab.Get(a); s != nil && s.ID.Address != a {
						t.Errorf("%v: got the session of %v", a, s.ID.Address)
						return
					}
				}
			}
		})
	}
	for n := 1; n <= len(come); n++ { // more at a time, so that arrays grow
		for _, a := range come[:n] {
			tab.Insert(&Session{ID: vl1.Identity{Address: a}})
		}
		for _, a := range come[:n] {
			tab.Remove(tab.Get(a))
		}
	}
	done.Store(true)
	wg.Wait()
	if n := tab.Len(); n != len(stay) {
		t.Errorf("%d sessions, want %d", n, len(stay))
	}
}

// TestTCPStays: a client behind a TCP connection cannot go to another member.
func TestTCPStays(t *testing.T) {
	for _, tcp := range []bool{false, true} {
		s := &Session{}
		from := Origin{Addr: netip.MustParseAddrPort("192.0.2.1:9993"), TCP: tcp}
		at, _ := s.HeardFrom(from, 1, 1000)
		at.EchoID.Store(7)
		s.Confirm(from, 7, 1000)
		if s.Movable(false, 1000) == tcp {
			t.Errorf("TCP %v: movable %v", tcp, !tcp)
		}
	}
}
