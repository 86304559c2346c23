package rootctl

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm/datadir"
)

// The service can put a recovery key of its own into its directory. Only a key that the operator names gets the secret.
func TestPlantedRecoveryKeyGetsNoSecret(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, datadir.FileRecoveryKey)
	rootctl := func(args ...string) {
		t.Helper()
		var out strings.Builder
		e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &out, getenv: func(string) string { return "" }, now: time.Now}
		if run(t.Context(), e, append(args, "--data-dir", dir)) != exitOK {
			t.Fatalf("%v: %s", args, &out)
		}
	}
	opened := func() (program.Trust, program.RecoveryKey) {
		t.Helper()
		trust, err := program.ReadTrust(dir)
		key, keyErr := readRecoveryKey(path)
		if err := errors.Join(err, keyErr); err != nil {
			t.Fatal(err)
		}
		return trust, key
	}
	hasSecret := func() bool { trust, key := opened(); return trust.Open(key).Secret != nil }
	rootctl("init", "--endpoint", "127.0.0.1:9993")
	rootctl("upgrade", "trust", "--new")
	if !hasSecret() {
		t.Fatal("the recovery key of init does not give back the secret")
	}

	err := os.Remove(path)
	_, keyErr := backup.RecoveryKey(path)
	trust, key := opened()
	trust, sealErr := trust.Seal(key, program.Spare{Root: 1})
	if err := errors.Join(err, keyErr, sealErr, trust.Save(dir)); err != nil {
		t.Fatal(err)
	}
	rootctl("init", "--endpoint", "127.0.0.1:9993")
	rootctl("upgrade", "trust", "--new")
	if hasSecret() {
		t.Error("the planted key has got the secret")
	}
	rootctl("upgrade", "trust", "--recovery-key", path)
	if !hasSecret() {
		t.Error("the named key has not got the secret")
	}
}
