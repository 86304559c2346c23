package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/vl1"
)

// recipient is an age public key whose private key was discarded.
const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

// state fetches a snapshot of the state through a member and reads all of it.
func (f *fleet) state(member int, stale bool) (snapshot.Meta, *fsm.State, error) {
	f.Helper()
	var m snapshot.Meta
	head, r, err := f.Admin(member).Snapshot(deadline(f.T), stale)
	if err != nil {
		return m, nil, err
	}
	defer r.Close()
	if err := json.Unmarshal(head.Meta, &m); err != nil {
		return m, nil, err
	}
	st, err := fsm.NewReader(r)
	if err != nil {
		return m, nil, err
	}
	if err := st.Peers(func(*table.Record) error { return nil }); err != nil {
		return m, nil, err
	}
	if got := st.State().Hash().String(); got != m.StateHash {
		err = fmt.Errorf("state hash is %s, but the header has %s", got, m.StateHash)
	}
	return m, st.State(), err
}

// archived checks that every member returns the leader's state, or its own state if a stale one is allowed.
func (f *fleet) archived(*vl1.World, *device) {
	leader := f.Members[f.leader(0, "")]
	for i := range f.Members {
		m, st, err := f.state(i, false)
		if err != nil {
			f.Fatalf("member %d: %v", i+1, err)
		}
		if f.Members[i] == leader && m.Member != fmt.Sprint("m", i+1) || m.Stale || len(st.Members) != 3 || m.Counts.Members != 3 || st.Peers != m.Counts.Peers {
			f.Errorf("through member %d: %+v", i+1, m)
		}
		if m, _, err = f.state(i, true); err != nil || m.Member != fmt.Sprint("m", i+1) || m.Stale != (f.Members[i] != leader) {
			f.Errorf("of member %d: %+v, %v", i+1, m, err)
		}
	}
}

// backups checks that the agent makes a backup at once, and that the cluster records both this backup and one from an operator.
func (b binaries) backups(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	m := procs.MemberTest(t, b.rootd(), "-backup-store", dir, "-backup-every", "1h", "-backup-recipients", recipient, "-udp-receive-buffer", "1GiB")
	startAndWait(t, m)
	if output := b.ctl(t, m, "status", "-o", "json"); !strings.Contains(output, "but the kernel grants only") {
		t.Errorf("the status has no warning about a buffer that no kernel grants:\n%s", output)
	}
	eventually(t, "there is a backup", func() bool {
		return strings.Contains(b.ctl(t, m, "planet", "key", "status", "-o", "json"), `"safe": true`)
	})
	files, err := filepath.Glob(filepath.Join(dir, "[^.]*")) // the changes are in a hidden folder
	if err != nil || len(files) != 1 {
		t.Fatalf("the directory has %q, %v", files, err)
	}
	file := files[0]
	if output := b.ctl(t, m, "snapshot", "inspect", file); !strings.Contains(output, "identity, authority, planet key; sealed to 1 recipient") {
		t.Errorf("the backup is\n%s", output)
	}
	if ps := strings.Join(status(t, m).Problems, "; "); strings.Contains(ps, "backup") {
		t.Errorf("problems: %s", ps)
	}
	mine := filepath.Join(dir, "mine.rootd")
	b.ctl(t, m, "snapshot", "save", mine, "-r", recipient)
	if output := b.ctl(t, m, "planet", "key", "status"); !strings.Contains(output, "mine.rootd") {
		t.Errorf("the cluster has not recorded the newest backup:\n%s", output)
	}
	b.ctl(t, m, "snapshot", "verify", mine)
	b.ctl(t, m, "snapshot", "diff", file, mine)
	b.drill(t, m)
}

// drill checks that real members in an isolated network restore the archive and leave no files behind.
func (b binaries) drill(t *testing.T, m *procs.Member) {
	t.Helper()
	dir := t.TempDir()
	phrase, file, room := filepath.Join(dir, "passphrase"), filepath.Join(dir, "a.rootd"), filepath.Join(dir, "room")
	if err := errors.Join(os.WriteFile(phrase, []byte("correct horse battery\n"), 0o600), os.Mkdir(room, 0o700)); err != nil {
		t.Fatal(err)
	}
	b.ctl(t, m, "snapshot", "save", file, "--passphrase-file", phrase)
	released := filepath.Join(dir, "rootd") // a drill also runs the first release, which has fewer flags
	script := "#!/bin/sh\ncase \" $* \" in *' -tcp-listen '*) echo unknown flag; exit 2;; esac\nexec '" + b.rootd() + "' \"$@\"\n"
	if err := os.WriteFile(released, []byte(script), 0o700); err != nil { //nolint:gosec // it is a program
		t.Fatal(err)
	}
	p := procs.StartTest(t, procs.Command{Path: b.rootctl(), Args: []string{"snapshot", "drill", file, "--passphrase-file", phrase, "--rootd", released, "--dir", room, "--members", "2"}})
	code, err := p.Wait(deadline(t))
	switch output := p.Output(); {
	case err == nil && code != 0 && strings.Contains(output, "make a network"):
		t.Logf("drill skipped: cannot create a network:\n%s", output)
	case err != nil || code != 0 || !strings.Contains(output, "passed: 2 servers"):
		t.Errorf("drill: exit code %d, %v:\n%s", code, err, output)
	}
	if es, err := os.ReadDir(room); err != nil || len(es) != 0 {
		t.Errorf("a drill left %v, %v", es, err)
	}
}
