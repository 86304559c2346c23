package rootctl

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"aead.dev/minisign"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
)

func TestLocalDataDir(t *testing.T) {
	for line, want := range map[string]string{
		"status": "/var/lib/rootd",
		"later command --later-flag x --data-dir /srv/a -h": "/srv/a",
		"--instance bob backup save x":                      "/var/lib/rootd-bob",
		"status --address 192.0.2.1:9995 --cert x":          "",
		"restore x --address 192.0.2.1:9995":                "/var/lib/rootd",
	} {
		e := &env{stdout: io.Discard, stderr: io.Discard, getenv: func(string) string { return "" }}
		if got := e.localDataDir(strings.Fields(line)); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestRootctlFollowsTheUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("copies and verifies a real program")
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	private := func() string {
		dir := t.TempDir()
		check(os.Chmod(dir, 0o700))
		return dir
	}
	rootd, err := os.ReadFile(filepath.Join(procs.Build(t, "../../rootctl", "../../rootd"), "rootd"))
	check(err)
	dataDir, keysDir := private(), private()
	secret, err := program.CreateSecretKey(filepath.Join(t.TempDir(), "key"))
	check(err)
	keys, store := program.Keys{secret.Public().(minisign.PublicKey)}, program.StoreOf(dataDir)
	signature, err := program.Sign(bytes.NewReader(rootd), "rootd", secret)
	check(err)
	signed, err := store.AddSigned(bytes.NewReader(rootd), signature, keys)
	check(err)
	running, err := store.Unpack(t.Context(), signed.Digest, signature, keys)
	check(err)
	record, err := json.Marshal(map[string]any{"current": running})
	check(err)
	check(os.WriteFile(filepath.Join(store.Dir, program.FileState), record, 0o600))

	older := follower{self: program.Program{Feature: running.Feature - 1}, keysDir: keysDir, copies: program.Store{Dir: private()}}
	same := follower{self: running}
	want := func(when string, f follower, want string, fails bool) {
		t.Helper()
		if got, err := f.find(t.Context(), dataDir); got != want || (err != nil) != fails {
			t.Errorf("%s: find = %q, %v; want %q", when, got, err, want)
		}
	}
	want("the same version", same, "", false)
	want("its own directory", older, store.Path(running), false)

	check(os.Chmod(dataDir, 0o770))
	check(keys.Save(dataDir))
	check(os.WriteFile(store.Path(running), []byte("#!/bin/sh\nexit 1\n"), 0o700))
	want("others can change the directory, and only it has the key", older, "", true)
	check(keys.Save(keysDir))
	want("the key is trusted", older, older.copies.Path(running), false)
	want("the copy exists", older, older.copies.Path(running), false)

	cmd := exec.CommandContext(t.Context(), older.copies.Path(running), "version")
	cmd.Args[0] = "rootctl"
	if out, err := cmd.Output(); err != nil || !bytes.HasPrefix(out, []byte("rootctl "+running.Version)) {
		t.Errorf("rootd under the name rootctl prints %q, %v", out, err)
	}
	check(program.Keys{}.Save(keysDir))
	want("the key is removed", older, "", true)
}
