package records

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

// Compare returns what differs between the records of two states. It lists up to limit of them; 0: all.
func Compare(old, next *fsm.State, limit int) *admin.RecordsDiff {
	c := newComparison(old, next)
	for before, after := range old.Records.Diff(next.Records) {
		c.add(changeOf(before, after), before, after)
	}
	return c.result(limit)
}

func changeOf(old, next *record.Record) string {
	switch {
	case old == nil:
		return admin.RecordAdded
	case next == nil:
		return admin.RecordRemoved
	}
	return admin.RecordChanged
}

// comparison collects differences.
type comparison struct {
	admin.RecordsDiff
	states      [2]*fsm.State // for the names of networks
	differences []difference
	counts      map[string]int // by collection
}

type difference struct {
	what      string
	old, next *record.Record
}

func (d difference) record() *record.Record { return cmp.Or(d.next, d.old) }

func newComparison(a, b *fsm.State) *comparison {
	return &comparison{states: [2]*fsm.State{a, b}, counts: map[string]int{}}
}

func (c *comparison) add(what string, old, next *record.Record) {
	d := difference{what, old, next}
	if collectionOf(d.record()).restoreRule() == Bookkeeping {
		return
	}
	switch what {
	case admin.RecordAdded:
		c.Added++
	case admin.RecordChanged:
		c.Changed++
	case admin.RecordRemoved:
		c.Removed++
	case admin.RecordStays:
		c.Stay++
	}
	c.differences = append(c.differences, d)
	c.counts[d.record().Collection]++
}

// result lists the small collections first, so that a thousand invitations do not hide one changed rule.
func (c *comparison) result(limit int) *admin.RecordsDiff {
	slices.SortStableFunc(c.differences, func(a, b difference) int {
		return cmp.Compare(c.counts[a.record().Collection], c.counts[b.record().Collection])
	})
	if limit > 0 {
		c.differences = c.differences[:min(limit, len(c.differences))]
	}
	c.Listed = []admin.RecordDiff{}
	for _, d := range c.differences {
		r := d.record()
		listed := admin.RecordDiff{
			Collection: r.Collection, Key: r.Key, Network: r.Network, Name: c.nameOf(r), What: d.what,
			Old: collectionOf(r).describe(d.old), New: collectionOf(r).describe(d.next),
		}
		if listed.Old == listed.New {
			listed.New += ", but different"
		}
		c.Listed = append(c.Listed, listed)
	}
	return &c.RecordsDiff
}

func (c *comparison) nameOf(r *record.Record) string {
	title := collectionOf(r).title(r)
	if r.Network == 0 {
		return title
	}
	for _, s := range c.states {
		if n, ok := s.Networks.Network(r.Network); ok && n.Name != "" {
			return fmt.Sprintf("%s of network %s", title, n.Name)
		}
	}
	return fmt.Sprintf("%s of network %s", title, r.Network)
}

// collectionOf returns the declaration for a record. One that only a newer version knows stays as it is.
func collectionOf(r *record.Record) declared {
	if c, ok := collections[r.Collection]; ok {
		return c
	}
	return &Collection[Text]{
		Name: r.Collection, Noun: "record of " + r.Collection, rule: Stays,
		Describe: func(*Text) string { return "of a newer version" },
	}
}

func (c *Collection[T]) title(r *record.Record) string { return joinWords(c.Noun, c.label(r)) }

func (c *Collection[T]) label(r *record.Record) string {
	if value, err := c.decode(r); err == nil && c.Label != nil {
		return c.Label(value)
	}
	return r.Key
}

func (c *Collection[T]) describe(r *record.Record) string {
	if r == nil {
		return ""
	}
	value, err := c.decode(r)
	if err != nil {
		return "unreadable"
	}
	return c.Describe(value)
}

func joinWords(first, second string) string { return strings.TrimSpace(first + " " + second) }

// some joins the first names of a list, and counts the others.
func some(names []string) string { return human.List(names, 5) }

// parts joins the texts that are not empty.
func parts(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), "; ")
}

// labelled returns a list after a word, or "" if it is empty.
func labelled(word string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return joinWords(word, some(names))
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

const timeFormat = "2006-01-02 15:04Z"
