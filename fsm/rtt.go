package fsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
)

// RTTs has the measured round trips between members and networks of peers, set by [RoundTrips]. It is immutable.
//
// A row is the measurement of one member for one area. Rows are stored in 4096 shards by a hash of the area, with at most 64 rows
// each; a new row replaces an old one. So there are at most 262,144 rows, and a change copies three small arrays.
type RTTs struct {
	n   int
	sum sum // sum over all rows
	top *[rttFan]*rttPage
}

const (
	rttFan     = 64
	rttShardOf = 64 // rows in a shard

	// wideRowsLevel is the feature level from which a shard reserves room for wide areas.
	wideRowsLevel = 7
)

type rttPage [rttFan]*rttShard

// rttShard has rows in ascending order of area and member.
type rttShard struct {
	areas []geo.Area
	rows  []geo.RTT
}

func (t *RTTs) Len() int { return t.n }

// Of returns the rows of an area, ascending by member. The caller must not change them. It does not lock or allocate.
func (t *RTTs) Of(a geo.Area) []geo.RTT {
	if t.n == 0 || a == 0 {
		return nil
	}
	i, j := rttPlace(a)
	page := t.top[i]
	if page == nil || page[j] == nil {
		return nil
	}
	return page[j].of(a)
}

// All returns the areas and their rows, in the order of snapshots.
func (t *RTTs) All() iter.Seq2[geo.Area, []geo.RTT] {
	return func(yield func(geo.Area, []geo.RTT) bool) {
		for s := range t.shards() {
			for rest := s.areas; len(rest) > 0; {
				rows := s.of(rest[0])
				if !yield(rest[0], rows) {
					return
				}
				rest = rest[len(rows):]
			}
		}
	}
}

func (t *RTTs) shards() iter.Seq[*rttShard] {
	return func(yield func(*rttShard) bool) {
		if t.top == nil {
			return
		}
		for _, page := range t.top {
			if page == nil {
				continue
			}
			for _, s := range page {
				if s != nil && !yield(s) {
					return
				}
			}
		}
	}
}

func (s *rttShard) of(a geo.Area) []geo.RTT {
	from, to := 0, len(s.areas)
	for from < to {
		if mid := int(uint(from+to) >> 1); s.areas[mid] < a {
			from = mid + 1
		} else {
			to = mid
		}
	}
	to = from
	for to < len(s.areas) && s.areas[to] == a {
		to++
	}
	return s.rows[from:to:to]
}

func rttPlace(a geo.Area) (page, shard int) {
	h := fold(uint64(a)^hashA, hashB)
	return int(h >> 58), int(h >> 52 & (rttFan - 1))
}

// rttEdit changes rows. It copies what it changes, because earlier values share it, but the top and each page only once.
type rttEdit struct {
	*RTTs
	keepsWide bool // see [rttShard.leaving]

	ownsTop  bool
	ownsPage [rttFan]bool
}

func (t *rttEdit) ownPage(i int) *rttPage {
	if !t.ownsTop {
		t.top, t.ownsTop = copyOrNew(t.top), true
	}
	if !t.ownsPage[i] {
		t.top[i], t.ownsPage[i] = copyOrNew(t.top[i]), true
	}
	return t.top[i]
}

func copyOrNew[T any](of *T) *T {
	if of == nil {
		return new(T)
	}
	return new(*of)
}

func (t *rttEdit) set(a geo.Area, r geo.RTT) {
	i, j := rttPlace(a)
	page := t.ownPage(i)
	var s rttShard
	if old := page[j]; old != nil {
		room := len(old.rows) + 1
		s = rttShard{append(make([]geo.Area, 0, room), old.areas...), append(make([]geo.RTT, 0, room), old.rows...)}
	}
	k, found := s.find(a, r.Member)
	if found {
		t.sum.minus(hashRTT(a, &s.rows[k]))
		s.rows[k] = r
	} else {
		s.areas, s.rows = slices.Insert(s.areas, k, a), slices.Insert(s.rows, k, r)
		t.n++
	}
	t.sum.plus(hashRTT(a, &r))
	if len(s.rows) > rttShardOf {
		k := s.leaving(t.keepsWide)
		t.sum.minus(hashRTT(s.areas[k], &s.rows[k]))
		s.areas, s.rows = slices.Delete(s.areas, k, k+1), slices.Delete(s.rows, k, k+1)
		t.n--
	}
	page[j] = &s
}

func (s *rttShard) find(a geo.Area, member uint16) (int, bool) {
	rows := s.of(a)
	at, _ := slices.BinarySearch(s.areas, a)
	k, ok := slices.BinarySearchFunc(rows, member, func(r geo.RTT, m uint16) int { return cmp.Compare(r.Member, m) })
	return at + k, ok
}

// leaving returns the row that a full shard drops: the oldest, the first of several. With keepsWide, half of the shard is reserved for
// wide areas. Their rows stand in for all others, and a crowd of new devices would otherwise replace them within seconds.
func (s *rttShard) leaving(keepsWide bool) int {
	wide := 0
	for _, a := range s.areas {
		if a.IsWide() {
			wide++
		}
	}
	keepsWide = keepsWide && wide <= rttShardOf/2
	k := -1
	for i := range s.rows {
		isKept := keepsWide && s.areas[i].IsWide()
		if !isKept && (k < 0 || s.rows[i].At < s.rows[k].At) {
			k = i
		}
	}
	return k
}

