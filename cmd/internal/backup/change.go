package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
)

var _ admin.BackupEditor = (*Service)(nil)

// ChangeBackups implements [admin.BackupEditor].
func (s *Service) ChangeBackups(ctx context.Context, change *admin.BackupChange) (*admin.BackupStatus, error) {
	const what = "change backups"
	_, remote := admin.CallerOf(ctx)
	unseals := change.Seal != nil && !*change.Seal
	switch {
	case remote && (len(change.Recipients) > 0 || change.Store != nil || change.KeyProof != nil || unseals):
		return nil, admin.Refuse(what, "keys and store cannot be set from another machine: backups hold the root's secrets", "run this on a member")
	case remote && change.Delete:
		return nil, admin.Refuse(what, "backups cannot be deleted from another machine", "run this on a member")
	case change.Abandon != "":
		return s.abandon(ctx, change.Abandon, change.Delete)
	case change.Seal != nil && s.records.State().Feature() < fsm.RecordsLevel:
		return nil, admin.Refuse(what, "members of the previous version cannot read sealed backups", "rootctl upgrade finalize")
	case change.Seal != nil && s.o.File != nil && !PolicyOf(s.records.State()).On && len(change.Recipients) == 0:
		change.Off = true // the store in rootd.toml needs no schedule in the log
	}
	next, err := policyIn(s.records.Now()).with(change, s.o.Dir.Identity)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	if change.Store != nil && next.Store != nil {
		if s.o.File != nil {
			return nil, admin.Refuse(what, "backup.store in rootd.toml takes the place of this store", "remove it there on all members, and reload them")
		}
		if err := s.tryStore(ctx, next.Store); err != nil {
			return nil, admin.Refuse(what, fmt.Sprintf("member %s cannot use the store: %s", s.o.Cluster.Name(), datadir.Describe(err)), "")
		}
	}
	err = s.records.Edit(ctx, what, func(tx *records.Tx) error {
		next, err := policyIn(tx).with(change, s.o.Dir.Identity) // another change may have come while the store was tried
		if err != nil {
			return admin.Refuse(what, err.Error(), "")
		}
		records.Backups.Put(tx, next.record())
		return nil
	})
	if err != nil {
		return nil, err
	}
	return s.lastStatus(ctx), nil
}

// tryStore does everything once that backups do with a store.
func (s *Service) tryStore(ctx context.Context, setting *records.BackupStore) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	store, err := openStore(setting, s.key, filepath.Join(s.o.Dir.Path, Scratch))
	if err != nil {
		return err
	}
	folder, name := InStore(store).Changes, "test-"+rand.Text()
	if _, err := store.List(ctx); err != nil {
		return err
	}
	if err := folder.Put(ctx, name, func(w io.Writer) error { _, err := io.WriteString(w, name); return err }); err != nil {
		return err
	}
	r, err := folder.Open(ctx, name)
	if err == nil {
		_, err = io.Copy(io.Discard, r)
		_ = r.Close()
	}
	if removal := folder.Remove(ctx, name); err == nil && !errors.Is(removal, agent.ErrLocked) {
		err = removal
	}
	return err
}

// NoteDrill implements [admin.BackupEditor].
func (s *Service) NoteDrill(ctx context.Context, drill admin.Drill) (*admin.BackupStatus, error) {
	drill.At = s.o.Cluster.View().Clock().Now().UTC().Truncate(time.Second)
	drill.Failure = strings.Join(strings.FieldsFunc(drill.Failure, unicode.IsControl), " ")
	if err := records.LastDrill.Set(ctx, s.records, "note drill", &drill); err != nil {
		return nil, err
	}
	return s.lastStatus(ctx), nil
}
