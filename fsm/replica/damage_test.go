package replica_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
)

// history has copies of the directory of an only member. It has a snapshot of peers 0 to 9, and peers 10 to 19 in its log.
type history struct {
	*testing.T
	earlier string // killed after peer 14
	killed  string // the last entries are in the journal only
	stopped string
	hash    fsm.Hash
}

func newHistory(t *testing.T) *history {
	t.Helper()
	h := &history{T: t, stopped: t.TempDir()}
	n := alone(t, h.stopped, nil)
	n.must(t, &fsm.Set{Key: "feature_level", Value: "4"})
	for i := range 20 {
		n.must(t, newPeer(i))
		switch i {
		case 9:
			if err := n.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		case 14:
			h.earlier = n.copyWhenIdle(t)
		}
	}
	h.killed, h.hash = n.copyWhenIdle(t), n.fsm.Hash()
	if err := n.stop(); err != nil {
		t.Fatal(err)
	}
	return h
}

// copyWhenIdle copies the files once the last write has ended, which is that of the commit index.
func (n *node) copyWhenIdle(t *testing.T) string {
	t.Helper()
	testenv.Eventually(t, "the commit index is stored", func() bool { s := n.Stats(); return s.NotedIndex == s.LastIndex })
	return copyDir(t, n.Dir())
}

func (h *history) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *history) edit(pattern string, change func([]byte) []byte) {
	h.Helper()
	paths, _ := filepath.Glob(pattern)
	if len(paths) != 1 {
		h.Fatalf("%s: %d files", pattern, len(paths))
	}
	content, err := os.ReadFile(paths[0])
	h.must(err)
	h.must(os.WriteFile(paths[0], change(content), 0o600))
}

func (h *history) replaceInMeta(dir, old, replacement string) {
	h.edit(dir+"/snapshots/*/meta.json", func(b []byte) []byte { return bytes.Replace(b, []byte(old), []byte(replacement), 1) })
}

func (h *history) takeEarlier(dir string, names ...string) {
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(h.earlier, name))
		h.must(err)
		h.must(os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
}

// inDatabase changes raft.db behind the replica's back. last is the index of its last entry.
func (h *history) inDatabase(dir string, change func(db *raftboltdb.BoltStore, last uint64) error) {
	h.Helper()
	db, err := raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
	h.must(err)
	last, err := db.LastIndex()
	h.must(errors.Join(err, change(db, last), db.Close()))
}

// editEntry changes the entry of peer 17.
func (h *history) editEntry(dir string, change func(*raft.Log)) {
	h.inDatabase(dir, func(db *raftboltdb.BoltStore, last uint64) error {
		var entry raft.Log
		h.must(db.GetLog(last-2, &entry))
		change(&entry)
		return db.StoreLog(&entry)
	})
}

func (h *history) setNumber(dir, key string, n uint64) {
	h.inDatabase(dir, func(db *raftboltdb.BoltStore, _ uint64) error { return db.SetUint64([]byte(key), n) })
}

func (h *history) flipLastRecord(dir string) {
	h.edit(dir+"/raft.journal", func(b []byte) []byte {
		b[len(bytes.TrimRight(b, "\x00"))-20] ^= 1
		return b
	})
}

func (h *history) remove(dir string, names ...string) {
	for _, name := range names {
		h.must(os.RemoveAll(filepath.Join(dir, name)))
	}
}

