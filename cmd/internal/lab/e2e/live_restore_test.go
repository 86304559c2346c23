package e2e_test

import (
	"encoding/json"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// runningCluster restores an archive into a healthy cluster whose state is wrong.
func (b binaries) runningCluster(t *testing.T) {
	f, peers := clusterWithPeers(t, b)
	archive := filepath.Join(t.TempDir(), "alice.rootd-snapshot")
	b.ctl(t, f.Members[1], "snapshot", "save", "--no-secrets", archive)
	state := readArchive(t, archive)
	saved := state.View().State().Contents().String()

	late := devices(t, 9, readPlanet(t, f.Members[0]), f.Members[0].UDP)[8]
	late.hello(t)
	for _, m := range f.Members {
		waitKnown(t, m, late.id.Address)
	}
	if _, err := f.Admin(0).SetSetting(deadline(t), "peer_expiry", "72h"); err != nil {
		t.Fatal(err)
	}
	refused := func(want, file string, args ...string) {
		t.Helper()
		p := procs.StartTest(t, procs.Command{Path: b.rootctl(), Args: append([]string{"snapshot", "restore", file, "--data-dir", f.Members[0].DataDir}, args...)})
		code, err := p.Wait(deadline(t))
		if err != nil || code != 1 || !strings.Contains(p.Output(), want) {
			t.Errorf("snapshot restore %q: exit code %d, %v, want %q:\n%s", args, code, err, want, p.Output())
		}
	}
	whole, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	cut := filepath.Join(t.TempDir(), "cut")
	if err := os.WriteFile(cut, whole[:len(whole)-600], 0o600); err != nil {
		t.Fatal(err)
	}
	wrong := f.contents(0, 1, 2)
	refused("backup is damaged", cut, "--yes")
	if _, err := f.Admin(1).Restore(deadline(t), strings.NewReader(string(whole[:len(whole)-600])), admin.RestoreOptions{}); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("truncated archive sent directly to the API: %v", err)
	}
	refused("not a terminal", archive)
	if out := b.ctl(t, f.Members[0], "snapshot", "restore", archive, "--dry-run"); !strings.Contains(out, "now 4, after 3") || !strings.Contains(out, "Nothing was changed") {
		t.Errorf("dry run:\n%s", out)
	}
	if got := f.contents(0, 1, 2); got != wrong {
		t.Fatal("a refused restore or a dry run changed the state")
	}

	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	out := b.ctl(t, f.Members[2], "snapshot", "restore", archive, "--yes") // works through any member
	t.Logf("rootctl snapshot restore:\n%s", out)
	if !strings.Contains(out, "3 known devices (4 before)") || !strings.Contains(out, "m1, m2, m3") {
		t.Errorf("output:\n%s", out)
	}
	if got := f.contents(0, 1, 2); got != saved {
		t.Errorf("contents %s, when it was saved %s", got, saved)
	}
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	for i, d := range peers { // clients keep working with their members
		if got := d.whois(t, peers[(i+1)%3].id.Address); got != peers[(i+1)%3].id.Identity {
			t.Errorf("WHOIS: %v", got)
		}
	}
	late.hello(t) // a peer that is missing from the archive is learned again
	for _, m := range f.Members {
		waitKnown(t, m, late.id.Address)
	}
	f.logShortened()

	// A member that was down during the restore catches up when it returns.
	f.Members[2].Kill()
	f.waitStatus(0, "m3", admin.StatusDown)
	refused("voters are down: m3", archive, "--yes")
	b.ctl(t, f.Members[0], "snapshot", "restore", archive, "--yes", "--force")
	f.start(2)
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	f.contents(0, 1, 2)
	f.restoreKilled(b, archive, 3)
	f.joinsRestored(b, archive)
}

// enlarge writes an archive of the same cluster with more peers, and with a network of many devices. It returns the ID of the network.
func enlarge(t *testing.T, from, to string, peers, devices int) vl2.NetworkID {
	t.Helper()
	m := readArchive(t, from)
	apply := func(c fsm.Command) {
		t.Helper()
		entry, err := fsm.Encode(c)
		if err != nil {
			t.Fatal(err)
		}
		fsm.Stamp(entry, m.View().State().Time)
		if r := m.Apply(&raft.Log{Index: m.View().State().Index + 1, Type: raft.LogCommand, Data: entry}).(fsm.Response); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	for i := 0; i < peers; i += fsm.MaxChanges {
		cs := make(fsm.Changes, fsm.MaxChanges)
		for j := range cs {
			cs[j] = fsm.Change{Address: vl1.Address(1<<36 + i + j), HasKey: true}
		}
		apply(cs)
	}
	id := vl2.MakeNetworkID(m.View().State().Cluster.Root.Address, 0xabcdef)
	apply(&fsm.Network{Op: network.NetworkCreate, Set: network.NetworkName, To: network.Network{ID: id, Name: "restored"}})
	for i := 0; i < devices; i += network.MaxDeviceChanges {
		cs := make(network.DeviceChanges, network.MaxDeviceChanges)
		for j := range cs {
			cs[j] = network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: vl1.Address(1<<36 + i + j), Authorized: true}}
		}
		apply(fsm.Devices{DeviceChanges: cs})
	}
	frozen, err := m.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Release()
	file, err := os.Create(to)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := snapshot.Write(file, snapshot.Describe(frozen), frozen.Write, snapshot.Secrets{}, snapshot.Seal{}); err != nil {
		t.Fatal(err)
	}
	return id
}

// readArchive returns a state machine with the state of an archive.
func readArchive(t *testing.T, path string) *fsm.FSM {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	a, err := snapshot.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	m, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Restore(io.NopCloser(a.State())); err != nil {
		t.Fatal(err)
	}
	return m
}

