package backup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestReminderOfTheRecoveryKey(t *testing.T) {
	inRig(t, func(r *rig) {
		dir := r.TempDir()
		want := func(when string, kinds ...*problem.Kind) {
			r.Helper()
			if got := keyReminders(r.state(), dir); !slices.EqualFunc(got, kinds, problem.Problem.Is) {
				r.Errorf("%s: %q", when, got)
			}
		}
		confirm := func(recipient string, accepted bool) {
			r.Helper()
			err := r.edit(r.Context(), "", func(tx *records.Tx) error { return confirmIn(tx, admin.RecoveryKey{Recipient: recipient}) })
			if (err == nil) != accepted {
				r.Errorf("confirm %s: %v", recipient, err)
			}
		}
		sealTo := func(recipients ...string) { r.setPolicy(func(p *Policy) { p.On, p.Recipients = true, recipients }) }

		sealTo("first", "second")
		confirm("first", false)
		want("before the upgrade is finalized")
		r.do(&fsm.MemberUp{ID: 1, Name: "m1", Feature: level6})
		r.do(&fsm.Set{Key: "feature_level", Value: "6"})
		want("at first", problem.RecoveryKeyUnconfirmed)
		confirm("foreign", false)
		want("after a foreign key", problem.RecoveryKeyUnconfirmed)
		confirm("second", true)
		confirm("second", true)
		want("after one of two keys")
		if keys := confirmedKeys(records.In(r.state())); len(keys) != 1 {
			r.Errorf("confirmed twice: %v", keys)
		}
		sealTo("first", "third")
		want("after the confirmed key was replaced", problem.RecoveryKeyUnconfirmed)
		confirm("third", true)

		if err := r.edit(r.Context(), "", func(tx *records.Tx) error {
			records.BackupsInFile.Put(tx, &records.BackupPolicy{On: true, Recipients: []string{"configured"}})
			return nil
		}); err != nil {
			r.Fatal(err)
		}
		want("with another key in rootd.toml", problem.RecoveryKeyUnconfirmed)
		confirm("configured", true)
		want("after both keys")

		if err := os.WriteFile(filepath.Join(dir, datadir.FileRecoveryKey), nil, 0o600); err != nil {
			r.Fatal(err)
		}
		want("with the file on the server", problem.RecoveryKeyOnServer)
	})
}
