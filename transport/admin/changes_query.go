package admin

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"
)

// ChangeFinder is implemented by a [Recorder] that has more records than [Recorder.Changes] returns.
type ChangeFinder interface {
	// FindChanges returns the records that a query selects, the latest first.
	FindChanges(ctx context.Context, q *ChangeQuery) ([]ChangeRecord, error)
}

// ChangeQuery selects records of changes. Texts match in any case.
type ChangeQuery struct {
	By            string `query:"by"`     // a part of the author
	What          string `query:"what"`   // a part of the description, or of a name, an ID or a value in the details
	ID            string `query:"id"`     // the whole ID of one record
	WithinSeconds int    `query:"within"` // the greatest age; 0: any
	Limit         int    `query:"limit"`  // 0: 1,000
}

const defaultChanges = 1000

// Select returns the records that the query selects at a time. They must come with the latest first.
func (q *ChangeQuery) Select(all iter.Seq[ChangeRecord], now time.Time) []ChangeRecord {
	what, found := strings.ToLower(q.What), []ChangeRecord{}
	for r := range all {
		if len(found) == cmp.Or(q.Limit, defaultChanges) || q.WithinSeconds > 0 && now.Sub(r.At).Seconds() > float64(q.WithinSeconds) {
			break
		}
		if q.MaySelect(&r) && (containsLower(r.What, what) || r.Details.mention(what)) {
			found = append(found, r)
		}
	}
	return found
}

// MaySelect reports whether the author and the ID of a record fit. If they do not, there is no need to read its details.
func (q *ChangeQuery) MaySelect(r *ChangeRecord) bool {
	return containsLower(r.By, strings.ToLower(q.By)) && (q.ID == "" || strings.EqualFold(r.ID, q.ID))
}

// containsLower reports whether a text, in any case, has a part that is given in lower case.
func containsLower(text, part string) bool {
	return part == "" || strings.Contains(strings.ToLower(text), part)
}

// FindChanges asks any recorder for the records that a query selects.
func FindChanges(ctx context.Context, from Recorder, q *ChangeQuery) ([]ChangeRecord, error) {
	if finder, ok := from.(ChangeFinder); ok {
		return finder.FindChanges(ctx, q)
	}
	last, err := from.Changes(ctx)
	return q.Select(slices.Values(last), time.Now()), err
}

var changes = declare("GET /v1/changes", "list changes", "Changes by people and tools, the latest first; without a limit, 1,000",
	func(from Recorder, ctx context.Context, q *ChangeQuery) ([]ChangeRecord, error) {
		return FindChanges(ctx, from, q)
	}).in("changes")

// Changes returns the last records of changes, the latest first.
func (c *Client) Changes(ctx context.Context) ([]ChangeRecord, error) {
	return changes.do(ctx, c, &ChangeQuery{})
}

// FindChanges implements [ChangeFinder].
func (c *Client) FindChanges(ctx context.Context, q *ChangeQuery) ([]ChangeRecord, error) {
	found, err := changes.do(ctx, c, q)
	again := *q // the previous release ignores the query
	again.WithinSeconds = 0
	return again.Select(slices.Values(found), time.Time{}), err
}
