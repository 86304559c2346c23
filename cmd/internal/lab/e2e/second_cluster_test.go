package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/partner"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/mux"
)

func newSecondCluster(t *testing.T, alice *machine) *machine {
	t.Helper()
	bob := newMachine(t, "bob")
	join := bob.at("join", alice.token("--second-cluster"))
	bob.must(join...)
	bob.must(join...)
	bob.start()
	alice.awaitSuccess("fleet", "status")
	return bob
}

func TestRestoreFromTheSecondCluster(t *testing.T) {
	t.Parallel()
	alice := firstMember(t, "alice")
	alice.refuses("no backup would survive", "backup", "status")
	bob := newSecondCluster(t, alice)
	alice.refuses("there is a second cluster already", "token", "create", "--second-cluster")

	stranger := firstMember(t, "carol")
	stranger.refuses("is not in the planet", "fleet", "connect", bob.Cluster.String())
	stranger.refuses("is not connected to this cluster", "snapshot", "restore", bob.Cluster.String(), "--dry-run")

	alice.must("access", "deny", "1000000009")
	bob.awaitOutput("cluster alice has other access rules", "status")
	alice.must("network", "create", "home")
	alice.must("network", "device", "authorize", "home", "1000000001", "1000000002")
	alice.awaitCopies(2)
	alice.awaitSuccess("backup", "status")
	keyOnlyReads(t, alice.recoveryKey(), bob)
	bothIn := backup.ExactTime(time.Now().UnixMilli())
	alice.must("network", "device", "deauthorize", "home", "1000000002")
	next := newMachine(t, "next")
	restore := func(key string, flags ...string) []string {
		return append(next.at("init", "--from", bob.Cluster.String(), "--archive-key", key), flags...)
	}
	next.awaitOutput(alice.status().Cluster.Contents, restore(alice.recoveryKey(), "--force", "--dry-run")...)
	alice.Kill()
	bob.awaitOutput("DOES NOT ANSWER", "status")

	next.refuses("this key does not open the backups", restore(stranger.recoveryKey())...)
	next.says("stay blocked, unless you add --readmit: 1000000002 in home", restore(alice.recoveryKey(), "--at", bothIn, "--dry-run")...)
	next.says("back in network home: 1000000002", restore(alice.recoveryKey(), "--at", bothIn, "--readmit", "--dry-run")...)
	next.must(restore(alice.recoveryKey())...)
	next.start()
	next.hasAuthorized(firstDevice)
	bob.awaitOutput(next.UDP.String(), "planet", "inspect", "current")
	next.awaitCopies(2)

	next.must("fleet", "remove", "--yes")
	bob.awaitOutput("is not connected to this cluster", "status")
	next.awaitCopies(1)
}

// keyOnlyReads checks that the key of the backups cannot delete them at their holder.
func keyOnlyReads(t *testing.T, keyFile string, holder *machine) {
	t.Helper()
	text, err := os.ReadFile(keyFile)
	key, keyErr := snapshot.ParseKey(string(text))
	if err := errors.Join(err, keyErr); err != nil {
		t.Fatal(err)
	}
	held, err := partner.OpenBackups(t.Context(), mux.DialTCP, holder.Cluster.String(), key.Identities())
	if err != nil {
		t.Fatal(err)
	}
	files, err := held.Archives.List(t.Context())
	if err != nil || len(files) == 0 {
		t.Fatalf("archives %v, %v", files, err)
	}
	if err := held.Archives.Remove(t.Context(), files[0].Name); err == nil || !strings.Contains(err.Error(), "only reads") {
		t.Errorf("remove an archive: %v", err)
	}
}

func TestArchiveOlderThanTheSecondCluster(t *testing.T) {
	t.Parallel()
	alice, archive := firstMember(t, "alice"), filepath.Join(t.TempDir(), "alice.rootd")
	recipient, err := backup.RecoveryKey(alice.recoveryKey())
	if err != nil {
		t.Fatal(err)
	}
	rootd := admin.NewClient(alice.Socket())
	defer rootd.Close()
	alice.await(func(ctx context.Context) error {
		status, err := rootd.UpgradeStatus(ctx)
		if err == nil && len(status.Sealed) == 0 {
			return errors.New("the log does not have the keys for upgrades")
		}
		return err
	})
	alice.must("snapshot", "save", archive, "-r", recipient)
	bob := newSecondCluster(t, alice)
	alice.Kill()

	next := newMachine(t, "next")
	next.UDP, next.Cluster = alice.UDP, alice.Cluster
	next.must(next.at("init", "--from", archive, "--archive-key", alice.recoveryKey())...)
	next.start()
	next.awaitOutput(bob.UDP.String(), "planet", "inspect", "current")
	next.awaitSuccess("fleet", "status")
	next.awaitCopies(2)
}

