package doctor

import (
	"context"
	"errors"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// Member is the part of [admin.Client] that reports the state of a cluster.
type Member interface {
	Status(ctx context.Context) (*admin.Status, error)
	Members(ctx context.Context) (*admin.Members, error)
	Backups(ctx context.Context) (*admin.Backups, error)
}

// examineMember returns the findings that the member and its cluster report. status is nil if the member does not answer. members is
// also nil if the member has no state yet. It sets r.Express, r.Prediction and r.Upstream.
func examineMember(ctx context.Context, m Member, r *Report) (found []Finding, status *admin.Status, members *admin.Members) {
	status, err := m.Status(ctx)
	if err != nil {
		return noAnswer(err), nil, nil
	}
	status = withNewFetch(ctx, m, status)
	members, err = m.Members(ctx)
	switch {
	case status.ProblemList != nil: // if the member cannot list the members, a problem has the reason
		found, err = findingsOf(status.ProblemList), nil
	case err == nil:
		found, err = findingsOfLevel5(ctx, m, status, members)
	}
	if err != nil {
		return noAnswer(err), nil, nil
	}
	r.Express, r.Upstream, r.Prediction = status.Express, status.Upstream, status.Prediction
	return append(found, examineSources(ctx, m, status)...), status, members
}

func noAnswer(err error) []Finding {
	why, hint := err.Error(), ""
	if e, ok := errors.AsType[*admin.Error](err); ok {
		why, hint = e.Why, e.Hint
	}
	return []Finding{finding("rootd", Problem, "rootd does not answer: "+why+".", hint)}
}

// findingsOf returns a finding for each problem.
func findingsOf(all []problem.Problem) (found []Finding) {
	for _, p := range all {
		severity := Problem
		switch p.Severity {
		case problem.Warning:
			severity = Warning
		case problem.Info:
			severity = Note
		}
		f := finding(p.Kind().DoctorKind(), severity, admin.Sentence(p.Text), p.Fix)
		f.Code, f.Page, f.Details = p.Code, p.Page, strings.Join(p.Details, "\n")
		found = append(found, f)
	}
	return found
}

// withNewFetch makes the member fetch its public pages now, and returns its status after that. If it cannot, it returns the old status.
func withNewFetch(ctx context.Context, m Member, old *admin.Status) *admin.Status {
	fetcher, ok := m.(interface {
		Pages(context.Context) (*admin.PagesStatus, error)
	})
	if !ok || old.Pages == nil {
		return old
	}
	if _, err := fetcher.Pages(ctx); err != nil {
		return old
	}
	status, err := m.Status(ctx)
	if err != nil {
		return old
	}
	return status
}
