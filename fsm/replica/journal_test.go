package replica

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// memoryDB stands for raft.db. Like a transaction, a write that fails has happened entirely or not at all.
type memoryDB struct {
	*raft.InmemStore
	fault func() (fails, written bool)
}

var errInjected = errors.New("injected fault")

func newMemoryDB() *memoryDB {
	return &memoryDB{raft.NewInmemStore(), func() (bool, bool) { return false, false }}
}

func (db *memoryDB) write(f func() error) error {
	fails, written := db.fault()
	if !fails {
		return f()
	}
	if written {
		_ = f()
	}
	return errInjected
}

func (db *memoryDB) StoreLogs(entries []*raft.Log) error {
	return db.write(func() error { return db.InmemStore.StoreLogs(entries) })
}

func (db *memoryDB) SetUint64(key []byte, value uint64) error {
	return db.write(func() error { return db.InmemStore.SetUint64(key, value) })
}

func always() bool { return true }

func journalEntry(index, term uint64, size int) *raft.Log {
	return &raft.Log{
		Index: index, Term: term, Data: bytes.Repeat([]byte{byte(index)}, size),
		Extensions: []byte{byte(term)}, AppendedAt: time.Unix(1e9, 1),
	}
}

func logOf(s raft.LogStore) (entries []*raft.Log, err error) {
	first, err1 := s.FirstIndex()
	last, err2 := s.LastIndex()
	err = errors.Join(err1, err2)
	for index := max(first, 1); index <= last && err == nil; index++ {
		entries = append(entries, new(raft.Log))
		err = s.GetLog(index, entries[len(entries)-1])
	}
	return entries, err
}

func sameEntry(a, b *raft.Log) bool {
	samePlace := a.Index == b.Index && a.Term == b.Term
	sameBytes := bytes.Equal(a.Data, b.Data) && bytes.Equal(a.Extensions, b.Extensions)
	return samePlace && sameBytes && a.Type == b.Type && a.AppendedAt.Equal(b.AppendedAt)
}

// TestJournalKeepsTheLog compares the journal with a slice, through appends, deletions, faults of the database, kills and clean stops.
func TestJournalKeepsTheLog(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		db, allowed := newMemoryDB(), true
		db.fault = func() (bool, bool) { n := rapid.IntRange(0, 9).Draw(t, "fault"); return n >= 8, n == 9 }
		untilItWorks := func(write func() error) { // as disk does
			for err := write(); err != nil; err = write() {
				if !errors.Is(err, errInjected) {
					t.Fatal(err)
				}
			}
		}
		var j *journal
		reopen := func() {
			var err error
			if j, err = openJournal(db, dir, func() bool { return allowed }); err != nil {
				t.Fatal(err)
			}
		}
		kill := func() { _ = j.file.Close() }
		reopen()
		defer kill()
		var want []*raft.Log
		next, term := uint64(1), uint64(1)
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				size := rapid.SampledFrom([]int{1, blockSize, maxRecord / 4, maxRecord}).Draw(t, "size")
				for range rapid.IntRange(1, 3).Draw(t, "appends") {
					entries := []*raft.Log{journalEntry(next, term, size), journalEntry(next+1, term, 1)}
					untilItWorks(func() error { return j.StoreLogs(entries) })
					want, next = append(want, entries...), next+2
				}
			},
			"replace the end": func(t *rapid.T) {
				if n := rapid.IntRange(0, min(len(want), 5)).Draw(t, "entries"); n > 0 {
					untilItWorks(func() error { return j.DeleteRange(next-uint64(n), next-1) })
					want, next, term = want[:len(want)-n], next-uint64(n), term+1
				}
			},
			"compact": func(t *rapid.T) {
				if n := rapid.IntRange(0, len(want)).Draw(t, "entries"); n > 0 {
					untilItWorks(func() error { return j.DeleteRange(want[0].Index, want[n-1].Index) })
					want = want[n:]
				}
			},
			"level": func(t *rapid.T) { allowed = rapid.IntRange(0, 4).Draw(t, "level") < 4 },
			"kill":  func(*rapid.T) { kill(); reopen() },
			"stop":  func(*rapid.T) { _ = j.close(); reopen() },
			"": func(t *rapid.T) {
				got, err := logOf(j)
				if err != nil || !cmp.Equal(got, append([]*raft.Log(nil), want...), cmp.Comparer(sameEntry)) {
					t.Fatalf("the log has %d entries (%v), want the %d before index %d", len(got), err, len(want), next)
				}
			},
		})
	})
}

// filledJournal returns a journal after appends of one entry each. The first went into the database.
func filledJournal(t *testing.T, appends uint64) (*journal, *memoryDB) {
	t.Helper()
	db := newMemoryDB()
	j, err := openJournal(db, t.TempDir(), always)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = j.file.Close() })
	for index := range appends {
		if err := j.StoreLog(journalEntry(index+1, 1, 100)); err != nil {
			t.Fatal(err)
		}
	}
	return j, db
}

func TestFullJournalMovesIntoTheDatabase(t *testing.T) {
	const round = journalSize/blockSize + 1
	j, db := filledJournal(t, round+5)
	if last, _ := db.LastIndex(); last != round+1 {
		t.Errorf("the database ends at %d, want %d", last, round+1)
	}
	afterKill, err := openJournal(db, filepath.Dir(j.path), always)
	if err != nil {
		t.Fatal(err)
	}
	defer afterKill.close()
	if entries, err := logOf(afterKill); err != nil || len(entries) != round+5 {
		t.Errorf("after a kill the log has %d entries (%v), want %d", len(entries), err, round+5)
	}
	if err := j.close(); err != nil {
		t.Fatal(err)
	}
	if entries, err := logOf(db); err != nil || len(entries) != round+5 {
		t.Errorf("after a clean stop the database has %d entries (%v), want %d", len(entries), err, round+5)
	}
}

func TestDamagedJournal(t *testing.T) {
	flip := func(offset int) func([]byte) []byte {
		return func(b []byte) []byte { b[offset] ^= 1; return b }
	}
	for name, c := range map[string]struct {
		edit     func([]byte) []byte // returns nil to remove the file
		wantLast uint64              // 0: refused
	}{
		"power cut during the last write": {flip(2*blockSize + 50), 3},
		"first record":                    {flip(50), 0},
		"record in the middle":            {flip(blockSize + 5), 0},
		"cut off":                         {func(b []byte) []byte { return b[:blockSize] }, 0},
		"missing":                         {func([]byte) []byte { return nil }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			j, db := filledJournal(t, 4)
			content, err := os.ReadFile(j.path)
			if err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			if content = c.edit(content); content != nil {
				if err := os.WriteFile(filepath.Join(dir, journalName), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			opened, err := openJournal(db, dir, always)
			if c.wantLast == 0 {
				if !errors.Is(err, ErrDamaged) {
					t.Errorf("openJournal: %v, want ErrDamaged", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			defer opened.close()
			if last, _ := opened.LastIndex(); last != c.wantLast {
				t.Errorf("the log ends at %d, want %d", last, c.wantLast)
			}
		})
	}
}

func FuzzJournalRecords(f *testing.F) {
	f.Add(appendRecord(nil, 1, []*raft.Log{journalEntry(1, 1, 3)})[:100])
	f.Fuzz(func(_ *testing.T, b []byte) {
		_, _, _ = readRecords(b, 1)
		_, _ = appendEntries(nil, b)
	})
}
