package rootctl

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestPlanIsPrintedOnce: the result of a command does not repeat the table that the operator has just confirmed.
func TestPlanIsPrintedOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	c := newRealCluster(t, 1, 5*time.Minute)
	c.WaitNames("m1")
	printsOnce := func(cmd *exec.Cmd, typed, row string) {
		t.Helper()
		var err error
		shown := onTerminal(t, typed+"\n", func(terminal *os.File) {
			cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal, terminal, terminal
			err = cmd.Run()
		})
		if err != nil || strings.Count(shown, "\n"+row+"  ") != 1 || !strings.Contains(shown, "Done: ") {
			t.Errorf("%s: %v; want the row %q once in\n%s", cmd.Args[1], err, row, shown)
		}
	}
	dir := t.TempDir()
	archive, phrase := filepath.Join(dir, "a.rootd"), filepath.Join(dir, "passphrase")
	if err := os.WriteFile(phrase, []byte("correct horse battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	save := exec.CommandContext(c.Ctx, c.rootctl, "snapshot", "save", archive, "--passphrase-file", phrase,
		"--data-dir", c.Members[0].DataDir)
	if output, err := save.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}

	join, _ := c.command(c.Machine("m2"), c.Token(0))
	printsOnce(join, "y", "directory")

	status, err := c.Admin(0).Status(c.Ctx)
	if err != nil {
		t.Fatal(err)
	}
	m := c.Machine("m3")
	restore := exec.CommandContext(c.Ctx, c.rootctl, "init", "--from", archive, "--passphrase-file", phrase, "--force",
		"--data-dir", m.DataDir, "--name", "m3", "--address", m.Cluster.String(), "--endpoint", m.UDP.String())
	printsOnce(restore, status.Cluster.Name, "contents")
}
