package crossplanet

import (
	"cmp"
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

const (
	// MaxInTable is the number of pairs that a member keeps for all phones. Those of offline phones give way first.
	MaxInTable = 250_000
	keptFree   = MaxInTable / 10

	maxPopular = 8
	leastUsers = 2
)

// Table counts the pairs of a member, and keeps those of offline phones. The zero value is ready. One goroutine calls its methods, except
// for the counts. Any goroutine may use the [Pairs] of a phone.
type Table struct {
	pairs   atomic.Int64
	refused atomic.Uint64

	offline list.List // of *Pairs, the oldest first
	entries map[vl1.Address]*list.Element

	mu       sync.Mutex          // guards what follows
	users    map[vl1.Address]int // the number of phones that have used a computer
	top      []vl1.Address
	rankedAt int64
}

// Len returns the number of pairs.
func (t *Table) Len() int { return int(t.pairs.Load()) }

// Refused counts the packets of allowed pairs for which there was no room.
func (t *Table) Refused() uint64 { return t.refused.Load() }

// Open returns the pairs of a phone that has come online.
func (t *Table) Open(phone vl1.Address) *Pairs {
	e := t.entries[phone]
	if e == nil {
		return &Pairs{table: t, phone: phone}
	}
	delete(t.entries, phone)
	return t.offline.Remove(e).(*Pairs) //nolint:forcetypeassert // the list has nothing else
}

// Close keeps the pairs of a phone that has gone offline. The caller must not use them again.
func (t *Table) Close(ps *Pairs) {
	if len(ps.all) == 0 {
		return
	}
	if t.entries == nil {
		t.entries = map[vl1.Address]*list.Element{}
	}
	t.entries[ps.phone] = t.offline.PushBack(ps)
}

// Trim drops the phones that have been offline for longest, until there is room for new pairs.
func (t *Table) Trim() { t.trimTo(MaxInTable - keptFree) }

// Clear drops all offline phones.
func (t *Table) Clear() { t.trimTo(0) }

func (t *Table) trimTo(pairs int) {
	for t.Len() > pairs && t.offline.Len() > 0 {
		oldest := t.offline.Front().Value.(*Pairs) //nolint:forcetypeassert // the list has nothing else
		for _, p := range t.Open(oldest.phone).all {
			t.remove(p)
		}
	}
}

func (t *Table) hasRoom() bool { return t.Len() < MaxInTable }

func (t *Table) remove(p *pair) {
	t.pairs.Add(-1)
	if !p.wasUsed {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.users[p.computer]--
	if t.users[p.computer] == 0 {
		delete(t.users, p.computer)
	}
}

func (t *Table) addUser(computer vl1.Address) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.users == nil {
		t.users = map[vl1.Address]int{}
	}
	t.users[computer]++
}

// popular returns the computers that most phones have used. The caller must not change the list.
func (t *Table) popular(now int64) []vl1.Address {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rankedAt != 0 && now-t.rankedAt < planEvery {
		return t.top
	}
	var all []vl1.Address
	for computer, users := range t.users {
		if users >= leastUsers {
			all = append(all, computer)
		}
	}
	slices.SortFunc(all, func(a, b vl1.Address) int { return cmp.Or(cmp.Compare(t.users[b], t.users[a]), cmp.Compare(a, b)) })
	t.top, t.rankedAt = slices.Clone(all[:min(len(all), maxPopular)]), now
	return t.top
}
