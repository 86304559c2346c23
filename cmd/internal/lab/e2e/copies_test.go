package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// holder is where a copy lies, and how a test harms it.
type holder struct {
	source []string // BACKUP and its flags
	files  func() map[string][]byte
	put    func(name string, content []byte) // nil removes the file
	away   func(bool)
}

// copyStory is a cluster of one member, whose recovery key is off the server, and one copy of it.
type copyStory struct {
	*testing.T
	holder
	alice   *machine
	key     string
	devices vl1.Address // how many were authorized
}

func newCopyStory(t *testing.T) *copyStory {
	t.Helper()
	s := &copyStory{T: t, alice: firstMember(t, "alice"), key: filepath.Join(t.TempDir(), "recovery.key")}
	s.alice.must("network", "create", "hidden-home")
	s.alice.says("recovery.key is still on this server", "status")
	s.alice.refuses("lost with the server", "backup", "confirm-key", s.alice.recoveryKey())
	if err := os.Rename(s.alice.recoveryKey(), s.key); err != nil {
		t.Fatal(err)
	}
	s.alice.says("no operator has confirmed a copy", "status")
	s.alice.must("backup", "confirm-key", s.key)
	if output := s.alice.must("status"); strings.Contains(output, "recovery.key") || strings.Contains(output, "recovery key") {
		t.Errorf("status still asks for the key:\n%s", output)
	}
	return s
}

