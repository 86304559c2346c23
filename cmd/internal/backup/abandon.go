package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

// maxAbandoned is how many decisions the log keeps. The head in each copy keeps those that its checks have seen.
const maxAbandoned = 64

const whatAbandon = "abandon history"

// abandon records that another history has ended where the copies have it now.
func (s *Service) abandon(ctx context.Context, name string, deleteFiles bool) (*admin.BackupStatus, error) {
	state := s.records.State()
	copies, _ := s.checkedCopies(ctx, state)
	err := s.records.Edit(ctx, whatAbandon, func(tx *records.Tx) error { return abandonIn(tx, copies, name, deleteFiles) })
	if err != nil {
		return nil, err
	}
	return s.BackupStatus(ctx) // the check writes the decision to each copy
}

func abandonIn(tx *records.Tx, copies []admin.BackupCopy, name string, deleteFiles bool) error {
	if name == HistoryOf(tx.State) {
		return admin.Refuse(whatAbandon, fmt.Sprintf("%s is the history of this cluster", name), "to go on with another, restore it")
	}
	r := records.BackupHistory.Read(tx)
	decision, known := records.Abandoned{History: name}, false
	if r.TrialOf == name {
		r.TrialOf, known = "", true
	}
	if earlier := r.Of(name); earlier != nil {
		decision, known = *earlier, true
	}
	for _, c := range copies {
		for _, h := range c.OtherHistories() {
			if h.Name == name {
				decision.Index, known = max(decision.Index, h.Index), true
			}
		}
	}
	if !known {
		return admin.Refuse(whatAbandon, fmt.Sprintf("no copy has a history %q", input.Clip(name)), "rootctl backup status lists them")
	}
	decision.Delete = deleteFiles
	noteAbandoned(r, decision)
	records.BackupHistory.Put(tx, r)
	return nil
}

func noteAbandoned(r *records.History, decision records.Abandoned) {
	others := slices.DeleteFunc(r.Abandoned, func(a records.Abandoned) bool { return a.History == decision.History })
	r.Abandoned = append(others[max(0, len(others)+1-maxAbandoned):], decision)
}
