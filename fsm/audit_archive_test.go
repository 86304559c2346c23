package fsm_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/rootd/rootd/fsm"
)

func TestFloodErasesNoRecordOfOthers(t *testing.T) {
	const text, archived = `said "no" \ <ü>`, 50
	m := filled(t, 10)
	m.must(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(fsm.RecordsLevel)})
	m.must(by("ann", text))
	first := m.View().State().Audit.Records[0]
	for i := range fsm.MaxAudit + archived {
		m.now++
		m.must(by("token ci", fmt.Sprint("change ", i)))
	}
	other := newFSM(t)
	if err := restore(other, snapshotOf(t, m.FSM)); err != nil || other.Hash() != m.Hash() {
		t.Fatalf("another state comes out of the snapshot: %v", err)
	}
	for _, step := range []struct {
		name          string
		age           int64
		limit, left   int
		keepsTheFirst bool
	}{
		{"with room", 0, archived + 1, archived + 1, true},
		{"without room", 0, 10, 10, true},
		{"after keep_changes", m.View().State().Settings.KeepChanges.Milliseconds(), 10, 0, false},
	} {
		m.must(&fsm.SetRecords{Changes: m.View().State().ExpiredAudit(m.now+step.age, step.limit)})
		all := slices.Collect(m.View().State().AuditRecords())
		sorted := slices.IsSortedFunc(all, func(a, b fsm.AuditRecord) int { return int(b.Time - a.Time) })
		if len(all) != fsm.MaxAudit+step.left || !sorted || (all[len(all)-1] == first) != step.keepsTheFirst {
			t.Errorf("%s: %d records, sorted: %v, the oldest is %+v", step.name, len(all), sorted, all[len(all)-1])
		}
	}
}