func (t RTTs) only(members []Member) RTTs {
	next := rttEdit{RTTs: &RTTs{}}
	for a, rows := range t.All() {
		for _, r := range rows {
			if _, ok := memberIndex(members, table.MemberID(r.Member)); ok {
				next.set(a, r)
			}
		}
	}
	return *next.RTTs
}

// rttSize is the size of a row in a snapshot, and in its hash.
//
//	offset size
//	0      8    area: up to six bytes of the prefix, zeroes, and the kind: 1 IPv4 /24, 2 IPv4 /16, 3 IPv6 /48, 4 IPv6 /32
//	8      2    member
//	10     2    samples
//	12     4    round trip, µs
//	16     4    deviation, µs
//	20     4    time, seconds since 2020-01-01
const rttSize = 24

func appendRTT(b []byte, a geo.Area, r *geo.RTT) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(a))
	b = binary.BigEndian.AppendUint16(b, r.Member)
	b = binary.BigEndian.AppendUint16(b, r.N)
	b = binary.BigEndian.AppendUint32(b, r.Micros)
	b = binary.BigEndian.AppendUint32(b, r.Dev)
	return binary.BigEndian.AppendUint32(b, r.At)
}

// hashRTT hashes a row, padded with zeroes to two blocks: see hashBlocks.
func hashRTT(a geo.Area, r *geo.RTT) (uint64, uint64) {
	var buf [32]byte
	appendRTT(buf[:0], a, r)
	return hashBlocks(buf[:])
}

// MaxRoundTrips is the most rows in one [RoundTrips] entry.
const MaxRoundTrips = 1000

// RoundTrips has a member's measured round trips to networks of peers, only those that changed significantly. They replace the
// member's earlier values. The time of the entry is the time of the measurements. It is refused with [ErrEpoch] if Epoch is not the
// member's current one.
type RoundTrips struct {
	Member table.MemberID // not 0
	Epoch  uint16         // not 0
	Rows   []RoundTrip    // ascending by area; 1 to [MaxRoundTrips]
}

// RoundTrip is one row of a [RoundTrips].
type RoundTrip struct {
	Area   geo.Area
	Micros uint32 // smoothed round trip
	Dev    uint32 // mean deviation in µs
	N      uint16 // number of samples, not 0
}

func (*RoundTrips) Kind() Kind { return KindRoundTrips }

func (c *RoundTrips) payload(w *wire) {
	w.member(&c.Member)
	w.epoch(&c.Epoch)
	list(w, 2, &c.Rows, 1, MaxRoundTrips, func(r *RoundTrip) {
		num(w, 8, &r.Area)
		num(w, 2, &r.N)
		num(w, 4, &r.Micros)
		num(w, 4, &r.Dev)
		w.need(r.Area.Valid() && r.N != 0, "round trip without a valid area, or without a sample")
	})
	ascending(w, c.Rows, func(r *RoundTrip) geo.Area { return r.Area })
}

func (c *RoundTrips) apply(f *FSM) error {
	if m, ok := f.st.Member(c.Member); !ok || m.Status != StatusUp || m.Epoch != c.Epoch {
		return fmt.Errorf("%w: %d of member %d", ErrEpoch, c.Epoch, c.Member)
	}
	edit := rttEdit{RTTs: &f.st.RTTs, keepsWide: f.st.Feature() >= wideRowsLevel}
	for _, r := range c.Rows {
		edit.set(r.Area, geo.RTT{Member: uint16(c.Member), N: r.N, Micros: r.Micros, Dev: r.Dev, At: f.st.Seconds()})
	}
	return nil
}

// write writes blocks 'R' of 1 to 8192 rows, in the order of [RTTs.All].
func (t *RTTs) write(out *blockWriter) {
	for a, rows := range t.All() {
		for i := range rows {
			out.b = appendRTT(out.b, a, &rows[i])
			out.flushAt(blockRTTs, blockRecords*rttSize)
		}
	}
	out.flush(blockRTTs)
}

func readRTTs(s *State, b []byte) error {
	if len(b)%rttSize != 0 {
		return fmt.Errorf("%w: %d bytes are not whole rows", ErrMalformed, len(b))
	}
	w, edit := wire{b: b}, rttEdit{RTTs: &s.RTTs}
	for len(w.b) > 0 {
		var a geo.Area
		var r geo.RTT
		num(&w, 8, &a)
		num(&w, 2, &r.Member)
		num(&w, 2, &r.N)
		num(&w, 4, &r.Micros)
		num(&w, 4, &r.Dev)
		num(&w, 4, &r.At)
		if _, known := memberIndex(s.Members, table.MemberID(r.Member)); !known || !a.Valid() || r.N == 0 {
			return fmt.Errorf("%w: round trip of an unknown member, without a valid area, or without a sample", ErrMalformed)
		}
		edit.set(a, r)
	}
	return nil
}
