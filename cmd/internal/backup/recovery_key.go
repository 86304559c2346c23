package backup

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/safefs"
)

var _ admin.RecoveryKeys = (*Service)(nil)

const whatConfirm = "confirm recovery key"

// ConfirmRecoveryKey implements [admin.RecoveryKeys].
func (s *Service) ConfirmRecoveryKey(ctx context.Context, key admin.RecoveryKey) (*admin.BackupStatus, error) {
	key.Confirmed = s.o.Cluster.View().Clock().Now().UTC().Truncate(time.Second)
	if err := s.records.Edit(ctx, whatConfirm, func(tx *records.Tx) error { return confirmIn(tx, key) }); err != nil {
		return nil, err
	}
	return s.lastStatus(ctx), nil
}

func confirmIn(tx *records.Tx, key admin.RecoveryKey) error {
	if !slices.Contains(slices.Concat(keySets(tx)...), key.Recipient) {
		const hint = "rootctl backup status shows the public keys of the backups; if their secret keys are lost: " +
			"rootctl backup set --new-key FILE"
		return admin.Refuse(whatConfirm, "the backups of this cluster are not sealed to this key", hint)
	}
	others := slices.DeleteFunc(confirmedKeys(tx), func(k admin.RecoveryKey) bool { return k.Recipient == key.Recipient })
	records.ConfirmedKeys.Put(tx, &records.RecoveryKeys{Keys: append(others, key)})
	return nil
}

// keySets returns the public keys of the policy, and those of the store in rootd.toml. Any one key of a set opens its backups.
func keySets(from records.Source) (sets [][]string) {
	for _, p := range []*records.BackupPolicy{records.Backups.Read(from), records.BackupsInFile.Read(from)} {
		var set []string
		for _, recipient := range p.Recipients {
			set = append(set, strings.TrimSpace(recipient))
		}
		if p.On && len(set) > 0 {
			sets = append(sets, set)
		}
	}
	return sets
}

// confirmedKeys returns the confirmed keys to which backups are still sealed.
func confirmedKeys(from records.Source) []admin.RecoveryKey {
	present := slices.Concat(keySets(from)...)
	isFormer := func(k admin.RecoveryKey) bool { return !slices.Contains(present, k.Recipient) }
	return slices.DeleteFunc(records.ConfirmedKeys.Read(from).Keys, isFormer)
}

// unconfirmedKey returns a public key of backups for which no operator has shown any key, or "".
func unconfirmedKey(state *fsm.State) string {
	if state.Feature() < records.ConfirmedKeys.Level {
		return ""
	}
	confirmed := confirmedKeys(records.In(state))
	for _, set := range keySets(records.In(state)) {
		if !slices.ContainsFunc(confirmed, func(k admin.RecoveryKey) bool { return slices.Contains(set, k.Recipient) }) {
			return set[0]
		}
	}
	return ""
}

// keyReminders returns what the operator must still do about the recovery key.
func keyReminders(state *fsm.State, dataDir string) (all []problem.Problem) {
	unconfirmed := unconfirmedKey(state)
	if keyIsOnServer(dataDir) {
		steps := "copy it to a safe place"
		if unconfirmed != "" {
			steps += ", check that copy with rootctl backup confirm-key"
		}
		all = append(all, problem.RecoveryKeyOnServer.Newf("",
			"%s is still on this server, where it is lost with the server and opens all backups to an intruder: %s, then delete it here",
			filepath.Join(dataDir, datadir.FileRecoveryKey), steps))
	}
	if unconfirmed != "" {
		all = append(all, problem.RecoveryKeyUnconfirmed.Newf("",
			"no operator has confirmed a copy of the recovery key (%.16s...), without which no backup can be restored: "+
				"run rootctl backup confirm-key; if the key is lost: rootctl backup set --new-key FILE", unconfirmed))
	}
	return all
}

func keyIsOnServer(dataDir string) bool {
	_, err := safefs.Stat(filepath.Join(dataDir, datadir.FileRecoveryKey))
	return err == nil
}

// RecipientsOf returns the public halves of the keys in a key file.
func RecipientsOf(file string, key snapshot.Key) (all []string, err error) {
	for _, id := range key.Identities() {
		recipient, err := recipientOf(file, id)
		if err != nil {
			return nil, err
		}
		all = append(all, recipient)
	}
	return all, nil
}
