package fsm_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
)

var (
	finalize  = &fsm.Set{Key: "feature_level", Value: "5"}
	deleteLAN = &fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: lan}}

	invitation = record.Record{Collection: record.Invitations, Key: "c0", Network: lan, Value: `{"uses":1}`}
	barred     = record.Record{Collection: record.BarredPeople, Key: "ann@example.net", Value: "{}"}
)

func randomRecords() *rapid.Generator[record.Record] {
	return rapid.SampledFrom([]record.Record{
		invitation, barred,
		{Collection: "pages", Value: "1"},
		{Collection: "pages", Value: "2"},
		{Collection: invitation.Collection, Key: invitation.Key},
		{Collection: barred.Collection, Key: barred.Key},
	})
}

// changeOf returns the entry for some changes, at the level of the machine.
func changeOf(m *machine, changes ...record.Record) fsm.Command {
	m.t.Helper()
	e := &record.Edit{Changes: changes}
	for _, r := range changes {
		version := m.View().State().Records.Get(r.Collection, r.Key).Version()
		e.Conditions = append(e.Conditions, record.Condition{Collection: r.Collection, Key: r.Key, Version: version})
	}
	commands, err := m.View().State().ChangeRecords(e)
	if err != nil {
		m.t.Fatal(err)
	}
	return &fsm.Batch{Commands: commands}
}

func (m *machine) has(r record.Record) bool {
	stored := m.View().State().Records.Get(r.Collection, r.Key)
	return stored != nil && stored.Value == r.Value
}

// atBothLevels runs a test with documents, and with records.
func atBothLevels(t *testing.T, f func(*testing.T, *machine)) {
	t.Helper()
	t.Run("level 4", func(t *testing.T) { f(t, withRequests(t)) })
	t.Run("level 5", func(t *testing.T) {
		m := withRequests(t)
		m.must(finalize)
		f(t, m)
	})
}

func TestRecordsAndADeviceChangeTogether(t *testing.T) {
	atBothLevels(t, func(t *testing.T, m *machine) {
		t.Helper()
		late := changeOf(m, invitation, barred).(*fsm.Batch)
		late.Commands = append([]fsm.Command{authorize(5)}, late.Commands...)
		m.must(changeOf(m, barred))
		if r := m.do(late); !errors.Is(r.Err, record.ErrChanged) || m.has(invitation) || m.View().State().Networks.Authorizes(5) {
			t.Errorf("an overtaken change: %v; it left the invitation: %v", r.Err, m.has(invitation))
		}
		m.must(changeOf(m, invitation))
		if again := m.restarted(); !again.has(invitation) || !again.has(barred) || again.Hash() != m.Hash() {
			t.Error("a snapshot lacks records, or has another hash")
		}
	})
}

func TestRecordsEndWithTheirNetwork(t *testing.T) {
	atBothLevels(t, func(t *testing.T, m *machine) {
		t.Helper()
		m.must(changeOf(m, invitation, barred))
		late := changeOf(m, record.Record{Collection: record.Invitations, Key: "d0", Network: lan, Value: "{}"})
		m.must(deleteLAN)
		m.do(late)
		m.now++
		m.must(createLAN())
		if left := m.View().State().Records; left.Len() != 1 || !m.has(barred) {
			t.Errorf("%d records are left, want only the person", left.Len())
		}
	})
}

func TestFinalizeMovesDocumentsIntoRecords(t *testing.T) {
	m := withRequests(t)
	m.must(changeOf(m, invitation, barred))
	m.must(m.View().State().ReplaceDocument("notes", "of another program"))
	m.must(m.View().State().ReplaceDocument("webhooks", `{"hooks":`))
	before, onItsWay := m.View().State(), changeOf(m, record.Record{Collection: "pages", Value: "1"})
	if r := m.do(&fsm.SetRecords{}); !errors.Is(r.Err, fsm.ErrFeature) {
		t.Errorf("records at level 4: %v", r.Err)
	}
	if _, err := before.ChangeRecords(&record.Edit{Changes: []record.Record{{Collection: record.Webhooks, Value: "{}"}}}); err == nil {
		t.Error("a change overwrites a document that cannot be read")
	}
	m.must(finalize)
	after := m.restarted().View().State()
	if after.Records.Version() != before.Records.Version() || len(after.Documents) != 2 || len(after.UnreadableDocuments()) != 1 {
		t.Errorf("%d records of %d, documents %v", after.Records.Len(), before.Records.Len(), after.Documents)
	}
	if got, want := after.Document("sign-in"), before.Document("sign-in"); got != want {
		t.Errorf("the former name reads %s, want %s", got, want)
	}
	m.must(onItsWay)
	m.must(m.View().State().ReplaceDocument("sign-in", ""))
	if s := m.View().State(); s.Records.Get("pages", "") == nil || m.has(barred) || len(s.Documents) != 2 {
		t.Errorf("documents that are written after the upgrade are no records: %v", s.Documents)
	}
}

func TestOnlyDocumentsRunOutOfRoom(t *testing.T) {
	many := &record.Edit{}
	for i := range 2000 {
		many.Changes = append(many.Changes, record.Record{Collection: barred.Collection, Key: fmt.Sprint(i, barred.Key), Value: "{}"})
	}
	m := withRequests(t)
	if _, err := m.View().State().ChangeRecords(many); !errors.Is(err, fsm.ErrDocumentFull) {
		t.Errorf("at level 4: %v", err)
	}
	m.must(finalize)
	m.must(&fsm.SetRecords{Edit: *many})
	for i := range 8 { // several blocks of a snapshot
		m.must(changeOf(m, record.Record{Collection: "large", Key: fmt.Sprint(i), Value: strings.Repeat("v", 100_000)}))
	}
	if again := m.restarted(); again.View().State().Records.Len() != 2008 || again.Hash() != m.Hash() {
		t.Errorf("a snapshot has %d records", again.View().State().Records.Len())
	}
}

func TestRestoreOfRecordsIsWholeOrNothing(t *testing.T) {
	m := withRequests(t)
	id := fsm.RestoreID{1}
	begin := &fsm.Restore{ID: id, Step: fsm.RestoreBegin, Settings: []fsm.KeyValue{{"max_peers", "30"}}}
	end := &fsm.Restore{ID: id, Step: fsm.RestoreEnd}
	page := record.Record{Collection: "pages", Value: "1"}
	staged := &fsm.RestoreRecords{ID: id, Conditions: []record.Condition{{Collection: "pages"}}, Changes: []record.Record{page}}

	m.must(begin)
	m.must(finalize)
	m.must(staged)
	if m.has(page) {
		t.Error("the records came before the end of the restore")
	}
	m.must(end)
	if s := m.View().State(); !m.has(page) || s.Feature() != fsm.RecordsLevel {
		t.Errorf("after the restore: record %v, feature level %d", m.has(page), s.Feature())
	}

	begin.Settings[0].Value = "40"
	m.must(begin)
	m.must(staged)
	if r := m.do(end); !errors.Is(r.Err, record.ErrChanged) || m.View().State().Settings.MaxPeers != 30 {
		t.Errorf("a restore that was planned for other records: %v", r.Err)
	}
}
