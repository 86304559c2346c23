package replica

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	"pgregory.net/rapid"
)

// AppendUncommitted stores no-ops in a replica that does not run, for tests.
func (r *Replica) AppendUncommitted(n uint64) error {
	had := r.stores.highWater.current()
	var entries []*raft.Log
	for i := range n {
		entries = append(entries, &raft.Log{Index: had.Last + 1 + i, Term: had.Term, Type: raft.LogNoop})
	}
	return r.stores.log.StoreLogs(entries)
}

func TestFindLoss(t *testing.T) {
	had := mark{Last: 12, Commit: 10, Snapshot: 5, Term: 3, VotedTerm: 3, HasVoted: true}
	for name, c := range map[string]struct {
		change func(*holdings, *evidence)
		want   string
	}{
		"nothing is lost":              {func(*holdings, *evidence) {}, ""},
		"the mark is old":              {func(h *holdings, _ *evidence) { h.Last, h.Term, h.Snapshot = 20, 4, 15 }, ""},
		"an acknowledged entry":        {func(h *holdings, _ *evidence) { h.Last = 11 }, "entry 12 was written"},
		"replaced by an older version": {func(h *holdings, _ *evidence) { h.Last, h.checked = 11, false }, ""},
		"a committed entry":            {func(h *holdings, _ *evidence) { h.Last, h.checked = 9, false }, "entry 10 was committed"},
		"by the database":              {func(h *holdings, _ *evidence) { h.noted = 13 }, "entry 13 was committed"},
		"two commit indexes":           {func(h *holdings, _ *evidence) { h.noted = 11 }, "has the commit index 11"},
		"the same, alone":              {func(h *holdings, _ *evidence) { h.noted, h.alone = 11, true }, ""},
		"by the journal":               {func(_ *holdings, e *evidence) { e.inJournal = 13 }, "entry 13 was committed"},
		"by the backups":               {func(_ *holdings, e *evidence) { e.elsewhere = 13 }, "entry 13 was committed"},
		"the snapshot":                 {func(h *holdings, _ *evidence) { h.Snapshot = 4 }, "snapshot of entry 5"},
		"the term":                     {func(h *holdings, _ *evidence) { h.Term, h.VotedTerm = 2, 2 }, "the term is 2"},
		"the candidate":                {func(h *holdings, _ *evidence) { h.HasVoted = false }, "last vote"},
		"a vote of a later term":       {func(h *holdings, _ *evidence) { h.VotedTerm = 7 }, "last vote"},
		"a first start":                {func(h *holdings, e *evidence) { *h, *e = holdings{}, evidence{} }, ""},
		"not the first start":          {func(h *holdings, e *evidence) { *h, *e = holdings{}, evidence{mustExist: true} }, "has had one"},
		"no entry has come yet":        {func(h *holdings, e *evidence) { *h, *e = holdings{claimed: true}, evidence{mustExist: true} }, ""},
	} {
		held, known := holdings{mark: had, claimed: true, checked: true}, evidence{mark: had, hasMark: true}
		c.change(&held, &known)
		if got := findLoss(&held, &known); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestMarkIsNeverTooHigh kills a replica's stores before and after each write. A mark above the log would refuse an intact member.
func TestMarkIsNeverTooHigh(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		db := newMemoryDB()
		h := openHighWater(db, dir, mark{}, orDiscard(nil))
		defer h.close() //nolint:errcheck // the test has read it
		var last, commit uint64
		check := func() {
			stored, _ := db.LastIndex()
			if m, ok := readHighWater(dir); !ok || m.Last > stored || m.Commit > stored {
				t.Fatalf("the mark is %+v (%v), the log ends at %d", m, ok, stored)
			}
		}
		db.fault = func() (bool, bool) { check(); return false, false }
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				commit = rapid.Uint64Range(commit, last).Draw(t, "commit")
				last++
				if err := h.StoreLogs(withChecksums([]*raft.Log{{Index: last}}, commit)); err != nil || h.current().Last != last {
					t.Fatalf("after entry %d the mark is %+v (%v)", last, h.current(), err)
				}
			},
			"replace the end": func(t *rapid.T) {
				if last > commit {
					from := rapid.Uint64Range(commit+1, last).Draw(t, "from")
					_ = h.DeleteRange(from, last)
					last = from - 1
				}
			},
			"": func(*rapid.T) { check() },
		})
	})
}

// filledDatabase returns a bbolt file with branch pages, long values, and a bucket that is inline.
func filledDatabase(tb testing.TB) (content []byte, pageSize int, root uint64) {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), databaseName)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true, PageSize: 1024})
	if err != nil {
		tb.Fatal(err)
	}
	defer db.Close()
	err = db.Update(func(tx *bbolt.Tx) error {
		logs, _ := tx.CreateBucket([]byte("logs"))
		conf, _ := tx.CreateBucket([]byte("conf"))
		for i := range uint64(60) {
			_ = logs.Put(binary.BigEndian.AppendUint64(nil, i+1), make([]byte, 10+i/59*3000))
		}
		return conf.Put(termKey, make([]byte, 8))
	})
	err = errors.Join(err, db.View(func(tx *bbolt.Tx) error {
		root = uint64(tx.Cursor().Bucket().Root())
		content, err = os.ReadFile(path)
		content = content[:tx.Size()]
		return err
	}))
	if err != nil {
		tb.Fatal(err)
	}
	return content, 1024, root
}

// Whatever checkPages accepts, bbolt opens for writing without a panic, and its own check passes.
func TestCheckPagesAgreesWithBolt(t *testing.T) {
	good, pageSize, root := filledDatabase(t)
	path, random := filepath.Join(t.TempDir(), databaseName), rand.New(rand.NewPCG(1, 2))
	accepted := 0
	for round := range 2000 {
		content := bytes.Clone(good)
		if round > 0 { // headers and elements are at the beginning of a page
			page := firstPageID + random.IntN(len(good)/pageSize-firstPageID)
			content[page*pageSize+random.IntN(200)] ^= 1 << random.IntN(8)
		}
		if err := checkPages(bytes.NewReader(content), pageSize, int64(len(content)), root); err != nil {
			if round == 0 || !errors.Is(err, ErrDamaged) {
				t.Fatalf("round %d: %v", round, err)
			}
			continue
		}
		accepted++
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true, NoFreelistSync: true})
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if err := errors.Join(db.View(func(tx *bbolt.Tx) error { return <-tx.Check() }), db.Close()); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
	if accepted == 1 || accepted == 2000 {
		t.Errorf("%d of 2000 files were accepted", accepted)
	}
}

func FuzzCheckPages(f *testing.F) {
	good, pageSize, root := filledDatabase(f)
	f.Add(good, root)
	f.Fuzz(func(_ *testing.T, content []byte, root uint64) {
		_ = checkPages(bytes.NewReader(content), pageSize, int64(len(content)), root)
	})
}

func FuzzMark(f *testing.F) {
	f.Add(mark{Owner: 1, Last: 2, Commit: 3, Snapshot: 4, Term: 5, VotedTerm: 6, HasVoted: true}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, ok := decodeMark(b); ok && !bytes.HasPrefix(b, m.encode()) {
			t.Errorf("%x is read as %+v", b, m)
		}
	})
}
