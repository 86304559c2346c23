package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

// run runs an agent in virtual time until the test ends.
func run(t *testing.T, o agent.Options) *agent.Agent {
	t.Helper()
	a := agent.New(o)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return a
}

func names(t *testing.T, s agent.Store) []string {
	t.Helper()
	files, err := s.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, f := range files {
		list = append(list, f.Name)
	}
	slices.Sort(list)
	return list
}

func TestSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src, store := newSource(t, 50), &memStore{files: map[string][]byte{"mine.txt": []byte("hands off")}}
		a := run(t, src.options(store))
		time.Sleep(time.Minute)
		if n := src.backups(); n != 1 {
			t.Fatalf("%d backups after a minute", n)
		}
		time.Sleep(10 * time.Hour)
		st := a.Status()
		if st.Backups != 11 || st.Failures != 0 || st.Removed != 8 || st.Problem != "" || st.Bytes == 0 {
			t.Errorf("after ten hours: %+v", st)
		}
		if got := names(t, store); len(got) != 4 || got[3] != "mine.txt" || !strings.HasPrefix(got[0], "alice---bob-07000000-2000") {
			t.Errorf("files %q", got)
		}
		if got := restored(t, store, names(t, store)[2]); got.Hash() != src.Hash() {
			t.Error("another state came back")
		}
		// Another member leads now, and then this one again. Its schedule follows the archives in the store.
		src.lead(false)
		time.Sleep(5 * time.Hour)
		if n := src.backups(); n != 11 {
			t.Errorf("%d backups without leadership", n-11)
		}
		src.lead(true)
		time.Sleep(time.Minute)
		src.lead(false)
		time.Sleep(time.Minute)
		src.lead(true)
		time.Sleep(time.Minute)
		if n := src.backups(); n != 12 {
			t.Errorf("%d backups after leadership came back twice in an hour", n-11)
		}
	})
}

// Leadership moves during a backup. The backup is canceled. The next leader makes its own, and then follows the archives in the store.
func TestLeadershipMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src, store := newSource(t, 50), &memStore{files: map[string][]byte{}, slow: 5 * time.Minute}
		other := newSource(t, 50)
		other.lead(false)
		a, b := run(t, src.options(store)), run(t, other.options(store))
		time.Sleep(3 * time.Minute)
		src.lead(false)
		other.lead(true)
		time.Sleep(6 * time.Minute)
		if st := a.Status(); st.Backups != 0 || st.Failures != 0 {
			t.Errorf("who led before: %+v", st)
		}
		if n := len(names(t, store)); n != 1 || b.Status().Backups != 1 {
			t.Errorf("%d backups, by the new leader %+v", n, b.Status())
		}
		for range 10 { // back and forth
			src.lead(true)
			other.lead(false)
			time.Sleep(time.Minute)
			src.lead(false)
			other.lead(true)
			time.Sleep(time.Minute)
		}
		if n := len(names(t, store)); n != 1 {
			t.Errorf("%d backups half an hour later", n)
		}
		time.Sleep(time.Hour)
		if n := len(names(t, store)); n != 2 || a.Status().Backups+b.Status().Backups != 2 {
			t.Errorf("%d backups an hour later: %+v, %+v", n, a.Status(), b.Status())
		}
	})
}

// A failed backup is retried, and removes no existing archive.
func TestFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src, store := newSource(t, 50), &memStore{files: map[string][]byte{}}
		o := src.options(store)
		o.Keep = agent.Keep{}
		a := run(t, o)
		time.Sleep(time.Minute)
		before := names(t, store)
		fail := func(what string, set func()) {
			t.Helper()
			was := a.Status()
			set()
			time.Sleep(2 * time.Hour)
			st := a.Status()
			if st.Backups != was.Backups || st.Failures < was.Failures+3 || st.Failures > was.Failures+12 || st.Problem == "" {
				t.Errorf("%s: %+v, before %+v", what, st, was)
			}
			if got := names(t, store); !slices.Equal(got, before) {
				t.Errorf("%s: files %q, before %q", what, got, before)
			}
		}
		fail("refused", func() { store.fail(errors.New("no space"), false) })
		fail("damaged", func() { store.fail(nil, true) })
		store.fail(nil, false)
		fail("no state", func() { src.fail(errors.New("halted")) })
		src.fail(nil)
		time.Sleep(30 * time.Minute)
		if st := a.Status(); st.Problem != "" || st.Backups != 2 {
			t.Errorf("after all is well again: %+v", st)
		}
		if got := names(t, store); len(got) != 1 || got[0] == before[0] {
			t.Errorf("files %q", got)
		}
	})
}

