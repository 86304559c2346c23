package restore

import (
	"cmp"
	"context"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// Scope says what a restore takes back.
type Scope struct {
	Networks *network.Set
	Cluster  bool // also what belongs to no network
	Replaces bool // the cluster is made anew, so it loses all other networks
}

// Fate is what a restore does with a network.
type Fate uint8

// The fates.
const (
	Untouched Fate = iota
	Restored
	Lost
)

// Of returns the fate of a network, or of the cluster's own records if id is 0.
func (s Scope) Of(id vl2.NetworkID) Fate {
	_, chosen := s.Networks.Network(id)
	switch {
	case chosen, id == 0 && s.Cluster:
		return Restored
	case id != 0 && s.Replaces:
		return Lost
	}
	return Untouched
}

// RecordsPlanner returns the records after a restore of the state then, and what differs from now.
type RecordsPlanner func(now, then *fsm.State, scope Scope) (*record.Set, *admin.RecordsDiff)

// SetRecordsPlanner makes restores change records, too. Call it before [cluster.Cluster.Run].
func (l *Live) SetRecordsPlanner(plan RecordsPlanner) { l.planRecords = &plan }

// recordsEdit returns the edit that turns one set of records into another, unless a record that it sets has changed meanwhile. A deletion
// needs no condition.
func recordsEdit(now, next *record.Set) *record.Edit {
	e := &record.Edit{Changes: now.ChangesTo(next)}
	for _, r := range e.Changes {
		if r.Value != "" {
			e.Conditions = append(e.Conditions, record.Condition{
				Collection: r.Collection, Key: r.Key, Version: now.Get(r.Collection, r.Key).Version(),
			})
		}
	}
	return e
}

// recordsPlan returns the edit for the records in a state, and what differs. Each is nil if it would be empty.
func (u *upload) recordsPlan(now, archived *fsm.State, scope Scope) (*record.Edit, *admin.RecordsDiff) {
	if u.planRecords == nil {
		return nil, nil
	}
	next, differences := (*u.planRecords)(now, archived, scope)
	if differences.Len() == 0 {
		differences = nil
	}
	edit := recordsEdit(now.Records, next)
	if len(edit.Changes) == 0 {
		edit = nil
	}
	return edit, differences
}

// withRecords restores the records together with the step that ends a restore. Members of feature level 4 know no such step: there the
// records follow in an entry of their own.
func (u *upload) withRecords(ctx context.Context, archived *fsm.State, scope Scope, end func() (uint64, error)) (index uint64, err error) {
	now := u.cluster.View().State()
	edit, differences := u.recordsPlan(now, archived, scope)
	u.records = differences
	if now.Feature() >= fsm.RecordsLevel {
		if edit != nil {
			if err := u.prepare(ctx, &fsm.RestoreRecords{ID: u.id, Edit: *edit}); err != nil {
				return 0, err
			}
		}
		return end()
	}
	if index, err = end(); err != nil {
		return 0, err
	}
	if u.planRecords == nil {
		return index, nil
	}
	before := now
	now = u.cluster.View().State()
	next, _ := (*u.planRecords)(withRecordsOfReplaced(now, before), archived, scope)
	if edit = recordsEdit(now.Records, next); len(edit.Changes) == 0 {
		return index, nil
	}
	commands, err := now.ChangeRecords(edit)
	if err == nil {
		err = u.prepare(ctx, &fsm.Batch{Commands: commands})
	}
	if err != nil {
		return 0, admin.Refuse(whatRestore, "invitations, sign-in and webhooks were not restored, but all else was: "+err.Error(), "run it again")
	}
	return index, nil
}

// withRecordsOfReplaced returns a state with the records that replaced networks had before the restore. Documents name a network with the
// time of its creation, so a restore that brings back a deleted one revives its old records, and hides those of its successor.
func withRecordsOfReplaced(now, before *fsm.State) *fsm.State {
	var changes []record.Record
	for present, earlier := range now.Records.Diff(before.Records) {
		r := cmp.Or(present, earlier)
		is, exists := now.Networks.Network(r.Network)
		was, existed := before.Networks.Network(r.Network)
		switch {
		case !exists, existed && was.Created == is.Created:
		case earlier == nil:
			changes = append(changes, record.Record{Collection: r.Collection, Key: r.Key})
		default:
			changes = append(changes, *earlier)
		}
	}
	corrected := *now
	corrected.Records = now.Records.With(changes...)
	return &corrected
}
