package rootctl

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// living is the cluster that runs on this machine, as it was before a drill read the backup.
type living struct {
	cluster string
	status  *admin.BackupStatus
}

// askLiving returns nil if no rootd answers, or one that cannot say what its state is. The question also sends the changes that wait.
func (e *env) askLiving(ctx context.Context) (*living, error) {
	if !e.rootdAnswers(ctx) {
		return nil, nil //nolint:nilnil // see above
	}
	s, err := e.rootd().Status(ctx)
	if err != nil {
		return nil, err
	}
	b, err := e.rootd().BackupStatus(ctx)
	if err != nil || b.Current == nil {
		return nil, nil //nolint:nilnil,nilerr // an earlier version; the result says that nothing was compared
	}
	return &living{s.Cluster.ID, b}, nil
}

// hasReplaced reports whether the cluster is known to seal its backups to other keys than those in a file.
func (l *living) hasReplaced(keyFile string) bool {
	key, err := readArchiveKey(keyFile)
	if l == nil || err != nil {
		return false
	}
	return !slices.ContainsFunc(key.Identities(), func(id age.Identity) bool {
		own, isKnown := id.(*age.X25519Identity)
		return !isKnown || slices.Contains(l.status.Recipients, own.Recipient().String())
	})
}

// compareWithLiving returns how a backup compares with the running cluster. It is an error if the latest moment of a copy lacks a change.
func (e *env) compareWithLiving(ctx context.Context, before *living, source *sourced) (string, error) {
	s := source.state
	switch {
	case before == nil:
		return "not compared: no rootd answers on this machine", nil
	case before.cluster != hex.EncodeToString(s.Cluster.ID[:]):
		return "not compared: the rootd on this machine belongs to another cluster", nil
	}
	after, err := e.rootd().BackupStatus(ctx)
	if err != nil {
		return "", fmt.Errorf("compare with the running cluster: %w", err)
	}
	switch {
	case hasAllOf(s, before.status, after):
		return "the backup has every change of the running cluster", nil
	case source.From == "" || source.Moment != "":
		return "the running cluster has changes that this moment lacks", nil
	}
	what := fmt.Sprintf("%s ends at %s in history %s, and lacks changes of the running cluster, which writes history %s",
		source.From, exactStamp(time.UnixMilli(s.Time)), backup.HistoryOf(s), after.Current.Name)
	return "", &userError{what: what, hint: "rootctl backup status shows which copies get the changes"}
}

// hasAllOf reports whether a state is one that the cluster had between two looks at it.
func hasAllOf(s *fsm.State, before, after *admin.BackupStatus) bool {
	mark := s.Mark()
	if text := hex.EncodeToString(mark[:]); text == before.Mark || text == after.Mark {
		return true
	}
	busy := before.Mark != after.Mark
	return busy && backup.HistoryOf(s) == after.Current.Name && before.Current.Index <= s.Index && s.Index <= after.Current.Index
}