// A store that cannot be read now may hold a good backup: it stays, no other backup is written, and it counts once it was read.
func TestReadErrorsRemoveNothing(t *testing.T) {
	cut := func(_ string, b []byte) (io.Reader, error) {
		return io.MultiReader(bytes.NewReader(b[:len(b)/2]), iotest.ErrReader(io.ErrUnexpectedEOF)), nil
	}
	flips := 0
	for name, read := range map[string]func(string, []byte) (io.Reader, error){
		"permission": func(name string, _ []byte) (io.Reader, error) {
			return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EACCES}
		},
		"disk": func(_ string, b []byte) (io.Reader, error) {
			return io.MultiReader(bytes.NewReader(b[:len(b)/2]), iotest.ErrReader(syscall.EIO)), nil
		},
		"connection breaks":         cut, // as an HTTP client reports it
		"connection breaks at once": func(string, []byte) (io.Reader, error) { return iotest.ErrReader(io.ErrUnexpectedEOF), nil },
		"one wrong bit on the way": func(_ string, b []byte) (io.Reader, error) {
			if flips++; flips > 1 {
				return cut("", b)
			}
			b = bytes.Clone(b)
			b[len(b)/2] ^= 4
			return bytes.NewReader(b), nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				src, store := newSource(t, 50), &memStore{files: map[string][]byte{}, read: read}
				a := run(t, src.options(store))
				time.Sleep(30 * time.Minute)
				first := names(t, store)
				if st := a.Status(); len(first) != 1 || st.Backups != 0 || st.Failures < 2 || st.Problem == "" {
					t.Fatalf("after half an hour: files %q, %+v", first, st)
				}
				store.set(func(m *memStore) { m.read = nil })
				time.Sleep(25 * time.Minute)
				if st := a.Status(); !slices.Equal(names(t, store), first) || src.backups() != 1 || st.Backups != 1 || st.Problem != "" {
					t.Errorf("once it can be read: files %q, %+v", names(t, store), st)
				}
			})
		})
	}
}

// A store that does not answer delays the stop of rootd only briefly, whichever request is running.
func TestSilentStore(t *testing.T) {
	for name, damage := range map[string]bool{"verification": false, "removal": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				src, store := newSource(t, 50), &memStore{files: map[string][]byte{}, damage: damage}
				gone := make(chan struct{})
				defer close(gone)
				silent := func(m *memStore) { m.gone = gone }
				if damage {
					reads := 0
					store.read = func(_ string, b []byte) (io.Reader, error) {
						if reads++; reads == 2 { // the archive is about to be removed
							store.gone = gone // the lock is held
						}
						return bytes.NewReader(b), nil
					}
				} else {
					store.set(silent)
				}
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- agent.New(src.options(store)).Run(ctx) }()
				time.Sleep(time.Minute)
				cancel()
				began := time.Now()
				if err := <-done; err != nil || time.Since(began) > 10*time.Second {
					t.Errorf("Run ended after %v: %v", time.Since(began), err)
				}
			})
		})
	}
}

// A store that is full takes backups again as soon as the rules allow it to drop one. It never drops the last good one.
func TestFullStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src, store := newSource(t, 50), &memStore{files: map[string][]byte{}}
		a := run(t, src.options(store))
		time.Sleep(3*time.Hour + time.Minute) // four backups, of which three stay
		before := names(t, store)
		store.set(func(m *memStore) { m.room = 3*len(m.files[before[0]]) + 100 })
		time.Sleep(3 * time.Hour)
		if st := a.Status(); len(before) != 3 || !slices.Equal(names(t, store), before) || st.Backups != 4 || !strings.Contains(st.Problem, "make room") {
			t.Fatalf("in a full store: files %q, before %q, %+v", names(t, store), before, st)
		}
		next := newSource(t, 50) // after a restart with another configuration
		src.lead(false)
		o := next.options(store)
		o.Keep.Last = 1
		b := run(t, o)
		time.Sleep(time.Minute)
		if st := b.Status(); st.Backups != 1 || len(names(t, store)) != 1 || names(t, store)[0] == before[2] {
			t.Errorf("with other rules: files %q, %+v", names(t, store), st)
		}
	})
}

func TestFullStoreKeepsEssentialArchives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src, store := newSource(t, 50), &memStore{files: map[string][]byte{}}
		run(t, src.options(store))
		time.Sleep(3*time.Hour + time.Minute)
		src.lead(false)
		before := names(t, store)
		oldest := before[0]
		store.set(func(m *memStore) { m.room = 3*len(m.files[oldest]) + 100 })

		o := newSource(t, 50).options(store)
		o.Keep.Last = 1
		o.Essential = func(context.Context, []agent.Backup) ([]string, error) { return []string{oldest}, nil }
		o.Spare = o.Essential
		next := run(t, o)
		time.Sleep(time.Hour + time.Minute)
		if after := names(t, store); next.Status().Backups == 0 || !slices.Contains(after, oldest) {
			t.Errorf("files %q, before %q, %+v", after, before, next.Status())
		}
	})
}

// If old archives cannot be removed, the new backup still counts. It is not repeated before the next one is due.
func TestRemovalRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newSource(t, 50)
		a := run(t, src.options(&locked{memStore{files: map[string][]byte{}}}))
		time.Sleep(10*time.Hour + time.Minute)
		if st := a.Status(); st.Backups != 11 || st.Failures != 8 || !strings.Contains(st.Problem, "remove old backups") {
			t.Errorf("after ten hours: %+v", st)
		}
	})
}

type locked struct{ memStore }