func TestDamageIsNoticed(t *testing.T) {
	h := newHistory(t)
	for name, c := range map[string]struct {
		from   string
		damage func(dir string)
		says   string
		peers  int // that Salvage finds
	}{
		"a bit in the last record":    {h.killed, h.flipLastRecord, "was committed", 19},
		"the same without a mark":     {h.killed, func(d string) { h.flipLastRecord(d); h.remove(d, "highwater") }, "was committed", 19},
		"an older journal":            {h.killed, func(d string) { h.takeEarlier(d, "raft.journal") }, "was committed", 15},
		"older journal and database":  {h.killed, func(d string) { h.takeEarlier(d, "raft.journal", "raft.db") }, "was committed", 15},
		"another round":               {h.killed, func(d string) { h.setNumber(d, "RootdJournal", 2) }, "was committed", 10},
		"an empty database":           {h.stopped, func(d string) { h.must(os.Truncate(d+"/raft.db", 0)) }, "the term is 0", 10},
		"only the journal is left":    {h.stopped, func(d string) { h.remove(d, "raft.db", "highwater", "snapshots") }, "empty or missing", 0},
		"an entry's type":             {h.stopped, func(d string) { h.editEntry(d, func(e *raft.Log) { e.Type ^= 1 }) }, "wrong checksum", 17},
		"an entry's term":             {h.stopped, func(d string) { h.editEntry(d, func(e *raft.Log) { e.Term ^= 1 }) }, "wrong checksum", 17},
		"an entry's commit index":     {h.stopped, func(d string) { h.editEntry(d, func(e *raft.Log) { e.Extensions[8] ^= 1 }) }, "wrong checksum", 17},
		"the type of a level 4 entry": {h.stopped, func(d string) { h.editEntry(d, func(e *raft.Log) { e.Type, e.Extensions = 1, nil }) }, "its type", 17},
		"a lower term":                {h.stopped, func(d string) { h.setNumber(d, "CurrentTerm", 1) }, "the term is 1", 20},
		"a forgotten vote":            {h.stopped, func(d string) { h.setNumber(d, "LastVoteTerm", 0) }, "last vote", 20},
		"a snapshot's index":          {h.stopped, func(d string) { h.replaceInMeta(d, `"Index":1`, `"Index":3`) }, "does not match the name", 20},
		"a snapshot's voters":         {h.stopped, func(d string) { h.replaceInMeta(d, `"Suffrage":0`, `"Suffrage":1`) }, "different voters", 20},
		"a snapshot's JSON":           {h.stopped, func(d string) { h.replaceInMeta(d, `{`, `z`) }, "meta.json", 20},
		"no snapshot":                 {h.stopped, func(d string) { h.remove(d, "snapshots") }, "is missing", 20},
	} {
		t.Run(name, func(t *testing.T) {
			dir, state := copyDir(t, c.from), newFSM(t)
			c.damage(dir)
			r, err := replica.Open(options(dir, "a", transport("a"), state))
			if err == nil {
				_ = r.Close()
			}
			damage, ok := errors.AsType[*replica.Damage](err)
			if !ok || !errors.Is(err, replica.ErrDamaged) || !strings.Contains(err.Error(), c.says) || damage.Committed == 0 {
				t.Fatalf("Open: %v", err)
			}
			if index := state.View().State().Index; index != 0 {
				t.Errorf("the state machine has applied %d entries", index)
			}
			if _, err := replica.Salvage(replica.Options{Dir: dir, FSM: state}); err != nil || state.View().State().Peers != c.peers {
				t.Errorf("Salvage finds %d peers (%v), want %d", state.View().State().Peers, err, c.peers)
			}
		})
	}
}

