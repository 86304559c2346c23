package record

import "errors"

// ErrChanged is returned for an [Edit] that was decided for other records than the log has.
var ErrChanged = errors.New("another change came between")

// Edit changes several records: all of them if its conditions hold, or else none.
type Edit struct {
	Conditions []Condition
	Changes    []Record // see [Set.With]
}

// Condition holds while a record, or a whole collection, has a version. So it can also say that a record does not exist.
type Condition struct {
	Collection string
	Key        string
	Whole      bool // it is about all records of the collection, and has no key
	Version    Version
}

// Holds reports whether a condition is true in a set.
func (c *Condition) Holds(s *Set) bool {
	if c.Whole {
		return s.VersionOf(c.Collection) == c.Version
	}
	return s.Get(c.Collection, c.Key).Version() == c.Version
}

// Check returns [ErrChanged] unless all conditions hold in a set.
func (e *Edit) Check(s *Set) error {
	for i := range e.Conditions {
		if !e.Conditions[i].Holds(s) {
			return ErrChanged
		}
	}
	return nil
}
