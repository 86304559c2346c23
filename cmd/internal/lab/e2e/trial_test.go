package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// moveTo restarts a member with other ports. For an earlier archive, that is like a firewall before the old ones.
func (m *machine) moveTo(udp, cluster netip.AddrPort) {
	m.t.Helper()
	m.Kill()
	m.UDP, m.Cluster = udp, cluster
	m.start()
}

func (m *machine) freePort() netip.AddrPort {
	m.t.Helper()
	at, err := procs.FreePort(m.Cluster.Addr())
	if err != nil {
		m.t.Fatal(err)
	}
	return at
}

// TestTrialSparesTheRealCluster tries a restore on a machine that reaches the real cluster only in part, and then only later.
func TestTrialSparesTheRealCluster(t *testing.T) {
	t.Parallel()
	s, store, early := newCopyStory(t), t.TempDir(), filepath.Join(t.TempDir(), "early.rootd")
	alice, trial := s.alice, newMachine(t, "trial")
	udp, cluster, history := alice.UDP, alice.Cluster, s.backupStatus().Current.Name
	alice.must("backup", "set", "--store", store)
	alice.must("snapshot", "save", early, "-r", s.backupStatus().Recipients[0])
	restore := trial.at("restore", early, "--archive-key", s.key)

	alice.moveTo(udp, alice.freePort())
	trial.awaitOutput("is running: [alice] answer", append(restore, "--dry-run")...)

	alice.moveTo(alice.freePort(), alice.freePort())
	alice.awaitCopies(2)
	trial.awaitOutput("is running: [alice] answer", append(restore, "--dry-run")...) // the store has its new address
	trial.must(append(restore, "--only-this-backup")...)                             // as if the store were out of reach, too
	trial.start()
	trial.await(func(context.Context) error {
		_, _ = alice.run("backup", "status") // saves the wait for its next check
		if output, _ := trial.run("backup", "status"); !strings.Contains(output, "this cluster is a trial") {
			return fmt.Errorf("it does not know that it is a trial:\n%s", output)
		}
		return nil
	})

	alice.moveTo(udp, cluster)
	trial.moveTo(trial.UDP, trial.Cluster) // a member that starts contacts the former ones at once
	trial.awaitCopies(2)
	alice.must("network", "create", "still-here")

	trial.must("backup", "abandon", history)
	alice.await(func(context.Context) error {
		if output := alice.Process().Output(); !strings.Contains(output, "epoch is over") {
			return fmt.Errorf("the cluster that was replaced goes on:\n%s", output)
		}
		return nil
	})
}
