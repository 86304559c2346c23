package backup

import (
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestChangeOfPolicy(t *testing.T) {
	root, keyFile := rootIdentity(t, 0), filepath.Join(t.TempDir(), "recovery.key")
	recipient, err := RecoveryKey(keyFile)
	if again, _ := RecoveryKey(keyFile); err != nil || again != recipient {
		t.Fatalf("the key was %q, and is %q: %v", recipient, again, err)
	}
	for want, change := range map[string]admin.BackupChange{
		"choose 1s to 168h":      {Every: new(int64(math.MaxInt64))},
		"choose 1h to":           {History: new(int64(-1))},
		"at least the last":      {Keep: &admin.BackupKeep{Daily: 3}},
		"neither an absolute":    {Store: &admin.BackupStore{Where: "backups"}},
		"not a public key":       {Recipients: []string{"age1nonsense"}},
		"need a key that opens ": {},
	} {
		policy := NewPolicy([]string{recipient})
		if strings.HasPrefix(want, "need") {
			policy = NewPolicy(nil)
		}
		if _, err := policy.with(&change, root); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	policy, err := NewPolicy([]string{recipient}).with(&admin.BackupChange{Store: &admin.BackupStore{Where: "s3://b", AccessKey: "id", SecretKey: "hush"}}, root)
	if err != nil || strings.Contains(policy.Text(), "hush") {
		t.Fatalf("%s: %v", policy.Text(), err)
	}
	if text, err := records.Backups.Open(records.NewKey(root), "", policy.Store.Credentials); string(text) != "id\nhush" {
		t.Errorf("credentials %q: %v; members of feature level 5 need exactly two lines", text, err)
	}
}

func TestWarningWithoutBackups(t *testing.T) {
	inRig(t, func(r *rig) {
		policy := NewPolicy(nil)
		warning := func() string {
			return strings.Join(problem.Texts(whyOff(r.log.View().State(), &policy, time.Now())), "")
		}
		if got := warning(); got != "backups are off, and there is none; to turn them on: rootctl backup set --new-key recovery.key" {
			r.Errorf("without any: %q", got)
		}
		r.do(&fsm.Backup{Index: 1, Taken: time.Now().UnixMilli(), Where: "by-hand.rootd"})
		if r.pass(day); warning() != "" {
			r.Errorf("a day after one by hand: %q", warning())
		}
		if r.pass(2 * day); !strings.Contains(warning(), "the newest is 3 days old") {
			r.Errorf("three days after it: %q", warning())
		}
	})
}
