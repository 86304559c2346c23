package fsm_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
)

func withDetails(author, what, details string) *fsm.Audit {
	return &fsm.Audit{Records: []fsm.AuditRecord{{By: author, What: what, ID: fsm.NewAuditID(), Details: details}}}
}

func TestAuditDetails(t *testing.T) {
	m := filled(t, 10)
	m.must(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(fsm.AuditDetailsLevel - 1)})
	first, second := withDetails("ann", "policy changed", "a"), withDetails("ann", "policy changed", "b")
	if err := m.View().State().CheckCommand(first); !errors.Is(err, fsm.ErrFeature) {
		t.Errorf("a record with an ID below its feature level: %v", err)
	}
	m.must(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(fsm.AuditDetailsLevel)})
	m.must(first)
	m.must(second) // it has the same text, but is not a repetition
	uncorrected := m.View().State()
	first.Records[0].What, first.Records[0].Details = "corrected", "c"
	m.must(first)
	m.must(first)

	describe := func(s *fsm.State) (all []string) {
		for r := range s.AuditRecords() {
			if r.By == "ann" {
				all = append(all, r.What+": "+s.AuditDetails(r.ID))
			}
		}
		return all
	}
	if got := describe(uncorrected); !slices.Equal(got, []string{"policy changed: b", "policy changed: a"}) {
		t.Errorf("the state before the correction has %q", got)
	}
	for _, place := range []string{"the last records", "the archive"} {
		other := newFSM(t)
		if err := restore(other, snapshotOf(t, m.FSM)); err != nil || other.Hash() != m.Hash() {
			t.Fatalf("another state comes out of the snapshot: %v", err)
		}
		s := other.View().State()
		if got := describe(s); !slices.Contains(got, "corrected: c") || !slices.Contains(got, "policy changed: b") || len(got) != 2 {
			t.Errorf("%s: got %q", place, got)
		}
		if expired := s.ExpiredAuditDetails(fsm.MaxAllAuditDetails); len(expired) > 0 {
			t.Errorf("%s: the details %v expire before their records", place, expired)
		}
		for i := range fsm.MaxAudit {
			m.now++
			m.must(by("ben", fmt.Sprint("change ", i)))
		}
	}

	later := m.now + m.View().State().Settings.KeepChanges.Milliseconds()
	m.must(&fsm.SetRecords{Changes: m.View().State().ExpiredAudit(later, fsm.MaxArchivedAudit)})
	if expired := m.View().State().ExpiredAuditDetails(fsm.MaxAllAuditDetails); len(expired) != 2 {
		t.Errorf("%d details expire with their records, want 2", len(expired))
	}
}

func TestFloodErasesNoDetailsOfOthers(t *testing.T) {
	const size, limit = 100, 3000
	m := filled(t, 10)
	m.must(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(fsm.AuditDetailsLevel)})
	details := strings.Repeat("x", size)
	for i := range 100 {
		m.now++
		if i < 10 {
			m.must(withDetails("ann", "change", details))
		}
		m.must(withDetails("token ci", "change", details))
		m.must(withDetails(fmt.Sprint(fsm.InvitationAuthor, i), "change", details))
	}
	m.must(&fsm.SetRecords{Changes: m.View().State().ExpiredAuditDetails(limit)})

	s, lines, kept := m.View().State(), 0, map[string]int{}
	for r := range s.AuditRecords() {
		lines++
		author, _, _ := strings.Cut(r.By, " ")
		kept[author] += len(s.AuditDetails(r.ID))
		if r.Time == m.now && s.AuditDetails(r.ID) == "" {
			t.Errorf("%s has lost its latest details", r.By)
		}
	}
	if lines != 210 || kept["ann"] != 1000 || kept["token"] != 1000 || kept["invitation"] != 1000 {
		t.Errorf("%d records remain, with these bytes of details: %v", lines, kept)
	}
}

// A restore to the moment before an attack must not erase the record of the attack.
func TestPastMomentKeepsTheAuditLog(t *testing.T) {
	m := filled(t, 10)
	m.must(&fsm.Set{Key: "feature_level", Value: strconv.Itoa(fsm.AuditDetailsLevel)})
	moment := newFSM(t)
	if err := restore(moment, snapshotOf(t, m.FSM)); err != nil {
		t.Fatal(err)
	}
	attack := withDetails("token ci", "policy changed", "text")
	m.must(attack)
	moment.KeepFrom(m.View().State())
	s, id := moment.View().State(), attack.Records[0].ID
	if all := slices.Collect(s.AuditRecords()); len(all) != 1 || all[0].ID != id || s.AuditDetails(id) != "text" {
		t.Errorf("the restored state has the records %+v", all)
	}
}
