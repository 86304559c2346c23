package backup

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
)

func TestAnyMoment(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every = 5 * time.Minute
		began := r.startAndWait()
		for range 30 {
			r.work(10, 200*time.Millisecond)
			r.work(10, 10*time.Second)
		}
		r.pass(shipEvery)
		for range 100 {
			r.expect(r.momentAfter(began))
		}
		for _, h := range r.history[100:110] { // to the millisecond
			r.expect(h.at.Add(-time.Millisecond))
			r.expect(h.at)
		}
	})
}

func TestGapIsNamed(t *testing.T) {
	for name, c := range map[string]struct {
		piece int
		harm  func(files map[string][]byte, name string)
		says  string
	}{
		"missing":      {5, func(files map[string][]byte, name string) { delete(files, name) }, "an earlier change is missing"},
		"one bit":      {5, func(files map[string][]byte, name string) { files[name][40] ^= 1 }, "is damaged"},
		"empty":        {5, func(files map[string][]byte, name string) { files[name] = nil }, "is damaged"},
		"the last cut": {9, func(files map[string][]byte, name string) { files[name] = files[name][:60] }, "is damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.startAndWait()
				first := len(r.history)
				for range 10 {
					r.change(2 * time.Second)
				}
				piece, lastWhole := r.pieces()[c.piece], r.history[first+c.piece-1].at
				r.disk.set(func() { c.harm(r.disk.files, piece) })
				_, err := r.load(time.Time{})
				gap, ok := errors.AsType[*Gap](err)
				if !ok || !strings.Contains(gap.Error(), c.says) || !strings.HasSuffix(gap.Hint(), "--at "+ExactTime(lastWhole.UnixMilli())) {
					r.Fatalf("got %v", err)
				}
				r.expect(lastWhole)
			})
		})
	}
}

func TestDamagedArchiveIsBridgedByChanges(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every = time.Minute
		r.startAndWait()
		r.work(40, 10*time.Second)
		r.pass(shipEvery)
		newest := slices.Max(r.disk.names("archives/"))
		r.disk.set(func() { r.disk.files[newest] = r.disk.files[newest][:len(r.disk.files[newest])/2] })
		r.expect(time.Time{})
		if m, _ := r.load(time.Time{}); len(m.Skipped) != 1 {
			r.Errorf("skipped: %v", m.Skipped)
		}
	})
}

func TestOtherClusterCannotRead(t *testing.T) {
	inRig(t, func(r *rig) {
		operator, _ := age.GenerateX25519Identity()
		stranger, _ := age.GenerateX25519Identity()
		seal, err := snapshot.SealTo(operator.Recipient().String())
		if err != nil {
			r.Fatal(err)
		}
		shelf := r.place
		r.kind, r.seal = admin.CopyCluster, seal
		r.startAndWait()
		r.setRecord("confidential")
		r.pass(r.every)
		r.change(shipEvery)
		r.stop()
		for name, file := range r.disk.files {
			if bytes.Contains(file, []byte("confidential")) || bytes.Contains(file, []byte(r.root.Address.String())) {
				r.Errorf("%s is not encrypted", name)
			}
		}
		if _, err := r.loadFrom(Unsealed(shelf, stranger, RootIdentity{records.NewKey(rootIdentity(r, 1))}), time.Time{}); !errors.Is(err, snapshot.ErrSealed) {
			r.Errorf("with other keys: %v", err)
		}
		if m, err := r.loadFrom(Unsealed(shelf, operator), time.Time{}); err != nil || decisionsOf(m.State()) != r.decisionsAt(time.Now()) {
			r.Errorf("with the operator's key: %v", err)
		}
		if last := ReachOf(r.Context(), shelf).Index; last != r.index {
			r.Errorf("the names reach index %d of %d", last, r.index)
		}
	})
}

func FuzzPieceName(f *testing.F) {
	f.Add("07000000-20261226T120000Z-e0-i4-9-0123456789abcdef.changes")
	f.Add("07000000-20261326T120000Z-e1.0a-i4-99999999999999999999-0123456789abcdef.changes")
	f.Add("07000000-20261226T120000Z-e0-h5c1f09aa-i4-9-0123456789abcdef.changes")
	f.Fuzz(func(t *testing.T, name string) {
		if p, ok := parsePiece(name); ok && (p.name() != name || p.from >= p.to || strings.ContainsAny(name, `/\`)) {
			t.Errorf("%q is taken for %+v", name, p)
		}
	})
}
