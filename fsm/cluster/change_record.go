package cluster

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/admin"
)

// The record of a change is derived from the states before and after it, so no handler has to describe its change. The member predicts
// the state after the change, and the log stores that record in the same entry as the change. If the log comes to another result, because
// another change was first or the command cannot be predicted, a second entry corrects the record.

// DescribeFunc returns what differs between two states, or nil if nothing does. As JSON, the result has at most
// [fsm.MaxAuditDetails] bytes.
type DescribeFunc func(before, after *fsm.State) *admin.ChangeDetails

// DescribeDeltaFunc is a [DescribeFunc] that also takes what differs in the networks, if the guard has derived that. delta may be nil.
type DescribeDeltaFunc func(before, after *fsm.State, delta *network.Delta) *admin.ChangeDetails

// describer returns what gives records their details, or nil.
func (o *Options) describer() *DescribeDeltaFunc {
	switch withDelta, plain := o.DescribeDelta, o.DescribeChange; {
	case withDelta != nil:
		return &withDelta
	case plain != nil:
		return new(DescribeDeltaFunc(func(before, after *fsm.State, _ *network.Delta) *admin.ChangeDetails { return plain(before, after) }))
	}
	return nil
}

// expireDetailsAfter is how many bytes of details a member adds before it removes old ones. Without that, a flood of large changes could
// fill the memory between two rounds of the leader.
const expireDetailsAfter = 4 << 20

// draft is the part of an audit record that does not depend on the states.
type draft struct {
	fsm.AuditRecord
	lead string // precedes the summary of the details; "": the record keeps its text
}

// submitWithRecord puts a proposal into the log, together with the record of its attempt. what names the change.
func (l *Log) submitWithRecord(
	ctx context.Context, what string, p *fsm.Proposal, v *guard.Verdict, attempt *admin.Attempt,
) (fsm.Response, error) {
	state := l.view.State()
	d := l.draftOf(state, what, p.Command, attempt)
	predicted := l.predictRecord(d, state, v)
	if attempt.What != "" && (!attempt.Recorded || predicted.Details != "") {
		p.Audit = &predicted
	}
	r, err := l.replica.Submit(ctx, p)
	if err == nil {
		attempt.Made, attempt.Recorded = true, true
	}
	switch {
	case p.Audit == nil:
	case err == nil:
		actual := l.settleRecord(context.WithoutCancel(ctx), d, predicted, v, r)
		logChange(l.logger, &actual, admin.OutcomeMade)
	case errors.Is(err, replica.ErrOutcomeUnknown):
		logChange(l.logger, p.Audit, admin.OutcomeUnknown)
	}
	return r, err
}

// draftOf returns a draft without an ID if the record gets no details.
func (l *Log) draftOf(state *fsm.State, what string, c fsm.Command, attempt *admin.Attempt) *draft {
	d := &draft{AuditRecord: fsm.NewAuditRecord(0, attempt.By, l.name, attempt.What)}
	if attempt.What == "" || l.describe == nil || state.Feature() < fsm.AuditDetailsLevel {
		return d
	}
	d.ID = fsm.NewAuditID()
	switch {
	case c.Kind() != fsm.KindBatch: // such as a restore, of which the details show only a part
	case attempt.FromRequest:
		d.lead = what
	default:
		d.lead = attempt.What
	}
	return d
}

// predictRecord returns the record of a command as if no other change came first. Only a batch can be tried on a copy of the state.
func (l *Log) predictRecord(d *draft, state *fsm.State, v *guard.Verdict) fsm.AuditRecord {
	batch, isBatch := v.Command.(*fsm.Batch)
	if !isBatch || d.ID == "" {
		return d.AuditRecord
	}
	if v.After != nil { // the guard has tried it
		return d.with((*l.describe)(v.Before, v.After, v.Delta))
	}
	after, err := state.TryAs(d.By, batch, l.view.Clock().Now())
	if err != nil { // the view may be old, so the log decides
		return d.AuditRecord
	}
	return d.with((*l.describe)(state, after, nil))
}

// with returns the record of a draft with details, which may be nil.
func (d *draft) with(details *admin.ChangeDetails) fsm.AuditRecord {
	r := d.AuditRecord
	if details == nil {
		return r
	}
	if d.lead != "" {
		r.What = fsm.NewAuditRecord(0, "", "", d.lead+": "+details.Summary()).What
	}
	encoded, _ := json.Marshal(details) // plain data
	r.Details = string(encoded)
	return r
}

// settleRecord returns the record of what the log has really done, and corrects the predicted one if that differs.
func (l *Log) settleRecord(ctx context.Context, d *draft, predicted fsm.AuditRecord, v *guard.Verdict, r fsm.Response) fsm.AuditRecord {
	if d.ID == "" || r.Before == r.After { // the result came in a snapshot, without the states
		return predicted
	}
	actual := predicted
	if !v.CameTrue(r) {
		actual = d.with((*l.describe)(r.Before, r.After, nil))
	}
	ctx, cancel := context.WithTimeout(ctx, auditWithin)
	defer cancel()
	if actual != predicted {
		correction := &fsm.Proposal{Command: &fsm.Audit{Records: []fsm.AuditRecord{actual}}}
		if _, err := l.replica.Submit(ctx, correction); err != nil {
			l.logger.Warn("the values in the record of a change may be missing or outdated", "id", d.ID, "error", err)
		}
	}
	if l.newDetails.Add(int64(len(actual.Details))) > expireDetailsAfter {
		l.expireDetails(ctx)
	}
	return actual
}

// expireDetails removes the details of audit records that are gone, and those for which there is no room.
func (l *Log) expireDetails(ctx context.Context) {
	l.newDetails.Store(0)
	l.removeFromAudit(ctx, l.view.State().ExpiredAuditDetails(fsm.MaxAllAuditDetails))
}

func (l *Log) removeFromAudit(ctx context.Context, deletions []record.Record) {
	if len(deletions) == 0 {
		return
	}
	_, err := l.replica.Submit(ctx, &fsm.Proposal{Command: &fsm.SetRecords{Changes: deletions}})
	if err != nil && ctx.Err() == nil {
		l.logger.Warn("old records of changes are still in the log; retrying", "error", err)
	}
}

// detailsOf returns the details of an audit record, or nil.
func detailsOf(state *fsm.State, id string) *admin.ChangeDetails {
	details := new(admin.ChangeDetails)
	if stored := state.AuditDetails(id); stored == "" || json.Unmarshal([]byte(stored), details) != nil {
		return nil
	}
	return details
}
