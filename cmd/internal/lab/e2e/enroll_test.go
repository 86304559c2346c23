package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
)

// logsAtStart runs a member until it has logged a text.
func logsAtStart(t *testing.T, m *procs.Member, text string) {
	t.Helper()
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	if err := m.Process().WaitOutput(deadline(t), text); err != nil {
		t.Fatal(err)
	}
	m.Kill()
}

// TestJoinsAndReturnsByItself covers what TestCompose does not: a return without a return file, and what a used token must not do.
func TestJoinsAndReturnsByItself(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	wipe := func(m *procs.Member) {
		t.Helper()
		m.Kill()
		if err := os.RemoveAll(m.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	var token admin.NewToken
	s.decode(&token, "token", "create")
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("\ufeff"+token.Text+"\r\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	m, root := s.Machine("m3"), status(t, s.Members[0]).Address
	m.Env = []string{"ROOTD_JOIN_TOKEN_FILE=" + file}
	for id := range uint16(3) {
		wipe(m)
		s.Start(m)
		if got := status(t, m); got.Address != root || got.Name != "m3" || got.MemberID != 3+id {
			t.Fatalf("member %s with ID %d of root %s", got.Name, got.MemberID, got.Address)
		}
		eventually(t, "three voters", func() bool { return strings.Count(s.ctl("member", "list"), " voter ") == 2 })
	}
	if strings.Contains(m.Process().Output(), token.Text) {
		t.Error("the log has the token")
	}

	wipe(m)
	for name, refusal := range map[string]string{"m3": "another member has this name", "m4": "used by another machine"} {
		other := s.Machine(name)
		other.Env = m.Env
		logsAtStart(t, other, refusal)
	}
	s.ctl("token", "revoke", token.ID)
	logsAtStart(t, m, "revoked")

	founder := s.Machine("m5")
	s.Start(founder)
	founder.Kill()
	founder.Env = m.Env
	logsAtStart(t, founder, "the join token is for another cluster")
}

// A container with a restore is started again and again. It must not take over while the real cluster restarts.
func TestRestoreDoesNotWaitForAnOutage(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	first, store := s.Members[0], t.TempDir()
	root := status(t, first).Address
	s.ctl("backup", "set", "--store", store)
	eventually(t, "the store has an archive", func() bool {
		archives, _ := filepath.Glob(store + "/*.rootd")
		return len(archives) > 0
	})
	spare := s.Machine("m2")
	spare.Env = []string{"ROOTD_RESTORE_FROM=" + store, "ROOTD_RESTORE_KEY_FILE=" + filepath.Join(first.DataDir, datadir.FileRecoveryKey)}
	logsAtStart(t, spare, "because of an earlier try: the cluster: is running")
	first.Kill()
	logsAtStart(t, spare, "shows its plan and asks: rootctl restore "+store)

	if err := os.Remove(filepath.Join(spare.DataDir, datadir.FileRestoreRefused)); err != nil {
		t.Fatal(err)
	}
	s.Start(spare)
	if got := status(t, spare); got.Address != root || !strings.Contains(strings.Join(got.Notices, "\n"), "restore.from is still set") {
		t.Errorf("root %s, want %s; notices: %q", got.Address, root, got.Notices)
	}
}
