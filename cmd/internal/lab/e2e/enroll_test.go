package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
)

// TestJoinsAndReturnsByItself covers what TestCompose does not: a return without a return file, and what a used token must not do.
func TestJoinsAndReturnsByItself(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	logs := func(m *procs.Member, text string) {
		t.Helper()
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
		if err := m.Process().WaitOutput(deadline(t), text); err != nil {
			t.Fatal(err)
		}
		m.Kill()
	}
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
		logs(other, refusal)
	}
	s.ctl("token", "revoke", token.ID)
	logs(m, "revoked")

	founder := s.Machine("m5")
	s.Start(founder)
	founder.Kill()
	founder.Env = m.Env
	logs(founder, "the join token is for another cluster")
}