func filesIn(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	if err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			all[path], err = os.ReadFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			delete(all, path) // it was being written
			return nil
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

func putFile(t *testing.T, path string, content []byte) {
	t.Helper()
	err := os.RemoveAll(path)
	if content != nil {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestCopyInSeaweedFS(t *testing.T) {
	t.Parallel()
	needProcesses(t)
	store, s := startSeaweed(t), newCopyStory(t)
	s.holder = holder{
		source: append([]string{"s3://backups/copy"}, store.flags...), away: store.away.Store,
		files: func() map[string][]byte { return store.files(t, "copy/") },
		put:   func(name string, content []byte) { store.put(t, name, content) },
	}
	s.alice.must(append([]string{"backup", "set", "--store"}, s.source...)...)
	s.commonFaults()

	store.cutsList.Store(true)
	s.alice.refuses("lists only a part", "backup", "status")
	s.spare().refuses("lists only a part", s.dryRun()...)
	store.cutsList.Store(false)
	s.statusIsTrue()

	// A trial that reaches only the store, and the real server after it.
	s.alice.Kill()
	before := s.files()
	trial := s.restore("trial")
	trial.must("network", "create", "only-a-trial")
	trial.awaitSuccess("backup", "status")
	trial.Kill()
	after := s.files()
	for name, content := range before {
		if !bytes.Equal(after[name], content) {
			t.Errorf("the trial has changed %s", name)
		}
	}
	s.alice.start()
	s.change()
	s.settleTwoHistories("has network only-a-trial")
}

func TestCopyAtTheSecondCluster(t *testing.T) {
	t.Parallel()
	s := newCopyStory(t)
	early, recipient := filepath.Join(t.TempDir(), "early.rootd"), s.backupStatus().Recipients[0]
	bob := newSecondCluster(t, s.alice)
	s.holder = holder{
		source: []string{bob.Cluster.String()},
		files:  func() map[string][]byte { return filesIn(t, filepath.Join(bob.DataDir, datadir.DirPartner)) },
		put:    func(name string, content []byte) { putFile(t, name, content) },
		away: func(away bool) {
			if bob.Kill(); !away {
				bob.start()
			}
		},
	}
	s.commonFaults()
	bob.awaitSuccess("backup", "status")
	s.spare().says(bob.status().Cluster.ID, "restore", s.alice.Cluster.String(), "--archive-key", s.key, "--dry-run", "--force",
		"--endpoint", "127.0.0.1:9") // the same key accepts Bob's root

	// A trial that reaches Bob but not Alice: its archive has an address that Alice has left. Bob's copy would show the new one.
	s.alice.must("snapshot", "save", early, "-r", recipient)
	s.alice.moveTo(s.alice.freePort(), s.alice.freePort())
	trial := s.spare()
	dryRun := trial.at("restore", early, "--archive-key", s.key, "--only-this-backup", "--dry-run")
	trial.awaitOutput("but its second cluster bob does", dryRun...)

	// The lost server comes back after a restore. Neither Bob nor a later restore takes it for the cluster.
	s.statusIsTrue()
	lost := s.alice
	lost.Kill()
	s.alice = s.restore("next")
	s.change()
	s.statusIsTrue()
	s.spare().says("If that was only a trial, use --history", s.dryRun()...)
	if err := lost.Start(); err != nil {
		t.Fatal(err)
	}
	refused := regexp.MustCompile("epoch is over|was restored elsewhere") // by the new cluster, or by Bob
	lost.await(func(context.Context) error {
		if output := lost.Process().Output(); !refused.MatchString(output) {
			return fmt.Errorf("the old server is not refused:\n%s", output)
		}
		return nil
	})
	s.statusIsTrue()
}

// commonFaults deals what can happen to any copy.
func (s *copyStory) commonFaults() {
	s.change()
	s.statusIsTrue()
	for name, content := range s.files() {
		for _, word := range []string{"hidden-home", firstDevice.String(), string(firstDevice.Append(nil)), s.alice.status().Address.String()} {
			if bytes.Contains(content, []byte(word)) {
				s.Errorf("%q can be read in %s", word, name)
			}
		}
	}
	s.drill("the backup has every change of the running cluster", s.source...)
	if strings.HasPrefix(s.source[0], "s3://") {
		s.drill(s.source[0] + " of ") // it finds the store and its credentials by itself
	} else {
		s.drill("the cluster has no store")
	}
	s.alice.says(s.backupStatus().Current.Name, append([]string{"backup", "list"}, s.source...)...)

	// Files are lost, and come back late.
	s.change()
	s.statusIsTrue()
	for _, lost := range []string{".changes", ""} {
		removed := s.files()
		maps.DeleteFunc(removed, func(name string, _ []byte) bool { return !strings.HasSuffix(name, lost) })
		for name := range removed {
			s.put(name, nil)
		}
		s.change()
		s.spare().awaitOutput(s.alice.status().Cluster.Contents, s.dryRun()...) // by itself: nobody has asked for the status
		for name, content := range removed {
			s.put(name, content)
		}
		s.statusIsTrue()
	}

	s.away(true)
	s.change()
	s.alice.refuses("no backup is known to survive", "backup", "status")
	s.away(false)
	s.statusIsTrue()

	// The server goes back to a snapshot of its machine.
	s.alice.Kill()
	image := filesIn(s.T, s.alice.DataDir)
	s.alice.start()
	s.alice.must("network", "create", "abandoned")
	s.statusIsTrue()
	s.alice.Kill()
	putFile(s.T, s.alice.DataDir, nil)
	for path, content := range image {
		putFile(s.T, path, append([]byte{}, content...))
	}
	s.alice.start()
	s.change()
	s.settleTwoHistories("has network abandoned")
}

func (s *copyStory) change() {
	s.Helper()
	s.alice.must("network", "device", "authorize", "hidden-home", (firstDevice + s.devices).String())
	s.devices++
}

func (s *copyStory) spare() *machine { return newMachine(s.T, "spare") }

func (s *copyStory) dryRun() []string {
	return slices.Concat([]string{"restore"}, s.source, []string{"--archive-key", s.key, "--endpoint", "127.0.0.1:9", "--dry-run", "--force"})
}

func (s *copyStory) restore(name string) *machine {
	s.Helper()
	m := newMachine(s.T, name)
	m.must(m.at(slices.Concat([]string{"restore"}, s.source, []string{"--archive-key", s.key})...)...)
	m.start()
	return m
}

func (s *copyStory) backupStatus() *admin.BackupStatus {
	s.Helper()
	status, err := s.alice.admin().BackupStatus(s.Context())
	if err != nil {
		s.Fatal(err)
	}
	return status
}

// statusIsTrue waits for a status without warnings. Then a restore must give the present state, also at the time that the status names.
func (s *copyStory) statusIsTrue() {
	s.Helper()
	var status admin.BackupStatus
	s.alice.await(func(ctx context.Context) error {
		output, err := s.alice.command(ctx, "backup", "status", "-o", "json").Output()
		if err != nil {
			return fmt.Errorf("%w: %s", err, output)
		}
		return json.Unmarshal(output, &status)
	})
	contents, spare := s.alice.status().Cluster.Contents, s.spare()
	spare.says(contents, s.dryRun()...)
	spare.says(contents, append(s.dryRun(), "--at", backup.ExactTime(status.Restorable.To.UnixMilli()))...)
}

// drill runs a drill on the member, which has no recovery key.
func (s *copyStory) drill(want string, args ...string) {
	s.Helper()
	output, _ := s.alice.run(append([]string{"snapshot", "drill", "--members", "1"}, args...)...)
	if !strings.Contains(output, want) && !strings.Contains(output, "make a network") { // some machines allow no namespace
		s.Fatalf("the drill does not say %q:\n%s", want, output)
	}
}

// settleTwoHistories checks that the cluster reports the other history by itself, and that a restore waits for the operator's choice.
func (s *copyStory) settleTwoHistories(differs string) {
	s.Helper()
	s.alice.awaitOutput("has a second history", "status")
	s.alice.refuses("has a second history", "backup", "status")
	other := regexp.MustCompile(`rootctl backup abandon (\w+)`).FindStringSubmatch(s.alice.must("status"))[1]
	spare := s.spare()
	spare.awaitOutput("it is not known which is the real one", s.dryRun()...)
	spare.refuses(differs, s.dryRun()...)
	s.drill("it is not known which is the real one", s.source...)
	s.drill("lacks changes of the running cluster", append(slices.Clone(s.source), "--history", other)...)
	spare.awaitOutput(s.alice.status().Cluster.Contents, append(s.dryRun(), "--history", s.backupStatus().Current.Name)...)
	s.alice.must("backup", "abandon", other)
	s.statusIsTrue()
	spare.says("because it has replaced the others", s.dryRun()...)
}

// TestArchivesProveTheirOrigin gives a changed, a foreign and a renamed archive to verify, restore and drill, alone and in a store.
func TestArchivesProveTheirOrigin(t *testing.T) {
	t.Parallel()
	s, store, forger := newCopyStory(t), t.TempDir(), firstMember(t, "alice")
	s.source = []string{store}
	s.alice.must("backup", "set", "--store", store)
	s.alice.awaitCopies(2)
	archives, _ := filepath.Glob(filepath.Join(store, "*.rootd"))
	genuine, spare := filesIn(t, store)[archives[0]], s.spare()
	spare.says("signed by your root", "snapshot", "verify", archives[0], "--archive-key", s.key)
	spare.refuses("name its key", "snapshot", "inspect", archives[0])
	s.drill("passed", archives[0])
	forger.must("backup", "set", "--store", store)
	forger.awaitCopies(2)
	s.drill("the backup has every change of the running cluster", store) // it takes its own cluster from a shared store

	name := filepath.Base(archives[0])
	foreign := filepath.Join(t.TempDir(), name)
	forger.must("snapshot", "save", foreign, "-r", s.backupStatus().Recipients[0]) // the public key is no secret
	changed := bytes.Clone(genuine)
	changed[len(changed)/2] ^= 1
	for _, c := range []struct {
		name, says string
		content    []byte
	}{
		{name, "damaged", changed},
		{name, "not genuine", filesIn(t, filepath.Dir(foreign))[foreign]},
		{"by-hand.rootd", "was never given to that root", filesIn(t, filepath.Dir(foreign))[foreign]},
		{regexp.MustCompile(`-i\d+\.`).ReplaceAllString(name, "-i99999."), "it was renamed", genuine},
	} {
		file := filepath.Join(t.TempDir(), c.name)
		putFile(t, file, c.content)
		spare.refuses(c.says, "snapshot", "verify", file, "--archive-key", s.key)
		for _, source := range []string{file, filepath.Dir(file)} {
			spare.refuses(c.says, "restore", source, "--archive-key", s.key, "--endpoint", "127.0.0.1:9", "--dry-run", "--force")
			spare.refuses(c.says, "snapshot", "drill", source, "--archive-key", s.key)
		}
	}

	copied := t.TempDir() // as by cp store/*
	putFile(t, filepath.Join(copied, name), genuine)
	s.source = []string{copied}
	spare.refuses("the hidden folder .changes is missing", s.dryRun()...)
}

// TestRestoreSeesTheSituation runs the same command in a running cluster, on a survivor, and on a member with a damaged log.
func TestRestoreSeesTheSituation(t *testing.T) {
	t.Parallel()
	m := firstMember(t, "alice")
	newMachine(t, "empty").refuses("BACKUP is missing", "restore")
	m.must("network", "create", "home")
	m.must("network", "device", "authorize", "home", firstDevice.String())
	m.awaitCopies(1)
	moment := regexp.MustCompile(`\d{4}-\S+ \S+\.\d{3}Z`)
	output, _ := m.run("backup", "status") // it warns that no copy survives
	m.must("network", "delete", "home", "--yes")
	m.awaitCopies(1)
	m.refuses("--endpoint does not apply to a running cluster", "restore", "--at", "now", "--endpoint", "127.0.0.1:9")
	m.says("the cluster is running", "restore", "--network", "home", "--at", moment.FindString(output), "--yes")
	m.hasAuthorized(firstDevice)

	m.awaitCopies(1)
	own := filepath.Join(m.DataDir, datadir.DirBackups)
	m.says("Nothing was changed", "restore", "--from", own, "--dry-run")
	m.refuses("is a store, not a file", "snapshot", "verify", own)
	firstMember(t, "fresh").refuses("move that directory away", "restore", own, "--archive-key", m.recoveryKey(), "--yes")
	m.Kill()
	m.refuses("start rootd", "restore", "--yes")
	putFile(t, filepath.Join(m.DataDir, datadir.DirRaft), nil)
	m.says("the log of this server is damaged", "restore", "--yes")
	m.start()
	m.hasAuthorized(firstDevice)

	second := newMachine(t, "second")
	second.must(second.at("join", m.token())...)
	second.start()
	m.awaitSuccess("member", "promote", "second")
	second.await(func(context.Context) error {
		if output := second.must("member", "list"); !regexp.MustCompile(`second\*? .* voter `).MatchString(output) {
			return errors.New(output)
		}
		return nil
	})
	m.Kill()
	second.awaitOutput("runs without a quorum", "restore", "--dry-run")
	second.Kill()
	second.refuses("only into a running cluster", "restore", "--at", "5 minutes ago", "--yes")
	second.says("is the only server of the cluster", "restore", "--yes")
	second.start()
	second.hasAuthorized(firstDevice)
}
