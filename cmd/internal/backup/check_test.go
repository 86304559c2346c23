package backup

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
)

func (r *rig) remove(names ...string) {
	r.disk.set(func() {
		for _, name := range names {
			delete(r.disk.files, name)
		}
	})
}

func (r *rig) wantNoWarning() {
	r.Helper()
	if warnings := r.status(); len(warnings) > 0 {
		r.Fatalf("the status warns: %q", warnings)
	}
}

func TestHarmIsFixedByItself(t *testing.T) {
	for name, harm := range map[string]func(*rig){
		"all files are lost":     func(r *rig) { r.remove(r.disk.names("")...) },
		"the archive is lost":    func(r *rig) { r.remove(r.disk.names("archives/")...) },
		"all changes are lost":   func(r *rig) { r.remove(r.disk.names("changes/")...) },
		"a piece is lost":        func(r *rig) { r.remove(r.pieces()[2]) },
		"the last piece is lost": func(r *rig) { r.remove(slices.Max(r.pieces())) },
		"a bit of the archive has flipped": func(r *rig) {
			name := r.disk.names("archives/")[0]
			r.disk.set(func() { r.disk.files[name][1600] ^= 1 })
		},
	} {
		for when, await := range map[string]func(*rig){
			"after a change": func(r *rig) { r.change(time.Minute) },
			"when idle":      func(r *rig) { r.pass(10 * time.Minute) },
		} {
			t.Run(name+"/"+when, func(t *testing.T) {
				inRig(t, func(r *rig) {
					r.startAndWait()
					for range 5 {
						r.change(2 * time.Second)
					}
					r.wantNoWarning()
					harm(r)
					await(r)
					r.expect(time.Time{})
					if warnings := r.reported(); len(warnings) > 0 {
						r.Errorf("it still reports %q", warnings)
					}
				})
			})
		}
	}
}

// grow makes the archives larger than the part that a routine check reads again.
func (r *rig) grow() {
	r.Helper()
	noise, random := make([]byte, 16<<10), rand.NewChaCha8([32]byte{}) // archives are compressed
	for i := range int(routine.archive)/len(noise) + 1 {
		_, _ = random.Read(noise) // never fails
		ballast := record.Record{Collection: "ballast", Key: fmt.Sprint(i), Value: fmt.Sprintf("%x", noise)}
		r.do(&fsm.SetRecords{Changes: []record.Record{ballast}})
	}
}

func TestLargeArchiveContinuesItsHistory(t *testing.T) {
	inRig(t, func(r *rig) {
		r.grow()
		history := HistoryOf(r.state())
		for range 2 { // a member that starts knows no archive
			r.startAndWait()
			r.change(time.Minute)
			if warnings := r.reported(); len(warnings) > 0 || HistoryOf(r.state()) != history {
				r.Fatalf("history %s became %s, and the member reports %q", history, HistoryOf(r.state()), warnings)
			}
			r.wantNoWarning()
			r.expect(time.Time{})
			r.stop()
		}
	})
}

func TestArchiveSavedByHandHasItsHistory(t *testing.T) {
	inRig(t, func(r *rig) {
		branch := func(tx *records.Tx) error {
			branchOff(tx, HistoryOf(tx.State), r.index, time.Now())
			return nil
		}
		if err := r.edit(r.Context(), "", branch); err != nil {
			r.Fatal(err)
		}
		r.addOldArchive()
		if m, err := r.load(time.Time{}); err != nil || m.History != HistoryOf(r.state()) {
			r.Errorf("%+v, %v; want history %s", m, err, HistoryOf(r.state()))
		}
	})
}

func TestStatusLooksAfresh(t *testing.T) {
	inRig(t, func(r *rig) {
		r.startAndWait()
		r.work(5, 2*time.Second)
		r.change(0) // it has not been sent
		before := r.copier().checkNow(r.Context())
		if r.expect(time.Time{}); !before.Survives || !before.RestorableTo.Equal(time.Now()) || !before.Checked.Equal(time.Now()) {
			r.Errorf("with a good store: %+v", before)
		}
		r.disk.set(func() { r.disk.hangs = true })
		after := r.copier().checkNow(r.Context())
		if after.Survives || !strings.Contains(after.Problem, "has not answered") || !after.Checked.Equal(before.Checked) {
			r.Errorf("with a silent store: %+v", after)
		}
	})
}

func TestRestoreNoticesAMissingEnd(t *testing.T) {
	for says, harm := range map[string]func(*rig){
		"the files are missing": func(r *rig) { r.remove(slices.Max(r.pieces())) },
		"the hidden folder":     func(r *rig) { r.remove(r.disk.names("changes/")...) }, // cp store/*
	} {
		t.Run(says, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.startAndWait()
				r.change(2 * time.Second)
				r.change(2 * time.Second)
				r.wantNoWarning()
				r.stop()
				harm(r)
				_, err := r.load(time.Time{})
				gap, ok := errors.AsType[*Gap](err)
				if !ok || !strings.Contains(gap.Error(), says) {
					r.Fatalf("got %v", err)
				}
				r.expect(time.UnixMilli(gap.Moment.State().Time)) // the moment in the hint
			})
		})
	}
}

