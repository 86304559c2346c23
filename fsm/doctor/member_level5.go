package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

const (
	littleDisk = 1 << 30 // bytes
	logsOnDisk = 2       // a snapshot is written while the log grows
)

// findingsOfLevel5 derives the findings of a member of feature level 5, which sends no list of problems.
func findingsOfLevel5(ctx context.Context, m Member, status *admin.Status, members *admin.Members) (found []Finding, err error) {
	backups, err := m.Backups(ctx)
	if err != nil {
		return nil, err
	}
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
				Fix: "free some space: when the disk is full, the server serves devices but takes no changes",
			})
		}
	}
	return found, nil
}
