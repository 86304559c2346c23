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

	"github.com/oauth2-proxy/mockoidc"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/stored"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

// TestWriteReleaseData lets the programs of a release write the test data that later versions must open. The result is a tar file with
// the data directory of a killed member, data/, its store, store/, an archive of its last state, archive.rootd, and a list of the fields
// in that state. Tests such as TestDataOfLevel8 read it.
func TestWriteReleaseData(t *testing.T) {
	release, file := os.Getenv("ROOTD_RELEASE"), os.Getenv("ROOTD_RELEASE_DATA")
	if release == "" || file == "" {
		t.Skip("writes test data: make long NAME=release-data")
	}
	bin, inside := isolated(t, []string{"pebble"}, func() string { return release }) // a member probes the targets of its services
	if !inside {
		return
	}
	dir := t.TempDir()
	s := &site{bin: bin}
	s.fleet = newFleet(t, s.bin.rootd(), func(m *procs.Member) {
		m.DataDir = filepath.Join(dir, "data")
		m.TCP = freePort(t).String()
		m.Args = append(m.Args, "-position", "52.37,4.89")
	})
	member := s.Members[0]
	s.ctl("backup", "set", "--off") // for now: encrypted changes do not compress

	// The snapshot gets the first changes. A restore is the only command that writes one.
	waiting := s.fillNetwork()
	provider := s.fillDocuments()
	s.fillLab()
	s.fillShop()
	s.fillMembers()
	s.signIn(provider, waiting[0], "ann")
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
	member.Args = append(member.Args, "-backup-store", filepath.Join(dir, "store"), "-backup-recipients", recipient)
	startAndWait(t, member)

	// Only archives have the endpoints of devices. So those must be in the log before backups are turned on.
	for _, d := range waiting {
		s.asksAgain(d)
	}

	// The last changes are only in the journal.
	s.addSecondCluster()
	s.ctl("backup", "set", "--keep-last", "9")
	s.waitForBackups()
	s.ctl("api-token", "create", "late")
	s.takeAccess("network device deauthorize home 8a00000002")
	s.ctl("config", "set", "keep_alive", "4h")
	s.ctl("config", "set", "keep_alive", "5h")
	s.signIn(provider, waiting[1], "ben")
	_, invitation := s.invite("--note", "for the phone", "--for", "30d", "--ephemeral", "--bridge", "--tag", "role=admin", "--capability", "ssh")
	s.visitor(0).gets(http.StatusOK, "as phone", "POST "+invitation+"/redeem", deviceForm(s.asksAgain(waiting[2]), "host", "phone"))
	s.ctl("person", "shut-out", "eve@example.net", "--in-advance")
	s.ctl("network", "set", "lab", "--add-route", "internet through pi2 for staff", "--yes")
	if s.featureLevel() >= network.BlockLevel {
		s.fillLevel8(waiting[5])
	}
	s.endRights(waiting[3], waiting[4])
	if t.Failed() {
		return
	}
	s.waitForBackups()
	archive, err := s.command("snapshot", "save", "-", "--recipient", recipient).Output() // a file would add an entry to the log
	member.Kill()
	if err != nil {
		t.Fatalf("snapshot save: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "archive.rootd"), archive, 0o600); err != nil {
		t.Fatal(err)
	}
	writeFields(t, dir)
	pack := exec.CommandContext(t.Context(), "tar", "--create", "--gzip", "--numeric-owner", "--file", file, "--directory", dir,
		"--exclude", "data/programs", // the restart has kept a copy of rootd
		"data", "store", "archive.rootd", stored.File)
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("pack the data: %v\n%s", err, out)
	}
}

// fillNetwork creates the network home, with rules, services, and devices that are authorized or wait.
func (s *site) fillNetwork() (waiting []*device) {
	s.Helper()
	s.home = s.createNetwork("home")
	rules := filepath.Join(s.TempDir(), "rules")
	if err := os.WriteFile(rules, []byte("tag role id 1 enum 7 admin; cap ssh id 1 accept dport 22;; drop dport 23; accept;"), 0o600); err != nil {
		s.Fatal(err)
	}
	s.ctl("network", "rules", "set", "home", rules, "--yes")
	s.ctl("network", "service", "add", "home", "dns")
	s.ctl("network", "record", "add", "home", "nas A 10.0.0.7", "--yes")
	s.ctl("network", "device", "authorize", "home", "8a00000001", "8a00000002")
	s.ctl("network", "device", "name", "home", "8a00000001", "laptop")
	waiting = s.asking(s.home, 7)
	s.ctl("access", "deny", "8b00000001", "--note", "stolen", "--yes")
	s.ctl("token", "create", "--uses", "5", "--note", "five machines")
	return waiting
}

func (s *site) featureLevel() uint16 {
	s.Helper()
	members, err := s.Admin(0).Members(s.Context())
	if err != nil {
		s.Fatal(err)
	}
	return members.Members[0].Feature
}

const labPolicy = "tag role is staff or guest\nstaff reaches printer on tcp/9100\nstaff reaches 192.168.7.0/24 and internet\n"

// fillLab creates the network lab, with a policy and two gateways.
func (s *site) fillLab() {
	s.Helper()
	s.createNetwork("lab")
	for name, address := range map[string]string{"pi1": "8c00000001", "pi2": "8c00000002", "desk": "8c00000003", "printer": "8c00000004"} {
		s.ctl("network", "device", "authorize", "lab", address)
		s.ctl("network", "device", "name", "lab", address, name)
	}
	s.ctl("network", "set", "lab", "--add-route", "192.168.7.0/24 through pi1 or pi2", "--yes")
	s.ctl("network", "rules", "set", "lab", saved(s.T, labPolicy), "--yes")
	s.ctl("network", "device", "set", "lab", "desk", "--tag", "role=staff")
}

// asksAgain lets a device ask for the network home, also after a restart of the member.
func (s *site) asksAgain(d *device) *device {
	s.Helper()
	d.hello(s.T)
	d.join(s.T, s.home)
	return d
}

// signIn gives a person an account, and their device a grant.
func (s *site) signIn(provider *mockoidc.MockOIDC, d *device, person string) {
	s.Helper()
	provider.QueueUser(account(person, "staff"))
	s.visitor(0).gets(http.StatusOK, person+"-laptop", "POST "+s.signInPage(s.asksAgain(d)), form("name", person+"-laptop"))
}

// fillDocuments writes every kind of document, except those of the second cluster and of backup.store.
func (s *site) fillDocuments() *mockoidc.MockOIDC {
	s.Helper()
	const certificateSeconds = 90 * 24 * 60 * 60
	provider := s.addProvider()
	s.ctl("sign-in", "network", "home", "--domain", "example.net", "--group", "staff")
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
	return provider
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
