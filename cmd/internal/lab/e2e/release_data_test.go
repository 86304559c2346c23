package e2e_test

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// TestWriteReleaseData lets the programs of a release write the test data that later versions must open. The result is a tar file with
// the data directory of a killed member, data/, and an archive of its last state, archive.rootd. TestDataOfLevel4 reads it.
func TestWriteReleaseData(t *testing.T) {
	release, file := os.Getenv("ROOTD_RELEASE"), os.Getenv("ROOTD_RELEASE_DATA")
	if release == "" || file == "" {
		t.Skip("writes test data: make release-data")
	}
	testenv.Program(t, "pebble")
	dir := t.TempDir()
	s := &site{bin: binaries{release}}
	s.fleet = newFleet(t, s.bin.rootd(), func(m *procs.Member) {
		m.DataDir = filepath.Join(dir, "data")
		m.TCP = freePort(t).String()
	})
	member := s.Members[0]
	s.ctl("backup", "set", "--off") // for now: encrypted changes do not compress

	// The snapshot gets the first changes. A restore is the only command that writes one.
	s.fillNetwork()
	s.fillDocuments()
	earlier := filepath.Join(t.TempDir(), "earlier.rootd")
	s.ctl("snapshot", "save", earlier, "--no-secrets")
	s.ctl("snapshot", "restore", earlier, "--yes", "--force")
	eventually(t, "the member writes a snapshot", func() bool { return status(t, member).Raft.SnapshotIndex > 0 })

	// A clean stop moves the next changes into raft.db.
	s.createNetwork("office")
	s.ctl("network", "device", "authorize", "office", "8a00000003")
	if err := member.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	recipient := s.backupRecipient()
	member.Args = append(member.Args, "-backup-store", t.TempDir(), "-backup-recipients", recipient)
	startAndWait(t, member)

	// The last changes are only in the journal.
	s.addSecondCluster()
	s.ctl("backup", "set", "--keep-last", "9")
	s.waitForBackups()
	s.ctl("api-token", "create", "late")
	s.ctl("network", "device", "deauthorize", "home", "8a00000002")
	s.ctl("config", "set", "keep_alive", "5h")
	s.waitForBackups()
	archive, err := s.command("snapshot", "save", "-", "--recipient", recipient).Output() // a file would add an entry to the log
	member.Kill()
	if err != nil {
		t.Fatalf("snapshot save: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "archive.rootd"), archive, 0o600); err != nil {
		t.Fatal(err)
	}
	pack := exec.CommandContext(t.Context(), "tar", "--create", "--gzip", "--numeric-owner", "--file", file, "--directory", dir,
		"data", "archive.rootd")
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("pack the data: %v\n%s", err, out)
	}
}

// fillNetwork creates the network home, with rules, services, and devices that are authorized or wait.
func (s *site) fillNetwork() {
	s.Helper()
	s.home = s.createNetwork("home")
	rules := filepath.Join(s.TempDir(), "rules")
	if err := os.WriteFile(rules, []byte("tag role id 1 enum 7 admin; drop dport 23; accept;"), 0o600); err != nil {
		s.Fatal(err)
	}
	s.ctl("network", "rules", "set", "home", rules, "--yes")
	s.ctl("network", "service", "add", "home", "dns")
	s.ctl("network", "record", "add", "home", "nas A 10.0.0.7", "--yes")
	s.ctl("network", "device", "authorize", "home", "8a00000001", "8a00000002")
	s.ctl("network", "device", "name", "home", "8a00000001", "laptop")
	s.asking(s.home, 3)
	s.ctl("access", "deny", "8b00000001", "--yes")
	s.ctl("token", "create", "--uses", "5", "--note", "five machines")
}

// fillDocuments writes every kind of document, except those of the second cluster and of backup.store.
func (s *site) fillDocuments() {
	s.Helper()
	const certificateSeconds = 90 * 24 * 60 * 60
	s.addProvider()
	s.ctl("sign-in", "network", "home", "--domain", "example.net")
	authority := startAuthority(s.T, netip.MustParseAddrPort(s.Members[0].TCP).Port(), certificateSeconds)
	s.ctl("pages", "set", siteName, "--acme-directory", authority.directory, "--acme-root", authority.root)
	s.ctl("api-token", "create", "monitor")
	s.ctl("network", "invite", "home", "--note", "for Ben")
	s.ctl("geo", "set", "../../../../geo/mmdb/testdata/GeoLite2-City-Test.mmdb")

	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Cleanup(receiver.Close)
	s.ctl("webhook", "add", "chat", receiver.URL)

	foreign := newFleet(s.T, s.bin.rootd())
	s.ctl("upstream", "set", foreign.Members[0].DataDir)

	if _, err := s.Admin(0).NoteDrill(s.Context(), admin.Drill{}); err != nil {
		s.Fatal(err)
	}
}

// backupRecipient returns the public half of the member's recovery key.
func (s *site) backupRecipient() string {
	s.Helper()
	recipient, err := backup.RecoveryKey(filepath.Join(s.Members[0].DataDir, datadir.FileRecoveryKey))
	if err != nil {
		s.Fatal(err)
	}
	return recipient
}

func (s *site) addSecondCluster() {
	s.Helper()
	var made struct{ Token string }
	s.decode(&made, "token", "create", "--second-cluster")
	bob := procs.MemberTest(s.T, s.bin.rootd())
	if err := bob.Join(s.Context(), s.bin.rootctl(), "bob", made.Token); err != nil {
		s.Fatal(err)
	}
	startAndWait(s.T, bob)
}

// waitForBackups waits until the own disk, the store and the second cluster each have an archive and all changes.
func (s *site) waitForBackups() {
	s.Helper()
	client := s.Admin(0)
	isBehind := func(c admin.BackupCopy) bool { return c.Archive.IsZero() || c.Behind != 0 || c.Problem != "" }
	eventually(s.T, "the backups are complete", func() bool {
		backups, err := client.BackupStatus(s.Context())
		return err == nil && len(backups.Copies) == 3 && !slices.ContainsFunc(backups.Copies, isBehind)
	})
}