func (*locked) Remove(context.Context, string) error { return errors.New("object is locked") }

// Two clusters share a store: neither changes the other's archives or foreign files. Leftovers of crashes are removed.
func TestTwoClusters(t *testing.T) {
	dir := t.TempDir()
	store := agent.NewDir(dir)
	alice, bob := newSource(t, 5), newSourceOf(t, 8, 5)
	now := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	ao, bo := alice.options(store), bob.options(store)
	ao.Now = func() time.Time { return now }
	bo.Now, bo.Cluster, bo.Keep.Last = ao.Now, "08000000000000000000000000000000", 2
	old := time.Now().Add(-2 * time.Hour)
	for name, at := range map[string]time.Time{
		".alice-07000000-20261031T173000Z-i42.rootd.partial": old,        // is removed
		".alice-07000000-20261031T183000Z-i43.rootd.partial": time.Now(), // another member may be writing it
		".bob-09000000-20261031T173000Z-i42.rootd.partial":   old,        // of a third cluster
		".mine.rootd.partial":                                old,
		"mine.txt":                                           old,
	} {
		if err := errors.Join(os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600), os.Chtimes(filepath.Join(dir, name), at, at)); err != nil {
			t.Fatal(err)
		}
	}
	for range 4 {
		now = now.Add(time.Hour)
		if err := errors.Join(agent.New(ao).Once(t.Context()), agent.New(bo).Once(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	want := []string{
		".alice-07000000-20261031T183000Z-i43.rootd.partial", ".bob-09000000-20261031T173000Z-i42.rootd.partial", ".mine.rootd.partial",
		"alice---bob-07000000-20261101T020000Z-i3.rootd", "alice---bob-07000000-20261101T030000Z-i3.rootd", "alice---bob-07000000-20261101T040000Z-i3.rootd",
		"alice---bob-08000000-20261101T030000Z-i3.rootd", "alice---bob-08000000-20261101T040000Z-i3.rootd", "mine.txt",
	}
	if d := cmp.Diff(want, names(t, store)); d != "" {
		t.Errorf("files (-want +got):\n%s", d)
	}
}

// Archives are found under any name, with their metadata. The newest is found even if dates are wrong.
func TestArchives(t *testing.T) {
	store := &memStore{files: map[string][]byte{"notes.txt": []byte("hands off"), "empty.rootd": nil}}
	src := newSource(t, 5)
	o := src.options(store)
	at := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	o.Now = func() time.Time { return at }
	save := func(name string, when time.Time) {
		t.Helper()
		at = when
		src.addPeers(1000+int(src.index), 1)
		before := names(t, store)
		if err := agent.New(o).Once(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, made := range names(t, store) {
			if name != "" && !slices.Contains(before, made) {
				store.files[name] = store.files[made]
				delete(store.files, made)
			}
		}
	}
	save("before the upgrade", at)
	save("", at.Add(time.Hour))
	save("future.rootd", at.AddDate(12, 0, 0))
	save("newest.rootd", time.Date(2026, 11, 2, 0, 0, 0, 0, time.UTC))
	store.files[".half.rootd.partial"] = store.files["newest.rootd"]
	store.files["cut.rootd"] = store.files["newest.rootd"][:700]
	all, unread, err := agent.Archives(t.Context(), store)
	if err != nil || len(unread) != 1 || !errors.Is(unread[0], snapshot.ErrDamaged) {
		t.Fatalf("not read: %v, %v", unread, err)
	}
	var got []string
	for _, b := range all {
		got = append(got, fmt.Sprintf("%s %s %d %s", b.Taken.Format(time.DateOnly), b.Cluster, b.Index, b.Name))
	}
	want := []string{
		"2038-11-01 07000000 6 future.rootd", "2026-11-02 07000000 7 newest.rootd",
		"2026-11-01 07000000 5 alice---bob-07000000-20261101T010000Z-i5.rootd", "2026-11-01 07000000 4 before the upgrade",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("archives (-want +got):\n%s", d)
	}
	if b, err := agent.Newest(t.Context(), store, all); err != nil || b.Name != "newest.rootd" {
		t.Errorf("the newest is %q, %v", b.Name, err)
	}
}

func TestDir(t *testing.T) {
	src, dir := newSource(t, 5), t.TempDir()
	store := agent.NewDir(filepath.Join(dir, "backups"))
	a := agent.New(src.options(store))
	for range 2 { // the second within the same second replaces the first
		if err := a.Once(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	list := names(t, store)
	if len(list) == 0 || src.noted[0].Secrets.Seal != snapshot.SealNone {
		t.Fatalf("files %q, %+v", list, src.noted[0].Secrets)
	}
	if fi, err := os.Stat(filepath.Join(dir, "backups", list[0])); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", fi.Mode(), err)
	}
	if got := restored(t, store, list[0]); got.Hash() != src.Hash() {
		t.Error("another state came back")
	}
	if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := agent.New(src.options(agent.NewDir(filepath.Join(dir, "file")))).Once(t.Context()); err == nil {
		t.Error("a file is taken for a directory")
	}
}
