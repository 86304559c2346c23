package cluster

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

const recordedNetwork vl2.NetworkID = 1 << 24

// recordingMember returns a member at a feature level, with one network. The details of its changes have the name of that network.
func recordingMember(t *testing.T, level int) *Auditor {
	t.Helper()
	s := soleMember(t)
	propose(t, s, bootstrap)
	propose(t, s, &fsm.Set{Key: "feature_level", Value: strconv.Itoa(level)})
	propose(t, s, &fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: recordedNetwork}})
	s.log.describe = new(DescribeDeltaFunc)
	*s.log.describe = func(before, after *fsm.State, _ *network.Delta) *admin.ChangeDetails {
		old, _ := before.Networks.Network(recordedNetwork)
		next, _ := after.Networks.Network(recordedNetwork)
		fields := []admin.FieldChange{{Field: "name", Before: old.Name, After: next.Name}}
		return &admin.ChangeDetails{Objects: []admin.ChangedObject{{Kind: "network", Action: admin.RecordChanged, Fields: fields}}}
	}
	return &Auditor{self: s}
}

func renaming(name string) *fsm.Network {
	return &fsm.Network{Set: network.NetworkName, To: network.Network{ID: recordedNetwork, Name: name}}
}

// rename makes a change with a record, and returns the number of requests that the log has got for it.
func (a *Auditor) rename(t *testing.T, name string) uint64 {
	t.Helper()
	before := a.view.State().RequestsSeen()
	ctx := admin.WithAttempt(t.Context(), &admin.Attempt{By: "ann", What: "Saved", FromRequest: true})
	if _, err := a.log.Change(ctx, "rename", &fsm.Batch{Commands: []fsm.Command{renaming(name)}}); err != nil {
		t.Fatal(err)
	}
	return a.view.State().RequestsSeen() - before
}

func (a *Auditor) latest(t *testing.T) admin.ChangeRecord {
	t.Helper()
	found, err := a.Changes(t.Context())
	if err != nil || len(found) == 0 {
		t.Fatalf("got %d changes: %v", len(found), err)
	}
	return found[0]
}

func TestRecordHasWhatTheLogHasDone(t *testing.T) {
	a := recordingMember(t, fsm.AuditDetailsLevel)
	if requests, r := a.rename(t, "a"), a.latest(t); requests != 1 || r.What != "rename: network: name none → a" {
		t.Errorf("a change takes %d requests, and has the record %q", requests, r.What)
	}

	describe := *a.log.describe
	*a.log.describe = func(before, after *fsm.State, _ *network.Delta) *admin.ChangeDetails { // another change comes after the prediction
		*a.log.describe = describe
		propose(t, a.self, renaming("b"))
		return describe(before, after, nil)
	}
	a.rename(t, "c")
	if r := a.latest(t); r.What != "rename: network: name b → c" || r.Details.Objects[0].Fields[0].Before != "b" {
		t.Errorf("the record of a change that was overtaken is %q, with %+v", r.What, r.Details)
	}
	if n := len(a.view.State().Audit.Records); n != 2 {
		t.Errorf("two changes have %d records", n)
	}
}

func TestRecordsBelowTheirLevel(t *testing.T) {
	a := recordingMember(t, fsm.AuditDetailsLevel-1)
	a.rename(t, "a")
	if r := a.latest(t); r.What != "Saved" || r.ID != "" || r.Details != nil {
		t.Errorf("got %+v, which a member of the previous release cannot read", r)
	}
}

// The member of this test does not run the rounds in which a leader removes old records.
func TestFloodOfDetailsStaysBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it writes 50 MB")
	}
	const size = 250_000
	a := recordingMember(t, fsm.AuditDetailsLevel)
	*a.log.describe = func(_, _ *fsm.State, _ *network.Delta) *admin.ChangeDetails {
		return &admin.ChangeDetails{Objects: []admin.ChangedObject{{Fields: []admin.FieldChange{{After: strings.Repeat("x", size)}}}}}
	}
	for i := range 200 {
		a.rename(t, fmt.Sprint("name ", i))
		stored := a.view.State().Records.Count(fsm.AuditDetailsCollection, 0) * size
		if stored == 0 || stored > fsm.MaxAllAuditDetails+expireDetailsAfter {
			t.Fatalf("after %d changes, the details have %d bytes", i+1, stored)
		}
	}
}
