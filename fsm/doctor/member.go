package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// Member is the part of [admin.Client] that reports the state of a cluster.
type Member interface {
	Status(ctx context.Context) (*admin.Status, error)
	Members(ctx context.Context) (*admin.Members, error)
	Backups(ctx context.Context) (*admin.Backups, error)
}

const (
	littleDisk = 1 << 30 // bytes
	logsOnDisk = 2       // a snapshot is written while the log grows
)

// examineMember returns the findings that the member and its cluster report. status and members are nil if the member does not
// answer. It also sets r.Express, r.Prediction and r.Upstream.
func examineMember(ctx context.Context, m Member, r *Report) (found []Finding, status *admin.Status, members *admin.Members) {
	status, err := m.Status(ctx)
	var backups *admin.Backups
	if err == nil {
		members, err = m.Members(ctx)
	}
	if err == nil {
		backups, err = m.Backups(ctx)
	}
	if err != nil {
		f := Finding{Kind: "rootd", Severity: Problem, Text: "rootd does not answer: " + err.Error() + "."}
		if e, ok := errors.AsType[*admin.Error](err); ok {
			f.Text, f.Fix = "rootd does not answer: "+e.Why+".", e.Hint
		}
		return []Finding{f}, nil, nil
	}
	refetchPages(ctx, m, status)
	r.Express, r.Upstream = status.Express, status.Upstream
	r.Prediction = status.Prediction
	for _, p := range admin.Problems(status, members, backups) {
		f := Finding{Kind: p.ID, Severity: Warning, Text: p.Text, Fix: p.Command}
		if p.Bad {
			f.Severity = Problem
		}
		if strings.HasPrefix(p.Command, "systemctl") {
			f.Fix = "on " + p.Member + ": sudo " + p.Command
		}
		found = append(found, f)
	}
	for _, w := range status.Warnings {
		found = append(found, Finding{Kind: "machine", Severity: Warning, Text: admin.Sentence(w)})
	}
	for i := range members.Members {
		o := &members.Members[i]
		if o.Health == nil || o.Status != admin.StatusUp {
			continue
		}
		if free := o.Health.DiskFree; free > 0 && free < max(littleDisk, logsOnDisk*uint64(status.Raft.LogBytes)) {
			found = append(found, Finding{
				Kind: "disk", Severity: Warning, Text: fmt.Sprintf("%s has only %d MiB of disk left for its log.", o.Name, free>>20),
				Fix: "free some space: when the disk is full, the member serves devices but takes no changes",
			})
		}
	}
	return append(found, examineSources(ctx, m, status)...), status, members
}

// refetchPages makes the member fetch its public pages now. If it cannot, the status keeps the last result.
func refetchPages(ctx context.Context, m Member, status *admin.Status) {
	fetcher, ok := m.(interface {
		Pages(context.Context) (*admin.PagesStatus, error)
	})
	if !ok || status.Pages == nil {
		return
	}
	if pages, err := fetcher.Pages(ctx); err == nil {
		status.Pages = pages
	}
}
