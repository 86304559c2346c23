package rootctl

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rootd/rootd/fsm/datadir"
)

func TestKeyOfMemberIsRecognized(t *testing.T) {
	e, elsewhere := &env{dataDir: t.TempDir()}, t.TempDir()
	own, second := filepath.Join(e.dataDir, datadir.FileRecoveryKey), filepath.Join(e.dataDir, "second.key")
	copied, link := filepath.Join(elsewhere, datadir.FileRecoveryKey), filepath.Join(elsewhere, "link")
	for _, file := range []string{own, second, copied} {
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Link(own, link); err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]bool{own: true, second: true, link: true, copied: false} {
		if got := e.isKeyOfMember(file); got != want {
			t.Errorf("%s: %t", file, got)
		}
	}
	for file, want := range map[string]bool{own: true, copied: false} {
		stdin, err := os.Open(file)
		if err != nil {
			t.Fatal(err)
		}
		e.stdin = stdin
		if got := e.isKeyOfMember("-"); got != want {
			t.Errorf("standard input from %s: %t", file, got)
		}
		_ = stdin.Close()
	}
}
