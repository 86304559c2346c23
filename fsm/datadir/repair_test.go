package datadir_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm/datadir"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inCluster returns the directory of a member that knows another one.
func inCluster(t *testing.T) *datadir.Dir {
	t.Helper()
	d, err := datadir.Read(create(t, options(t)))
	noError(t, err)
	noError(t, d.SetContacts([]datadir.Contact{{Member: 2, Name: "m2", Address: "192.0.2.2:9995"}}))
	return d
}

func TestRepairFiles(t *testing.T) {
	d := inCluster(t)
	noError(t, d.SetContacts([]datadir.Contact{{Member: 3, Name: "m3", Address: "192.0.2.3:9995"}})) // the copy must follow
	if r, err := datadir.RepairFiles(d.Path, time.Now()); r != nil || err != nil {
		t.Fatalf("an intact directory is repaired: %+v, %v", r, err)
	}
	now := time.Now()
	for _, name := range []string{"rootd.json", "identity.secret", "planet", "ca.pem", "node.pem", "node.key"} {
		for how, damage := range map[string]func(path string) error{
			"missing": os.Remove,
			"cut":     func(path string) error { return os.Truncate(path, 40) },
		} {
			path := filepath.Join(d.Path, name)
			want, _ := os.ReadFile(path)
			before, _ := os.Stat(path)
			noError(t, damage(path))
			now = now.Add(time.Second)
			r, err := datadir.RepairFiles(d.Path, now)
			if r == nil || err != nil || !strings.Contains(r.Why, name) || !cmp.Equal(r, d.LastRepair()) {
				t.Fatalf("%s %s: %+v, %v", name, how, r, err)
			}
			got, _ := os.ReadFile(path)
			if after, _ := os.Stat(path); !bytes.Equal(got, want) || after.Mode() != before.Mode() {
				t.Errorf("%s %s: it is not back as it was", name, how)
			}
		}
	}
	if kept, _ := filepath.Glob(filepath.Join(d.Path, "before-repair-*")); len(kept) != 3 {
		t.Errorf("%d folders are kept, want the last 3", len(kept))
	}
}

func TestOptionalKeysHaveNoCopy(t *testing.T) {
	d := inCluster(t)
	for _, name := range []string{datadir.FileKey, datadir.FileCAKey} {
		if _, err := os.Stat(filepath.Join(d.Path, "spare", name)); err == nil {
			t.Errorf("%s has a copy, which would stay when the operator takes the key away", name)
		}
	}
	noError(t, os.Truncate(filepath.Join(d.Path, datadir.FileKey), 40))
	r, err := datadir.RepairFiles(d.Path, time.Now())
	if r == nil || err != nil || !strings.Contains(r.Why, "without planet.key") {
		t.Fatalf("%+v, %v", r, err)
	}
	if d, err := datadir.Read(d.Path); err != nil || d.SigningKey != nil || d.Authority == nil {
		t.Errorf("after the repair: %v", err)
	}
}

func TestDamagedCopyRepairsNothing(t *testing.T) {
	d := inCluster(t)
	noError(t, os.Truncate(filepath.Join(d.Path, datadir.FileNodeKey), 40))
	noError(t, os.Truncate(filepath.Join(d.Path, "spare", datadir.FileNodeKey), 50))
	if r, err := datadir.RepairFiles(d.Path, time.Now()); r != nil || err != nil {
		t.Errorf("%+v, %v", r, err)
	}
	if info, err := os.Stat(filepath.Join(d.Path, datadir.FileNodeKey)); err != nil || info.Size() != 40 {
		t.Errorf("the file was changed: %v", err)
	}
}

func TestSetLogAsideTwice(t *testing.T) {
	d := inCluster(t)
	r := datadir.NewRepair(datadir.StateDiffers, "a bug", time.Now())
	for range 2 {
		noError(t, os.Mkdir(d.RaftDir(), 0o700))
		noError(t, d.SetLogAside(r))
	}
	if kept, _ := os.ReadDir(filepath.Join(d.Path, r.Kept)); len(kept) != 2 || d.HasRun() {
		t.Errorf("kept: %v", kept)
	}
	noError(t, os.RemoveAll(filepath.Join(d.Path, r.Kept)))
	if last := d.LastRepair(); !last.Unfinished() {
		t.Errorf("an unfinished repair is forgotten with its folder: %+v", last)
	}
}

func TestLogEvidence(t *testing.T) {
	d, err := datadir.Read(create(t, options(t)))
	noError(t, err)
	check := func(when string, backedUp uint64, wantExisted bool, wantReached uint64) {
		t.Helper()
		if existed, reached := d.LogEvidence(backedUp); existed != wantExisted || reached != wantReached {
			t.Errorf("%s: existed %v, reached %d; want %v, %d", when, existed, reached, wantExisted, wantReached)
		}
	}
	check("a first start", 0, false, 0)
	check("backups of an older version, which may be of another log", 50, true, 0)
	noError(t, os.Mkdir(d.RaftDir(), 0o700))
	noError(t, errors.Join(d.NoteLog(50), d.NoteLog(70)))
	check("no backups", 0, true, 0)
	check("the same backups", 50, true, 0)
	check("later backups", 60, true, 60)
}

// A file with a flipped bit is refused, or is read as what was written.
func TestCheckedJSON(t *testing.T) {
	type record struct {
		Name  string `json:"name"`
		Index uint64 `json:"index"`
	}
	rapid.Check(t, func(t *rapid.T) {
		want := record{rapid.StringMatching(`[ -~äß]*`).Draw(t, "name"), rapid.Uint64().Draw(t, "index")}
		text, err := datadir.MarshalChecked(want)
		var got record
		if err := errors.Join(err, datadir.UnmarshalChecked(text, &got)); err != nil || got != want {
			t.Fatalf("%s is read as %+v, %v", text, got, err)
		}
		text[rapid.IntRange(0, len(text)-1).Draw(t, "byte")] ^= 1 << rapid.IntRange(0, 7).Draw(t, "bit")
		got = record{}
		if err := datadir.UnmarshalChecked(text, &got); err == nil && got != want {
			t.Fatalf("%s is read as %+v", text, got)
		}
	})
}

func FuzzCheckedJSON(f *testing.F) {
	f.Add([]byte(`{"name": "m1", "checksum": "00000000"}`))
	f.Fuzz(func(_ *testing.T, text []byte) { _ = datadir.UnmarshalChecked(text, new(datadir.Meta)) })
}
