package rootctl

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// TestNetworksAfterUpgrade mixes this version with the one before virtual networks. Creating a network fails with a hint until the new
// feature level is in use. This version restores archives of the older one. The older one refuses archives with networks.
func TestNetworksAfterUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	older, olderctl := previous.build(t, "rootd"), previous.build(t, "rootctl")
	c := newRealCluster(t, 0, 15*time.Minute)
	h := &operator{realCluster: c, ctx: c.Ctx}
	must := func(ctl string, code int, want string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(h.ctx, ctl, args...)
		out, _ := cmd.CombinedOutput() // the exit code is checked below
		if got := cmd.ProcessState.ExitCode(); got != code || !strings.Contains(string(out), want) {
			t.Fatalf("%s %s: exit code %d, want %d with %q:\n%s", filepath.Base(filepath.Dir(ctl)), strings.Join(args, " "), got, code, want, out)
		}
	}
	at := func(m *procs.Member, args ...string) []string { return append(args, "--data-dir", m.DataDir) }

	m1 := procs.MemberTest(t, older, "-name", "m1")
	h.Start(m1)
	h.Members = append(h.Members, m1)
	before := filepath.Join(t.TempDir(), "before.rootd")
	must(olderctl, 0, "verified", at(m1, "snapshot", "save", before, "--no-secrets")...)

	m2 := h.Machine("m2")
	join, out := h.command(m2, h.Token(0))
	join.Path = olderctl // a new member may be only one level ahead, so m2 joins with the older version and is upgraded before its start
	if err := join.Run(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	h.Start(m2)
	h.Members = append(h.Members, m2)
	h.WaitNames("m1", "m2")
	const refusal = "needs 3, the cluster uses 2: rootctl upgrade finalize"
	must(h.rootctl, 1, refusal+", after the upgrade of member m1", at(m2, "network", "create", "home")...)

	if err := m1.Stop(20 * time.Second); err != nil {
		t.Fatal(err)
	}
	m1.Binary = h.Rootd
	h.Start(m1)
	h.Eventually("all members support networks", func() error {
		return exec.CommandContext(h.ctx, h.rootctl, at(m2, "upgrade", "finalize")...).Run()
	})
	must(h.rootctl, 0, "created network", at(m2, "network", "create", "home")...)

	must(h.rootctl, 0, "restored", at(m1, "snapshot", "restore", before, "--yes")...)
	must(h.rootctl, 0, "home", at(m1, "network", "list")...) // the archive has no networks section
	after := filepath.Join(t.TempDir(), "after.rootd")
	must(h.rootctl, 0, "verified", at(m1, "snapshot", "save", after, "--no-secrets")...)
	const newer = "written by a newer version of rootd"
	must(olderctl, 1, newer, "snapshot", "verify", after)
	must(olderctl, 1, newer, "init", "--from", after, "--yes", "--endpoint", "192.0.2.1:9993", "--data-dir", filepath.Join(t.TempDir(), "new"))
	must(h.rootctl, 0, "created, authorized devices", "snapshot", "diff", before, after)
}
