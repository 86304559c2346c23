package enroll

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// Restore settings with which a member has run have done their work. If they stay and the data directory is lost, they must not restore
// again. So a member notes them in two places that outlast its data directory: beside join.return_file, and in the log, from where they
// reach the backups. It removes both notes when it runs without these settings.

// digest identifies the settings that choose the backup and the moment. It is "" without restore.from.
func (c *RestoreConfig) digest() string {
	if c.From == "" {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", c.From, c.At, c.Cluster, c.History))
	return hex.EncodeToString(sum[:16])
}

// spentFile returns "" if the machine has no place outside its data directory.
func (c *JoinConfig) spentFile() string {
	if c.ReturnFile == "" {
		return ""
	}
	return filepath.Join(filepath.Dir(c.ReturnFile), "restore-done")
}

func isSpent(join *JoinConfig, restore *RestoreConfig) bool {
	digest, err := safefs.ReadFile(join.spentFile())
	return err == nil && strings.TrimSpace(string(digest)) == restore.digest()
}

// noteSpent writes the file, or removes it if restore.from is not set.
func noteSpent(join *JoinConfig, restore *RestoreConfig) error {
	file := join.spentFile()
	switch {
	case file == "" || isSpent(join, restore):
		return nil
	case restore.From == "":
		if err := safefs.Remove(file); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if err := safefs.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return datadir.WriteFile(file, []byte(restore.digest()+"\n"), 0o644)
}

// NoteRestoreSettings keeps both notes current until ctx ends.
func (k *Returns) NoteRestoreSettings(ctx context.Context, restore RestoreConfig) error {
	if err := noteSpent(&k.config, &restore); err != nil {
		k.log.Warn("cannot note beside join.return_file that restore.from has been used: remove that setting", "error", err)
	}
	for digest := restore.digest(); ; {
		s := k.records.State()
		self, isMember := s.Member(k.cluster.ID())
		if isMember && s.Feature() >= records.RestoreSettings.Level && s.StatusOf(self.ID) == fsm.StatusUp {
			if err := k.recordSettings(ctx, self.Name, digest); err != nil {
				k.log.Debug("the restore settings of this member are not noted yet", "error", err)
			}
		}
		if !wait.Tick(ctx, keepEvery) {
			return nil
		}
	}
}

// recordSettings writes this member's record, and deletes those of removed members.
func (k *Returns) recordSettings(ctx context.Context, name, digest string) error {
	update := func(tx *records.Tx) error {
		for v := range records.RestoreSettings.All(tx) {
			isMember := slices.ContainsFunc(tx.State.Members, func(m fsm.Member) bool { return m.Name == v.Key })
			if !isMember || v.Key == name && digest == "" {
				records.RestoreSettings.Delete(tx, v.Key)
			}
		}
		if digest != "" {
			records.RestoreSettings.Put(tx, &records.UsedSettings{Key: name, Digest: digest})
		}
		return nil
	}
	stored := records.RestoreSettings.Get(k.records.Now(), name)
	if stored == nil && digest == "" || stored != nil && stored.Digest == digest {
		return nil
	}
	return k.records.Edit(ctx, "note the restore settings of a server", update)
}