func TestHistoryHasALimitInBytes(t *testing.T) {
	inRig(t, func(r *rig) {
		r.setPolicy(func(p *Policy) { p.HistoryBytes = minHistoryBytes })
		began := r.startAndWait()
		if r.copier().report().Limited {
			r.Error("the limit is reported before it is reached")
		}
		const size = 32 << 10
		for i := range 3 * minHistoryBytes / size {
			r.setRecord(strings.Repeat(string(rune('a'+i%2)), size))
			r.pass(20 * time.Second)
		}
		r.pass(time.Minute)
		r.wantNoWarning()
		found := r.copier().report()
		if !found.Limited || found.ChangesBytes > minHistoryBytes || !found.RestorableFrom.After(began) {
			r.Fatalf("%+v", found)
		}
		if all := shortenedHistories([]admin.BackupCopy{found}); len(all) != 1 || !all[0].Is(problem.BackupHistoryLimited) {
			r.Errorf("the problems are %q", all)
		}
		r.expect(r.momentAfter(found.RestorableFrom.Add(time.Second)))
		r.stop()
		if r.startAndWait(); !r.copier().report().Limited {
			r.Error("a restart forgets that the limit was reached")
		}
	})
}

// addOldArchive writes an archive under the name that earlier versions give it.
func (r *rig) addOldArchive() {
	r.Helper()
	state, err := r.freeze(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	defer state.Release()
	var file bytes.Buffer
	written, err := snapshot.Write(&file, state.Meta, state.Write, snapshot.Secrets{}, snapshot.Seal{})
	if err != nil {
		r.Fatal(err)
	}
	r.disk.set(func() { r.disk.files["archives/"+agent.Name(&written.Meta)] = file.Bytes() })
}

// An old store has no head, so its state decides whether a missing folder is an error.
func TestOldStoreWithoutItsFolder(t *testing.T) {
	for name, unused := range map[string]bool{"with a network": false, "unused": true} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.setPolicy(func(p *Policy) { p.On = true })
				if unused {
					r.log, _ = fsm.New(fsm.Options{}) // it has just worked
					r.do(&fsm.Bootstrap{ID: [16]byte{7}, Name: "alice", Root: r.root.Identity, Created: 1})
					r.do(&fsm.MemberUp{ID: 1, Name: "m1"})
					r.do(&fsm.Set{Key: "feature_level", Value: "4"})
					r.setPolicy(func(p *Policy) { p.On = true })
				}
				r.addOldArchive()
				m, err := r.load(time.Time{})
				gap, refused := errors.AsType[*Gap](err)
				switch {
				case refused != unused:
					r.Fatalf("got %v", err)
				case refused:
					r.expect(time.UnixMilli(gap.Moment.State().Time)) // the moment in the hint
				case err != nil || !strings.Contains(strings.Join(m.Warnings, "\n"), "may lack the hidden folder"):
					r.Fatalf("got %+v, %v", m, err)
				}
			})
		})
	}
}

func TestOnlyANewStoreIsSealed(t *testing.T) {
	readable := func(r *rig) (names []string) {
		r.disk.set(func() {
			for _, name := range slices.Sorted(maps.Keys(r.disk.files)) {
				text := append([]byte(name), r.disk.files[name]...)
				if bytes.Contains(text, []byte("alice")) || bytes.Contains(text, []byte(r.root.Address.String())) {
					names = append(names, name)
				}
			}
		})
		return names
	}
	t.Run("new", func(t *testing.T) {
		inRig(t, func(r *rig) {
			r.setPolicy(func(p *Policy) { p.Seal = nil })
			r.startAndWait()
			r.change(2 * r.every)
			if r.expect(time.Time{}); len(readable(r)) > 0 || !r.copier().report().Sealed {
				r.Errorf("these can be read: %v", readable(r))
			}
		})
	})
	t.Run("existing", func(t *testing.T) {
		inRig(t, func(r *rig) {
			r.setPolicy(func(p *Policy) { p.Seal = nil })
			r.addOldArchive()
			if m, err := r.load(time.Time{}); err != nil || m.Origin != Unsigned {
				r.Fatalf("the old archive: %+v, %v", m, err)
			}
			r.change(time.Second)
			r.startAndWait() // long before the next archive is due
			if m, err := r.load(time.Time{}); err != nil || m.Origin != Proven || len(readable(r)) != 2 {
				r.Fatalf("before the operator's decision: %+v, %v; readable: %v", m, err, readable(r))
			}
			r.setPolicy(func(p *Policy) { p.Seal = new(true) })
			r.change(r.every)
			if r.expect(time.Time{}); !r.copier().report().Sealed {
				r.Errorf("after the operator's decision: %v", r.disk.names("archives/"))
			}
		})
	})
}