func TestDeletedNetworkKeepsItsBlocks(t *testing.T) {
	t.Parallel()
	m := firstMember(t, "alice")
	m.awaitCopies(1)
	m.must("network", "create", "home")
	m.must("network", "device", "authorize", "home", "1000000001", "1000000002")
	before := backup.ExactTime(time.Now().UnixMilli())
	m.must("network", "device", "deauthorize", "home", "1000000002")
	m.must("network", "delete", "home", "--yes")
	m.awaitCopies(1)
	const refusal = "1 device that you blocked or forgot later, such as 1000000002"
	m.refuses(refusal, "restore", "--network", "home", "--at", before, "--yes")
	m.refuses(refusal, "restore", "--at", before, "--yes")
	m.says("1000000002", "restore", "--network", "home", "--at", before, "--readmit", "--dry-run")

	output, _ := m.run("restore", "--network", "home") // it fails, because the moment is missing
	hint := regexp.MustCompile(`to get it back: rootctl (.*)`).FindStringSubmatch(output)
	if hint == nil {
		t.Fatalf("the output has no command:\n%s", output)
	}
	m.must(append(strings.Fields(hint[1]), "--yes")...)
	m.hasAuthorized(firstDevice)
	m.says("not authorized again: 1 device", "restore", "--network", "home", "--at", before, "--yes")
	m.hasAuthorized(firstDevice)
}

func TestDeletedNetworkComesBack(t *testing.T) {
	t.Parallel()
	m := firstMember(t, "alice")
	m.awaitCopies(1)
	m.must("network", "create", "home")
	m.must("network", "device", "authorize", "home", "1000000001")
	before := backup.ExactTime(time.Now().UnixMilli())
	m.must("network", "delete", "home", "--yes")
	m.awaitOutput("back in network home: 1000000001", "snapshot", "restore", "--network", "home", "--at", before, "--dry-run")
	m.must("snapshot", "restore", "--network", "home", "--at", before, "--yes")
	m.hasAuthorized(firstDevice)
}

func TestRightsOfTheSecondCluster(t *testing.T) {
	t.Parallel()
	alice, dir := firstMember(t, "alice"), t.TempDir()
	bob := newSecondCluster(t, alice)
	alice.must("network", "create", "home")
	alice.awaitCopies(2)
	decisions := func() string {
		return alice.must("network", "list", "-o", "json") + alice.must("access", "-o", "json") + alice.must("config", "get", "max_peers")
	}
	before := decisions()

	// Alice takes Bob's planet and his report, and nothing else that he has changed.
	bob.must("network", "create", "office")
	bob.must("config", "set", "max_peers", "12345")
	bob.must("access", "deny", "1000000009")
	bob.must("config", "set", "planet_auto", "off")
	planet := filepath.Join(dir, "planet")
	bob.must("planet", "make", "--from", "current", "--add", bob.status().Address.String()+"=127.0.0.1:1", "--out", planet)
	bob.must("planet", "publish", planet)
	alice.awaitOutput("127.0.0.1:1", "planet", "inspect", "current")
	alice.awaitOutput("cluster bob has other access rules", "status")
	if after := decisions(); after != before {
		t.Errorf("Alice had\n%s\nand has\n%s", before, after)
	}
	certificate := filepath.Join(dir, "ann.pem")
	bob.must("operator", "create", "ann", "--out", certificate)
	remote := exec.CommandContext(t.Context(), bob.rootctl, "status", "--address", alice.Cluster.String(), "--cert", certificate)
	if output, err := remote.CombinedOutput(); err == nil || !strings.Contains(string(output), "not signed by the CA") {
		t.Errorf("an operator of Bob at Alice: %v\n%s", err, output)
	}

	// Bob can delete the copy that he holds.
	alice.Kill()
	next := newMachine(t, "next")
	restore := append(next.at("init", "--from", bob.Cluster.String(), "--archive-key", alice.recoveryKey()), "--dry-run")
	next.must(restore...)
	if err := os.RemoveAll(filepath.Join(bob.DataDir, datadir.DirPartner)); err != nil {
		t.Fatal(err)
	}
	next.refuses("has no backup", restore...)
}

func TestNewRecoveryKey(t *testing.T) {
	t.Parallel()
	alice, next, key := firstMember(t, "alice"), newMachine(t, "next"), filepath.Join(t.TempDir(), "new.key")
	bob := newSecondCluster(t, alice)
	alice.awaitCopies(2)
	restore := func(from, key string) []string {
		return append(next.at("init", "--from", from, "--archive-key", key), "--force", "--dry-run")
	}
	next.must(restore(bob.Cluster.String(), alice.recoveryKey())...)

	store := t.TempDir()
	alice.must("backup", "set", "--new-key", key, "--store", store)
	alice.awaitCopies(3)
	next.awaitOutput("this key does not open the backups", restore(bob.Cluster.String(), alice.recoveryKey())...)
	next.awaitSuccess(restore(bob.Cluster.String(), key)...)
	next.must(restore(store, key)...)
	next.refuses("key", restore(store, alice.recoveryKey())...)

	// The status right after a new key waits for the full backups that it opens.
	third := filepath.Join(t.TempDir(), "third.key")
	alice.must("backup", "set", "--new-key", third)
	alice.says("confirm-key", "backup", "status")
	next.must(restore(store, third)...)
}
