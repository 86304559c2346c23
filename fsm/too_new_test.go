package fsm_test

import (
	"encoding/binary"
	"errors"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
)

func setLevel(level int) *fsm.Set { return &fsm.Set{Key: "feature_level", Value: strconv.Itoa(level)} }

func TestEntryThatIsNotUnderstoodIsNeverSkipped(t *testing.T) {
	valid := entry(t, &fsm.MemberSet{ID: 1, Weight: 500}, began)
	withNewField := append(valid[:len(valid)-4:len(valid)-4], 1)
	for name, c := range map[string]struct {
		entry []byte
		want  error
	}{
		"unknown field": {binary.BigEndian.AppendUint32(withNewField, checksum(withNewField)), fsm.ErrMalformed},
		"higher level":  {entry(t, setLevel(build.FeatureLevel+1), began), fsm.ErrTooNew},
	} {
		m := newMachine(t)
		index := m.index
		m.index++
		m.Apply(&raft.Log{Index: m.index, Type: raft.LogCommand, Data: c.entry})
		next := m.do(&fsm.MemberSet{ID: 1, Weight: 500})
		if got := m.Halted(); !errors.Is(got, c.want) || !errors.Is(next.Err, fsm.ErrHalted) || m.View().State().Index != index {
			t.Errorf("%s: Halted = %v, the next entry gets %v, index %d; want %v at index %d",
				name, got, next.Err, m.View().State().Index, c.want, index)
		}
	}
}

// Programs below level 7 read entries of version 1, snapshots up to version 7, and deltas up to version 2.
func TestVersionsOfFormatsFollowTheLevel(t *testing.T) {
	for level, want := range map[int][3]int{6: {1, 4, 1}, 7: {2, 8, 3}} {
		m := newMachine(t)
		before := m.View().State()
		m.must(setLevel(level))
		state, logged := m.View().State(), entry(t, &fsm.MemberSet{ID: 1, Weight: 500}, began)
		state.Stamp(logged, began)
		delta := before.DeltaTo(state)
		encoded := delta.Append(nil)
		got := [3]int{int(logged[0]), int(binary.BigEndian.Uint16(snapshotOf(t, m.FSM)[8:])), int(encoded[0])}
		if got != want {
			t.Errorf("level %d: entry, snapshot and delta have the versions %v, want %v", level, got, want)
		}
		_, entryErr := fsm.Decode(logged)
		_, deltaErr := fsm.ReadDeltas(encoded)
		if err := errors.Join(entryErr, deltaErr, restore(newFSM(t), snapshotOf(t, m.FSM))); err != nil {
			t.Errorf("level %d: %v", level, err)
		}
	}
}

func TestStateOfAHigherLevelIsTooNew(t *testing.T) {
	m := newMachine(t)
	before, later := m.View().State(), *m.View().State()
	settings, err := later.Settings.With("feature_level", strconv.Itoa(build.FeatureLevel+1))
	if err != nil {
		t.Fatal(err)
	}
	later.Settings = settings
	delta := before.DeltaTo(&later)
	if err := m.Advance(&delta); !errors.Is(err, fsm.ErrTooNew) {
		t.Errorf("Advance = %v, want %v", err, fsm.ErrTooNew)
	}
}

func TestSiteNeedsItsLevel(t *testing.T) {
	m, site := newMachine(t), &fsm.MemberSet{ID: 1, SetSite: true, Site: "ams"}
	m.must(setLevel(fsm.SitesLevel - 1))
	if err := m.View().State().CheckLevel(entry(t, site, began)); !errors.Is(err, fsm.ErrFeature) {
		t.Errorf("CheckLevel = %v, want %v", err, fsm.ErrFeature)
	}
	m.must(setLevel(fsm.SitesLevel))
	m.must(site)
	restored := newFSM(t)
	if err := restore(restored, snapshotOf(t, m.FSM)); err != nil {
		t.Fatal(err)
	}
	if got := restored.View().State().Members[0].Site; got != "ams" {
		t.Errorf("the site after a snapshot is %q", got)
	}
}