// A restore passes over an archive that the root has not written under that name, and the status names it.
func TestArchivesThatAreNotGenuine(t *testing.T) {
	const later = "20000102T000000Z-i999.rootd"
	for says, forge := range map[string]func(r *rig, genuine string){
		"it was renamed": func(r *rig, genuine string) {
			name := genuine[:len(genuine)-len("20000101T000002Z-i5.rootd")] + later
			r.disk.set(func() { r.disk.files[name] = r.disk.files[genuine] })
		},
		"it has no signature": func(r *rig, _ string) {
			forger := &rig{T: r.T, root: r.root, disk: r.disk}
			forger.log, _ = fsm.New(fsm.Options{})
			forger.do(&fsm.Bootstrap{ID: [16]byte{7}, Name: "alice", Root: r.root.Identity, Created: 1})
			forger.index = 998
			forger.do(&fsm.MemberUp{ID: 1, Name: "m1"})
			forger.addOldArchive()
		},
	} {
		t.Run(says, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.startAndWait()
				r.change(2 * time.Second)
				forge(r, r.disk.names("archives/")[0])
				r.expect(time.Time{})
				if m, _ := r.load(time.Time{}); len(m.Skipped) != 1 || !errors.Is(m.Skipped[0], errNotGenuine) {
					r.Errorf("skipped: %v", m.Skipped)
				}
				history := HistoryOf(r.state())
				if warnings := strings.Join(r.status(), "\n"); !strings.Contains(warnings, says) || HistoryOf(r.state()) != history {
					r.Errorf("history %s became %s, and the status says %q", history, HistoryOf(r.state()), warnings)
				}
			})
		})
	}
}

func TestRollbackBeginsAHistory(t *testing.T) {
	inRig(t, func(r *rig) {
		s := newStory(r, 1)
		defer s.end()
		m := s.machines[0]
		authorize := func(device vl1.Address) {
			to := network.Device{Network: lan, Address: device, Authorized: true}
			m.do(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: to}}})
			m.pass(5 * time.Second)
		}
		shared := time.Now()
		authorize(1)
		first := HistoryOf(m.state())
		image, index := m.save()
		authorize(2)
		s.replace(m, image, index)
		m.pass(10 * time.Second)
		authorize(3)

		now := lineOf(m.state())
		if now.name() == first || now.parent != first || !now.leftAt.Equal(shared) {
			r.Fatalf("after %s, which had its last shared change at %v: %+v", first, shared, now)
		}
		if warnings := strings.Join(m.reported(), "\n"); !strings.Contains(warnings, "rootctl backup abandon "+first) {
			r.Errorf("it reports %q", warnings)
		}
		_, err := m.load(time.Time{})
		ambiguous, ok := errors.AsType[*Ambiguous](err)
		if !ok {
			r.Fatalf("a restore: %v", err)
		}
		for i, device := range []string{"0000000003", "0000000002"} {
			if h := ambiguous.Histories[i]; h.Machine != "m1" || h.LastChange.IsZero() || !strings.Contains(strings.Join(h.Differs, ""), device) {
				r.Errorf("history %d is %+v", i, h)
			}
		}

		found := m.copier().checkNow(r.Context())
		abandon := func(deleteFiles bool) {
			decide := func(tx *records.Tx) error { return abandonIn(tx, []admin.BackupCopy{found}, first, deleteFiles) }
			if err := m.edit(r.Context(), "", decide); err != nil {
				r.Fatal(err)
			}
			m.wantNoWarning()
			m.pass(time.Minute)
			m.expect(time.Time{})
		}
		abandon(false)
		m.expect(shared) // from the parent
		s.disk.set(func() { s.deletable = []string{first} })
		abandon(true)
		if moment, _ := m.load(time.Time{}); len(moment.Histories) > 0 {
			r.Errorf("after --delete: %+v", moment.Histories)
		}
	})
}

func FuzzHistoryInName(f *testing.F) {
	f.Add("sealed-h5c1f09aa-07000000-20261226T120000Z-i4.rootd")
	f.Add("h5c1f09aa-07000000-20261326T120000Z-i99999999999999999999.rootd")
	f.Fuzz(func(t *testing.T, cluster string) {
		if name := HistoryInName(cluster); name != "" && len(name) != 8 {
			t.Errorf("%q has the history %q", cluster, name)
		}
		l := line{cluster: "07000000", epoch: "0", branch: "5c1f09aa"}
		m := &snapshot.Meta{Cluster: snapshot.Cluster{ID: clusterID, Name: cluster}, Created: time.Unix(1e9, 0), StateFormat: 7}
		for _, sealed := range []bool{false, true} {
			name := l.archiveName(m, sealed)
			if _, ok := agent.ParseName(name); !ok || HistoryInName(name) != l.branch || isSealedName(name) != sealed {
				t.Errorf("cluster %q, sealed %t: %q", cluster, sealed, name)
			}
		}
	})
}
