package restore

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
)

// Change is a record of the audit log.
type Change struct {
	At   time.Time `json:"at"`
	By   string    `json:"by"`
	What string    `json:"what"`
}

// Period is the time from one change to another. It includes both.
type Period struct {
	First time.Time `json:"first"`
	Last  time.Time `json:"last"`
}

// hasChangesBeyond reports whether a copy has changes that another one lacks. Indexes compare only within one history, so between
// histories the audit logs decide.
func (c *Copy) hasChangesBeyond(other *Copy) bool {
	sameHistory := c.History == other.History && c.epoch() == other.epoch()
	if sameHistory && c.Index > other.Index && c.State.Mark() != other.State.Mark() {
		return true
	}
	// A restore to a past moment keeps the audit records of the changes that it undoes.
	undone := other.Parent != "" && other.Parent == c.History && cluster.LastChange(c.State).After(other.LeftAt)
	return undone || len(c.changesMissingIn(other)) > 0
}

// changesMissingIn returns the changes of a copy that another one lacks. These include changes that a restore has undone in the other copy
// and that a later epoch has brought back: both audit logs have their records.
func (c *Copy) changesMissingIn(other *Copy) []Change {
	all := changesBeyond(c.State, other.State)
	if c.epoch().Compare(other.epoch()) <= 0 {
		return all
	}
	for r := range c.State.AuditRecords() {
		if change := changeOf(&r); other.hasUndone(change) && !c.hasUndone(change) {
			all = append(all, change)
		}
	}
	return all
}

func (c *Copy) hasUndone(change Change) bool {
	return slices.ContainsFunc(c.Undone, func(p Period) bool { return !change.At.Before(p.First) && !change.At.After(p.Last) })
}

// UndoneBy returns the times of the changes that a state loses when it goes back to another one. found is false if there are none.
func UndoneBy(then, now *fsm.State) (undone Period, found bool) {
	changes := changesBeyond(now, then) // the latest first
	if len(changes) == 0 {
		return Period{}, false
	}
	return Period{First: changes[len(changes)-1].At, Last: changes[0].At}, true
}

// changesBeyond returns the records in the audit log of a state that another one lacks, and cannot have dropped for their age.
func changesBeyond(s, other *fsm.State) (all []Change) {
	known, keptFrom := auditKeys(other), other.Time-other.Settings.KeepChanges.Milliseconds()
	for r := range s.AuditRecords() {
		if r.Time >= keptFrom && !known[keyOf(&r)] {
			all = append(all, changeOf(&r))
		}
	}
	return all
}

func changeOf(r *fsm.AuditRecord) Change {
	return Change{At: time.UnixMilli(r.Time).UTC(), By: r.By, What: r.What}
}

// keyOf identifies an audit record. The text of one with an ID may have been corrected.
func keyOf(r *fsm.AuditRecord) string {
	return cmp.Or(r.ID, fmt.Sprint(r.Time, " ", r.By, " ", r.What))
}

func auditKeys(s *fsm.State) map[string]bool {
	keys := map[string]bool{}
	for r := range s.AuditRecords() {
		keys[keyOf(&r)] = true
	}
	return keys
}
