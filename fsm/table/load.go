package table

import "runtime"

// A Loader fills a table that has no readers yet. Each Loader belongs to one goroutine; several can work at once if nothing else
// uses the table. Records in the order of [Hash] are stored several times faster than others, because they fill one segment from end
// to end.
//
// A loader locks the segment that it fills. Loaders with different ranges of the hash hardly ever contend.
type Loader struct {
	t    *Table
	seg  *segment // locked segment, or nil
	late []words  // slots of peers whose home was taken
	n    int64    // stored peers that the table does not count yet
}

func (t *Table) Loader() *Loader { return &Loader{t: t} }

// Put stores a record. A second record of the same peer is ignored, which [Table.Len] shows. Errors are those of [Table.Put].
func (l *Loader) Put(r *Record) error {
	if err := r.check(); err != nil {
		return err
	}
	h := Hash(r.Address)
	for {
		s := l.lock(h)
		if _, _, known := s.hot.search(s.home(h), s.slots, r.Address); known {
			return nil
		}
		if s.filled+len(l.late) >= s.limit || s.full() {
			if l.settle(); s.full() {
				if err := l.replace(); err != nil {
					return err
				}
			}
			continue
		}
		var e entry
		e.pack(r)
		place, err := s.addEntry(&e)
		if err != nil {
			return err
		}
		var w words
		r.pack(&w)
		w.seal(place, tagOf(r.Key[:]))
		if s.fillHome(h, r.Address, &w) {
			l.n++
		} else {
			w[0] = word0(r.Address)
			l.late = append(l.late, w)
		}
		return nil
	}
}

func (l *Loader) settle() {
	before := l.seg.live
	settle(l.late, func(uint64) *segment { return l.seg })
	l.n += int64(l.seg.live - before) // some may be duplicates
	l.late = l.late[:0]
}

// lock locks and returns the segment for hash h.
func (l *Loader) lock(h uint64) *segment {
	if l.seg != nil && l.seg.has(h) {
		return l.seg
	}
	l.Flush()
	for {
		s := l.t.dir.Load().segment(h)
		s.loading.Lock()
		if l.t.dir.Load().segment(h) == s {
			l.seg = s
			return s
		}
		s.loading.Unlock() // another loader has replaced it
		runtime.Gosched()
	}
}

// replace makes room in the locked segment and unlocks it.
func (l *Loader) replace() error {
	s := l.seg
	l.t.growing.Lock()
	err := l.t.replace(s)
	l.t.growing.Unlock()
	l.Flush()
	return err
}

// Flush places the remaining peers, unlocks the segment and updates the table's count. Call it at the end.
func (l *Loader) Flush() {
	if l.seg == nil {
		return
	}
	l.settle()
	l.seg.loading.Unlock()
	l.seg = nil
	l.t.peers.Add(l.n)
	l.n = 0
}
