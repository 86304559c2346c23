package cluster

import (
	"context"
	"encoding/json"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// Auditor records in the log who changed what. The log cannot take records without a leader, or while the cluster uses an older
// feature level. Then the member keeps its records in a file.
type Auditor struct {
	self
	path string

	mu      sync.Mutex // guards pending, and the file
	pending []fsm.AuditRecord
}

var (
	_ admin.Recorder     = (*Auditor)(nil)
	_ admin.ChangeFinder = (*Auditor)(nil)
)

const (
	auditWithin = 2 * time.Second
	auditRetry  = 5 * time.Second
	expireEvery = time.Minute
)

// openAuditor reads the records that the log does not have yet.
func openAuditor(s self, dir *datadir.Dir) *Auditor {
	a := &Auditor{self: s, path: filepath.Join(dir.Path, "changes.json")}
	b, err := safefs.ReadFile(a.path)
	if os.IsNotExist(err) {
		return a
	}
	var pending []admin.ChangeRecord
	if err == nil {
		err = json.Unmarshal(b, &pending)
	}
	if err != nil {
		s.logger.Warn("records of changes cannot be read", "path", a.path, "error", err)
	}
	for _, r := range pending {
		a.pending = append(a.pending, fsm.NewAuditRecord(max(0, r.At.UnixMilli()), r.By, r.Member, r.What))
	}
	return a
}

// Record implements [admin.Recorder].
func (a *Auditor) Record(ctx context.Context, by, what string) {
	r := fsm.NewAuditRecord(a.now().UnixMilli(), by, a.name, what)
	logChange(a.logger, &r, admin.OutcomeMade)
	err := a.propose(context.WithoutCancel(ctx), []fsm.AuditRecord{r})
	if err == nil {
		return
	}
	a.logger.Debug("record of a change is not in the log yet", "error", err)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending = append(a.pending[max(0, len(a.pending)-fsm.MaxAudit+1):], r)
	a.store()
}

func (a *Auditor) propose(ctx context.Context, records []fsm.AuditRecord) error {
	ctx, cancel := context.WithTimeout(ctx, auditWithin)
	defer cancel()
	_, err := a.log.ProposeOnce(ctx, &fsm.Audit{Records: records})
	return err
}

// store writes the pending records, or removes the file if there are none. The caller holds mu.
func (a *Auditor) store() {
	err := safefs.Remove(a.path)
	if len(a.pending) > 0 {
		var b []byte
		if b, err = json.Marshal(describeAudit(a.pending)); err == nil {
			err = datadir.WriteFile(a.path, b, 0o600)
		}
	}
	if err != nil && !os.IsNotExist(err) {
		a.logger.Warn("records of changes cannot be stored", "path", a.path, "error", err)
	}
}

func (a *Auditor) run(ctx context.Context) error {
	for expired := time.Now(); wait.Tick(ctx, auditRetry); {
		a.flush(ctx)
		if time.Since(expired) >= expireEvery && a.log.IsLeader() {
			expired = time.Now()
			a.expire(ctx)
		}
	}
	return nil
}

// flush moves the pending records to the log.
func (a *Auditor) flush(ctx context.Context) {
	for {
		a.mu.Lock()
		next := slices.Clone(a.pending[:min(len(a.pending), fsm.MaxAuditEntry)])
		a.mu.Unlock()
		if len(next) == 0 || a.propose(ctx, next) != nil {
			return
		}
		a.mu.Lock()
		a.pending = slices.DeleteFunc(a.pending, func(r fsm.AuditRecord) bool { return slices.Contains(next, r) })
		a.store()
		a.mu.Unlock()
	}
}

func describeAudit(all []fsm.AuditRecord) []admin.ChangeRecord {
	list := make([]admin.ChangeRecord, len(all))
	for i, r := range all {
		list[i] = describeAuditRecord(r)
	}
	return list
}

func describeAuditRecord(r fsm.AuditRecord) admin.ChangeRecord {
	return admin.ChangeRecord{At: time.UnixMilli(r.Time).UTC(), By: r.By, Member: r.Member, What: r.What, ID: r.ID}
}

// Changes implements [admin.Recorder].
func (a *Auditor) Changes(ctx context.Context) ([]admin.ChangeRecord, error) {
	return a.FindChanges(ctx, &admin.ChangeQuery{})
}

// FindChanges implements [admin.ChangeFinder].
func (a *Auditor) FindChanges(_ context.Context, q *admin.ChangeQuery) ([]admin.ChangeRecord, error) {
	a.mu.Lock()
	pending := describeAudit(a.pending)
	a.mu.Unlock()
	slices.Reverse(pending)
	found := append(q.Select(slices.Values(pending), a.now()), q.Select(ChangesOf(a.view.State(), q), a.now())...)
	slices.SortStableFunc(found, func(a, b admin.ChangeRecord) int { return b.At.Compare(a.At) })
	return q.Select(slices.Values(found), a.now()), nil
}

// ChangesOf yields the audit log of a state, the latest record first. Records that a query may select have their details.
func ChangesOf(state *fsm.State, q *admin.ChangeQuery) iter.Seq[admin.ChangeRecord] {
	return func(yield func(admin.ChangeRecord) bool) {
		for r := range state.AuditRecords() {
			described := describeAuditRecord(r)
			if q.MaySelect(&described) {
				described.Details = detailsOf(state, r.ID)
			}
			if !yield(described) {
				return
			}
		}
	}
}

// expire removes the records that are too old or too many. It runs at the leader.
func (a *Auditor) expire(ctx context.Context) {
	a.log.removeFromAudit(ctx, a.view.State().ExpiredAudit(a.now().UnixMilli(), fsm.MaxArchivedAudit))
	a.log.expireDetails(ctx)
}

// logChange writes a record to the server's log, too. A collector of logs keeps it out of the reach of operators.
func logChange(logger *slog.Logger, r *fsm.AuditRecord, outcome string) {
	logger.Info("change", "by", r.By, "what", r.What, "outcome", outcome, "id", r.ID)
}