// logShortened waits until no member keeps the archive in its log.
func (f *fleet) logShortened() {
	f.Helper()
	eventually(f.T, "the log is short", func() bool {
		for i := range f.Members {
			s, err := f.Admin(i).Status(f.Context())
			if err != nil || s.Raft.SnapshotIndex == 0 {
				return false
			}
		}
		return true
	})
}

// joinsRestored: a member that joins right after a restore starts from a snapshot of the restored state. Its log has only later entries.
func (f *fleet) joinsRestored(b binaries, archive string) {
	f.Helper()
	var done struct {
		Index uint64 `json:"index"`
	}
	out := b.ctl(f.T, f.Members[0], "snapshot", "restore", archive, "--yes", "-o", "json")
	if err := json.Unmarshal([]byte(out), &done); err != nil || done.Index == 0 {
		f.Fatalf("%v:\n%s", err, out)
	}
	m := f.Grow()
	want := readArchive(f.T, archive).View().State().Contents().String()
	if got := f.contents(0, len(f.Members)-1); got != want {
		f.Errorf("contents %s, of the archive %s", got, want)
	}
	m.Kill()
	state, err := fsm.New(fsm.Options{})
	if err != nil {
		f.Fatal(err)
	}
	survey, err := replica.Examine(replica.Options{Dir: filepath.Join(m.DataDir, "raft"), FSM: state})
	if err != nil || survey.Snapshot < done.Index || survey.First != 0 && survey.First <= done.Index || state.RestoredAt() != 0 {
		f.Errorf("the restore is entry %d; the member that joined later has %+v, %v", done.Index, survey, err)
	}
	f.Logf("restored at entry %d; the new member has a snapshot at %d and a log from %d to %d", done.Index, survey.Snapshot, survey.First, survey.Last)
}

// TestLiveRestoreKilled interrupts ROOTD_KILLS restores into a running cluster. Run it with `make long NAME=kill-restore`.
func TestLiveRestoreKilled(t *testing.T) {
	kills, err := strconv.Atoi(os.Getenv("ROOTD_KILLS"))
	if err != nil {
		t.Skip("ROOTD_KILLS is not set: make long NAME=kill-restore; a few kills are in TestRestore")
	}
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	f, _ := clusterWithPeers(t, b)
	archive := filepath.Join(t.TempDir(), "alice.rootd-snapshot")
	b.ctl(t, f.Members[1], "snapshot", "save", "--no-secrets", archive)
	f.restoreKilled(b, archive, kills)
}

// restoreKilled kills processes while a large archive is written to the log: rootctl, the leader, a follower, rootctl and the leader, or
// all of them. Afterwards all members have either the whole archive or none of it.
func (f *fleet) restoreKilled(b binaries, archive string, kills int) {
	f.Helper()
	const many, devices = 50_000, 20_000
	large := filepath.Join(f.TempDir(), "large.rootd-snapshot")
	lan := enlarge(f.T, archive, large, many, devices)
	want := readArchive(f.T, large).View().State().Peers
	b.ctl(f.T, f.Members[0], "snapshot", "restore", archive, "--yes")
	few := f.contents(0, 1, 2)
	victims := []string{"rootctl", "leader", "follower", "rootctl and leader", "everything"}
	outcome := map[string][2]int{} // rounds that restored nothing, and everything
	patience := 3 * time.Second
	for round := range kills {
		p := procs.StartTest(f.T, procs.Command{Path: b.rootctl(), Args: []string{"snapshot", "restore", large, "--yes", "--data-dir", f.Members[round%3].DataDir}})
		began := time.Now()
		select {
		case <-p.Done():
			patience = time.Since(began)
		case <-time.After(rand.N(patience)):
		}
		victim := victims[round%len(victims)]
		f.killVictim(victim, p)
		_, _ = p.Wait(deadline(f.T)) // rootctl may fail here
		for i, m := range f.Members {
			if !m.Running() {
				f.start(i)
			}
		}
		f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
		n := outcome[victim]
		if f.contents(0, 1, 2) == few {
			n[0]++
		} else {
			n[1]++
			s, err := f.Admin(0).Status(f.Context())
			if err != nil {
				f.Fatal(err)
			}
			// The network has another revision than in the archive, so the contents differ.
			if is, err := f.Admin(0).ShowNetwork(f.Context(), lan); err != nil || is.Authorized != devices || s.Peers.Known != want {
				f.Fatalf("round %d, %s killed: %d of %d peers, network %+v, %v", round, victim, s.Peers.Known, want, is, err)
			}
			if _, err := f.Admin(0).DeleteNetwork(deadline(f.T), lan); err != nil {
				f.Fatal(err)
			}
			b.ctl(f.T, f.Members[0], "snapshot", "restore", archive, "--yes", "--force")
			if got := f.contents(0, 1, 2); got != few {
				f.Fatalf("round %d: contents %s, before %s", round, got, few)
			}
		}
		outcome[victim] = n
	}
	for _, v := range victims {
		f.Logf("%s killed: %d times nothing was restored, %d times all", v, outcome[v][0], outcome[v][1])
	}
}

// killVictim kills the named processes with SIGKILL.
func (f *fleet) killVictim(victim string, tool *procs.Process) {
	f.Helper()
	leader := f.leader(0, "")
	switch victim {
	case "leader":
		f.Members[leader].Kill()
	case "follower":
		f.Members[(leader+1+rand.IntN(2))%3].Kill()
	case "rootctl and leader":
		f.Members[leader].Kill()
		tool.Kill()
	case "everything":
		for _, m := range f.Members {
			m.Kill()
		}
		tool.Kill()
	default:
		tool.Kill()
	}
}
