package rootctl

import (
	"context"
	"path"

	"github.com/rootd/rootd/transport/admin"
)

// noteStoreDirectory tells the operator of a new member what it needs for the backups. Only the leader writes them, so a missing
// directory would not show until this member leads.
func (e *env) noteStoreDirectory(ctx context.Context) {
	backups, err := e.rootd().BackupStatus(ctx)
	if err != nil {
		e.note("note: cannot tell whether this server needs a directory for the backups: %v; see rootctl backup status", err)
		return
	}
	if dir := storeDirectory(backups); dir != "" {
		e.note("note: backups go to the directory %s. Mount the same storage on this machine, and let the service write there. "+
			"Otherwise they fail whenever this server leads", dir)
	}
}

// storeDirectory returns the directory that gets the backups, or "" if they go to a bucket or to no store.
func storeDirectory(backups *admin.BackupStatus) string {
	if !backups.On || backups.Store == nil || !path.IsAbs(backups.Store.Where) {
		return ""
	}
	return backups.Store.Where
}