func TestHarmlessDamage(t *testing.T) {
	h := newHistory(t)
	for name, damage := range map[string]func(dir string){
		"no mark":        func(d string) { h.remove(d, "highwater") },
		"an older mark":  func(d string) { h.takeEarlier(d, "highwater") },
		"a damaged mark": func(d string) { h.edit(d+"/highwater", func(b []byte) []byte { b[6] ^= 1; return b }) },
		"a power cut during the next append": func(d string) {
			h.edit(d+"/raft.journal", func(b []byte) []byte {
				last := len(bytes.TrimRight(b, "\x00")) / 4096 * 4096
				copy(b[last+4096:], b[last:last+30])
				return b
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := copyDir(t, h.killed)
			damage(dir)
			if n := open(t, dir, "a", nil); n.fsm.Hash() != h.hash {
				t.Error("the state differs")
			}
		})
	}
}

// Files outside the directory notice that all of it is old, or gone.
func TestEvidenceFromOutside(t *testing.T) {
	h := newHistory(t)
	old := options(h.earlier, "a", transport("a"), newFSM(t))
	old.Reached = open(t, h.killed, "a", nil).fsm.View().State().Index
	gone := options(filepath.Join(t.TempDir(), "raft"), "a", transport("a"), newFSM(t))
	gone.MustExist, gone.Bootstrap = true, true
	for _, o := range []replica.Options{old, gone} {
		if _, err := replica.Open(o); !errors.Is(err, replica.ErrDamaged) {
			t.Errorf("Open %s: %v", o.Dir, err)
		}
	}
	if _, err := os.Stat(gone.Dir); err == nil {
		t.Error("the refusal has made a directory")
	}
}

// A version of feature level 4 has run in between. It knows no mark, and has replaced the last entries with fewer.
func TestOpensAfterARollback(t *testing.T) {
	h := newHistory(t)
	n := open(t, h.stopped, "a", nil)
	_, committed := n.Bounds()
	h.must(n.AppendUncommitted(3))
	h.must(n.stop())
	h.inDatabase(h.stopped, func(db *raftboltdb.BoltStore, last uint64) error {
		entry := &raft.Log{Index: committed + 1, Term: 9, Data: encode(newPeer(20))}
		entry.Extensions = binary.BigEndian.AppendUint64([]byte{1}, committed)
		return errors.Join(db.SetUint64([]byte("CurrentTerm"), 9), db.DeleteRange(committed+1, last), db.StoreLog(entry))
	})
	if n := open(t, h.stopped, "a", nil); !n.knows(20) {
		t.Error("the entry of the older version is not applied")
	}
}

// The disk damages an entry while the leader runs. A member that needs the entry gets the right state, from memory.
func TestDamageWhileRunning(t *testing.T) {
	t.Parallel()
	var disk garblingStore
	a, b := connectedPair()
	leader := open(t, newHistory(t).stopped, "a", func(o *replica.Options) { // after a start, no entry is in the cache
		o.Transport = a
		o.WrapStore(disk.wrap)
	}).run(t).ready(t)
	_, last := leader.Bounds()
	disk.index.Store(last - 3)
	follower := open(t, t.TempDir(), "b", func(o *replica.Options) { o.Transport = b }).run(t)
	if err := leader.AddNonvoter(t.Context(), "b", "b"); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the follower has the state", func() bool { return follower.fsm.Hash() == leader.fsm.Hash() })
	if !strings.Contains(leader.log.String(), "the disk has damaged a file") {
		t.Error("the damage is not logged")
	}
}

// A follower cannot apply a damaged entry, and Raft would panic. It ends with the damage instead.
func TestDamageBeforeItIsApplied(t *testing.T) {
	var disk garblingStore
	a, b := connectedPair()
	leader := alone(t, t.TempDir(), func(o *replica.Options) { o.Transport = a })
	for i := range 20 {
		leader.must(t, newPeer(i))
	}
	dir := leader.copyWhenIdle(t)
	h := &history{T: t}
	h.remove(dir, "highwater")
	h.inDatabase(dir, func(db *raftboltdb.BoltStore, _ uint64) error { return db.Set([]byte("RootdMember"), []byte("b")) })
	follower := open(t, dir, "b", func(o *replica.Options) {
		o.Transport = b
		o.WrapStore(disk.wrap)
	})
	ended := make(chan error, 1)
	go func() { ended <- follower.Run(t.Context()) }()
	testenv.Eventually(t, "Raft runs", func() bool { return follower.Stats().State == "follower" })
	disk.index.Store(10)
	if err := leader.AddNonvoter(t.Context(), "b", "b"); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, replica.ErrDamaged) {
		t.Errorf("Run: %v", err)
	}
}

func connectedPair() (a, b *raft.InmemTransport) {
	a, b = transport("a"), transport("b")
	a.Connect("b", b)
	b.Connect("a", a)
	return a, b
}

// Raft reads the log again whenever it starts, and would panic.
func TestDamageBeforeRaftStarts(t *testing.T) {
	var disk garblingStore
	n := open(t, newHistory(t).stopped, "a", func(o *replica.Options) { o.WrapStore(disk.wrap) })
	_, last := n.Bounds()
	disk.index.Store(last - 3)
	if err := n.Run(t.Context()); !errors.Is(err, replica.ErrDamaged) {
		t.Errorf("Run: %v", err)
	}
}

// garblingStore returns one entry with another type.
type garblingStore struct {
	replica.Store
	index atomic.Uint64
}

func (s *garblingStore) wrap(inner replica.Store) replica.Store {
	s.Store = inner
	return s
}

func (s *garblingStore) GetLog(index uint64, entry *raft.Log) error {
	err := s.Store.GetLog(index, entry)
	if index == s.index.Load() {
		entry.Type ^= 1
	}
	return err
}
