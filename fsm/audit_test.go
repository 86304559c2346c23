package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
)

func by(name, what string) *fsm.Audit {
	return &fsm.Audit{Records: []fsm.AuditRecord{fsm.NewAuditRecord(0, name, "m1", what)}}
}

// TestAudit checks that the audit log survives snapshots and drops its oldest records.
func TestAudit(t *testing.T) {
	m := filled(t, 10)
	if err := m.View().State().CheckLevel(entry(t, by("ann", "x"), began)); !errors.Is(err, fsm.ErrFeature) {
		t.Errorf("with level 2: %v", err)
	}
	m.must(&fsm.Set{Key: "feature_level", Value: "3"})
	list := func() string {
		var b strings.Builder
		for _, r := range m.View().State().Audit.Records {
			fmt.Fprintf(&b, "%d %s: %s\n", r.Time-began, r.By, r.What)
		}
		return b.String()
	}
	contents := m.View().State().Contents()
	m.now = began + 1000
	m.must(by("ann", "on"))
	m.must(by("ann", "on")) // proposed twice
	m.must(by("ben", "on"))
	m.must(by("ann", "off"))
	m.now += 1000
	m.must(by("ann", "on"))
	old := &fsm.Audit{Records: []fsm.AuditRecord{{Time: began + 5, By: "eva", What: "kept by a member"}, {Time: began + 5, By: "eva", What: "and this"}}}
	m.must(old)
	m.must(old)
	m.must(&fsm.Audit{Records: []fsm.AuditRecord{{Time: began + 1e9, By: "eva", What: "with a wrong clock"}}})
	if got, want := list(), "5 eva: kept by a member\n5 eva: and this\n1000 ann: on\n1000 ben: on\n1000 ann: off\n2000 ann: on\n2000 eva: with a wrong clock\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	same := func() {
		t.Helper()
		snap, other := snapshotOf(t, m.FSM), newFSM(t)
		if err := restore(other, snap); err != nil {
			t.Fatal(err)
		}
		if other.Hash() != m.Hash() || !bytes.Equal(snapshotOf(t, other), snap) || len(other.View().State().Audit.Records) != len(m.View().State().Audit.Records) {
			t.Error("another state comes out of the snapshot")
		}
	}
	same()
	if m.View().State().Contents() != contents {
		t.Error("records change the contents")
	}
	for i := range fsm.MaxAudit {
		m.now++
		m.must(by("tool", fmt.Sprint("change ", i)))
	}
	m.must(old) // too old by now
	if got := m.View().State().Audit.Records; len(got) != fsm.MaxAudit || got[0].What != "change 0" {
		t.Errorf("%d records, the first is %+v", len(got), got[0])
	}
	same()
	m.must(createLAN())
	same()
	m.must(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: lan}})
	same()
}

// Any text is shortened and cleaned so that it fits into the log.
func TestAuditTexts(t *testing.T) {
	for _, s := range []string{"", strings.Repeat("😀", 1000), "a\nb\x00", "\xff" + strings.Repeat("é", 200), "<script>"} {
		if _, err := fsm.Encode(&fsm.Audit{Records: []fsm.AuditRecord{fsm.NewAuditRecord(0, s, s, s)}}); err != nil {
			t.Errorf("%.20q: %v", s, err)
		}
	}
}
