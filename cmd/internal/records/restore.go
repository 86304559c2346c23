package records

import (
	"cmp"
	"fmt"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/admin"
)

// Rule is what a restore does with a record that differs from the one in the archive.
type Rule uint8

// The rules.
const (
	// GoesBack is for settings. The record becomes what it was.
	GoesBack Rule = iota + 1
	// Narrows is for grants. One that was given later is taken away, but none comes back or grows, because that could undo a revocation.
	Narrows
	// Stays is for revocations, and for what depends on the world outside the log. The plan of the restore says so.
	Stays
	// Bookkeeping is for what members note by themselves. It stays, and no plan or comparison mentions it.
	Bookkeeping
)

// PlanRestore returns the records after a restore of the state then, and what differs from now.
func PlanRestore(now, then *fsm.State, scope restore.Scope) (*record.Set, *admin.RecordsDiff) {
	var changes []record.Record
	plan := newComparison(now, then)
	for present, archived := range now.Records.Diff(then.Records) {
		r := cmp.Or(present, archived)
		c := collectionOf(r)
		var next *record.Record
		switch scope.Of(r.Network) {
		case restore.Untouched:
			continue
		case restore.Restored:
			next = restored(c, present, archived)
		case restore.Lost:
			if present == nil {
				continue
			}
		}
		switch {
		case next == present && c.restoreRule() == GoesBack: // only its bookkeeping differs
			continue
		case next == present:
			plan.add(admin.RecordStays, present, archived)
			continue
		case next == nil:
			changes = append(changes, record.Record{Collection: r.Collection, Key: r.Key})
		default:
			changes = append(changes, *next)
		}
		plan.add(changeOf(present, next), present, next)
		if who := c.opens(present, next); who != "" {
			plan.Openings = append(plan.Openings, fmt.Sprintf("%s: %s", plan.nameOf(r), who))
		}
	}
	return noteUndone(now.Records.With(changes...), now, then, scope), plan.result(maxListed)
}

// RestoreInto prepares the state of a past moment for a new cluster. It gives it what must not go back, from the latest state of the
// backup, and returns what differs from that. The state machine must have no log.
func RestoreInto(moment *fsm.FSM, latest *fsm.State) (*admin.RecordsDiff, error) {
	then := moment.View().State()
	next, plan := PlanRestore(latest, then, restore.Scope{Networks: then.Networks, Cluster: true, Replaces: true})
	moment.KeepFrom(latest)
	if err := moment.Amend(moment.View().State().Records.ChangesTo(next)); err != nil {
		return nil, fmt.Errorf("take back the records: %w", err)
	}
	return plan, nil
}

// maxListed is the number of records that the plan of a restore lists.
const maxListed = 1000

// restored applies the rule of a collection. It returns now if the record stays.
func restored(c declared, now, then *record.Record) *record.Record {
	switch rule := c.restoreRule(); {
	case rule == Bookkeeping && now == nil:
		return c.revive(then)
	case rule != GoesBack && rule != Narrows:
		return now
	case now != nil && then != nil:
		return c.merge(now, then)
	case now == nil && rule == Narrows:
		return nil
	}
	return then
}

func (c *Collection[T]) merge(now, then *record.Record) *record.Record {
	switch {
	case c.Merge == nil && c.rule == GoesBack:
		return then
	case c.Merge == nil:
		return now
	}
	present, badPresent := c.decode(now)
	archived, badArchived := c.decode(then)
	if badPresent != nil || badArchived != nil {
		return now
	}
	before := marshal(present)
	merged := c.Merge(present, archived)
	if string(marshal(merged)) == string(before) {
		return now
	}
	return new(c.encode(merged, now))
}

// revive returns nil if the record stays gone.
func (c *Collection[T]) revive(then *record.Record) *record.Record {
	if c.Revive == nil {
		return nil
	}
	archived, err := c.decode(then)
	if err != nil {
		return nil
	}
	return new(c.encode(c.Revive(archived), then))
}

func (c *Collection[T]) opens(now, next *record.Record) string {
	if c.Opens == nil || next == nil {
		return ""
	}
	after, err := c.decode(next)
	if err != nil {
		return "" // it grants nothing
	}
	var before *T
	if now != nil {
		before, _ = c.decode(now) // nil if it grants nothing
	}
	return c.Opens(before, after)
}
