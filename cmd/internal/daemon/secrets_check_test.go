package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
)

func TestCheckReadsSecrets(t *testing.T) {
	dir := t.TempDir()
	junk, keys, missing := filepath.Join(dir, "junk"), filepath.Join(dir, "keys"), filepath.Join(dir, "missing")
	for path, text := range map[string]string{junk: "top-secret", keys: "access\ntop-secret\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		args []string
		code int
		text string
	}{
		{[]string{"-join-token-file", missing}, exitUsage, "join.token_file"},
		{[]string{"-join-token-file", junk}, exitUsage, "join.token_file"},
		{[]string{"-backup-store", dir, "-backup-s3-credentials", junk}, exitUsage, "want two lines"},
		{[]string{"-backup-store", dir, "-backup-s3-credentials", missing}, exitUsage, "backup.s3_credentials"},
		{[]string{"-backup-store", dir, "-backup-s3-credentials", keys}, exitOK, "configuration is good"},
		{[]string{"-restore-from", dir, "-restore-key-file", missing}, exitUsage, "restore.key_file"},
		{[]string{"-restore-key-file", missing}, exitOK, "configuration is good"}, // a compose file names the key before there is one
		{[]string{"-console-certificate", junk, "-console-key", junk}, exitOK, "warning: console.certificate"},
	} {
		var out strings.Builder
		code := mainExit(t.Context(), new(handover.Process), append([]string{"-check", "-data-dir", t.TempDir()}, c.args...), &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.text) || strings.Contains(out.String(), "top-secret") {
			t.Errorf("-check %v: exit code %d, want %d and %q without the secret:\n%s", c.args, code, c.code, c.text, &out)
		}
	}
}

// An upgrade runs -check on each member, and operators delete the token after the join.
func TestCheckOfAMemberNeedsNoToken(t *testing.T) {
	c := DefaultConfig()
	c.Join.TokenFile = filepath.Join(t.TempDir(), "missing")
	var warnings strings.Builder
	if err := c.checkSecrets(true, &warnings); err != nil || !strings.Contains(warnings.String(), "join.token_file") {
		t.Errorf("got %v and the warnings %q, want only a warning", err, &warnings)
	}
}
