package rootctl

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
)

// logWaiter waits for a state that only needs the members to exchange entries of the log.
var logWaiter = testenv.Waiter{Limit: 30 * time.Second, Pause: 100 * time.Millisecond}

// builds sets the binaries that the fleet file's upgrade and rollback commands install.
func (h *operator) builds(upgrade, rollback string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.build = map[string]string{"upgrade": upgrade, "rollback": rollback}
}

// must runs rootctl and checks its exit code and a part of its output.
func (h *operator) must(code int, want string, args ...string) {
	h.Helper()
	if got, out := h.run(0, args...); got != code || !strings.Contains(out, want) {
		h.Fatalf("rootctl %s: exit code %d, want %d with %q:\n%s", strings.Join(args, " "), got, code, want, out)
	}
}

// equal waits until all members have the same applied index and the same state. It fails if a member reports a problem with its state.
// Raft counts an entry as applied before the state machine has processed it, so a member may lag for a moment.
func (h *operator) equal(when string) {
	h.Helper()
	// The index keeps growing, so many tries can miss the moment in which it is the same at all members.
	testenv.Waiter{Limit: logWaiter.Limit, Pause: 20 * time.Millisecond}.NoError(h, func() error {
		var seen []string
		index := map[uint64]bool{}
		contents := map[string]bool{}
		for i := range h.Members {
			s, err := h.Admin(i).Status(h.ctx)
			if err != nil {
				seen = append(seen, err.Error())
				index[uint64(i)] = true // no agreement
				continue
			}
			for _, p := range s.Problems {
				if strings.Contains(p, "state") {
					h.Fatalf("%s: %s: %s", when, s.Name, p)
				}
			}
			index[s.Raft.AppliedIndex], contents[s.Cluster.Contents] = true, true
			seen = append(seen, fmt.Sprintf("%s has %.8s at %d", s.Name, s.Cluster.Contents, s.Raft.AppliedIndex))
		}
		if len(index) != 1 || len(contents) != 1 {
			return fmt.Errorf("%s: the members differ in their index or state: %v", when, seen)
		}
		h.Logf("%s: %s", when, seen[0])
		return nil
	})
}

// leads moves leadership to a member.
func (h *operator) leads(name string) {
	h.Helper()
	logWaiter.NoError(h, func() error {
		all, err := h.Admin(0).Members(h.ctx)
		if err == nil && all.Leader == name {
			return nil
		}
		if err == nil && all.Leader != "" {
			_, err = h.Admin(0).TransferLeadership(h.ctx, name)
		}
		return errors.Join(fmt.Errorf("%s does not lead", name), err)
	})
}

// notes waits until the setting last_note exceeds n, and returns its value.
func (h *operator) notes(n int) int {
	h.Helper()
	var last int
	logWaiter.NoError(h, func() error {
		all, err := h.Admin(0).Settings(h.ctx)
		for _, s := range all {
			if s.Key == "last_note" {
				last, err = strconv.Atoi(s.Value)
			}
		}
		if err == nil && last > n {
			return nil
		}
		return errors.Join(fmt.Errorf("no note after %d", n), err)
	})
	return last
}

// grow adds some peers to the state.
func (h *operator) grow() {
	h.Helper()
	ids, err := identities()
	if err != nil {
		h.Fatal(err)
	}
	var public []vl1.Identity
	for _, id := range ids {
		public = append(public, id.Identity)
	}
	if _, err := h.Admin(1).ImportPeers(h.ctx, public); err != nil {
		h.Fatal(err)
	}
}

// TestNextVersion upgrades a cluster to a version with a higher feature level, rolls it back, and upgrades it again. It uses rootctl
// upgrade and two real builds. Members of both versions must have the same state. New features are refused until the new level is in use.
// After that, the older version no longer starts.
func TestNextVersion(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	next, nextctl := next.build(t, "rootd"), next.build(t, "rootctl")
	h := startOperator(t, 0)
	fleet := h.fleet("60s")
	h.waitHealthy(fleet)
	h.grow()
	h.builds(next, h.Rootd)
	at := func(i int, args ...string) []string { return append(args, "--data-dir", h.Members[i].DataDir) }

	h.must(0, "alice/m2: devel -> next", "upgrade", "--fleet", fleet, "--yes", "--canary", "m2", "--to", "next", "--save", "")
	h.mixed(at, nextctl)
	h.must(0, "alice/m2: next -> devel", "upgrade", "--fleet", fleet, "--yes", "--rollback", "--save", "")
	h.equal("rolled back")

	h.must(0, "upgrade: 4 servers", "upgrade", "--fleet", fleet, "--yes", "--save", "")
	h.equal("not finalized")
	h.must(1, withLevels("needs {next}, the cluster uses {this}"), at(0, "config", "set", "last_note", "5")...)
	h.must(0, withLevels("feature level {this} -> {next}"), at(0, "upgrade", "finalize")...)
	n := h.notes(h.notes(0) + 2)
	h.equal("finalized")
	h.must(0, "", at(0, "config", "set", "last_note", strconv.Itoa(n+1000))...)
	h.notes(n + 1000)
	h.must(1, "the older version cannot serve it", "upgrade", "--fleet", fleet, "--yes", "--rollback", "--save", "")
	h.must(1, "cannot be lowered", at(0, "config", "set", "feature_level", withLevels("{this}"))...)
	h.older(at, nextctl)
}

// mixed checks a cluster in which only m2 runs the next version.
func (h *operator) mixed(at func(int, ...string) []string, nextctl string) {
	h.Helper()
	h.must(0, withLevels("next     {next}"), at(0, "upgrade", "status")...)
	for i := range h.Members { // the old members lack the setting; the new one reports the level that it needs
		why := `there is no setting "last_note"`
		if i == 1 {
			why = withLevels("setting last_note needs {next}, the cluster uses {this}: rootctl upgrade finalize")
		}
		h.must(1, why, at(i, "config", "set", "last_note", "5")...)
		h.must(1, withLevels("understands {this}, not {next}: upgrade it, or remove it"), at(i, "config", "set", "feature_level", withLevels("{next}"))...)
		h.must(1, "no higher level is supported by", at(i, "upgrade", "finalize")...)
	}
	h.leads("m2")
	if err := h.Members[1].Process().WaitOutput(h.ctx, withLevels("a note entry needs {next}, the cluster uses {this}: rootctl upgrade finalize")); err != nil {
		h.Error(err)
	}
	h.must(0, "", at(0, "config", "set", "keep_alive", "5h")...)
	h.equal("the next version leads")

	// The old version must read its log from disk, an archive of the new version, and a snapshot from the new leader.
	h.Members[2].Kill()
	h.Start(h.Members[2])
	h.equal("an old member was killed")
	archive := filepath.Join(h.dir, "mixed.rootd")
	save := exec.CommandContext(h.ctx, nextctl, at(1, "snapshot", "save", archive, "--no-secrets")...)
	if out, err := save.CombinedOutput(); err != nil {
		h.Fatalf("%v: %s", err, out)
	}
	h.must(0, "", "snapshot", "verify", archive)
	h.must(0, "restored", at(1, "snapshot", "restore", archive, "--yes", "--force")...) // after that the leader's log begins with a snapshot
	m := h.Machine("m4")
	if out, err := h.join(m, h.Token(0)); err != nil {
		h.Fatalf("%v\n%s", err, out)
	}
	h.Start(m)
	h.Members = append(h.Members, m)
	h.WaitNames("m1", "m2", "m3", "m4")
	h.equal("an old member has joined")
	if err := m.Process().WaitOutput(h.ctx, "Installed remote snapshot"); err != nil {
		h.Error(err)
	}
}

// compacted waits for a member that has a snapshot after the given index.
func (h *operator) compacted(index uint64) *procs.Member {
	h.Helper()
	var found *procs.Member
	logWaiter.NoError(h, func() error {
		for i, m := range h.Members {
			if s, err := h.Admin(i).Status(h.ctx); err == nil && s.Raft.SnapshotIndex > index {
				found = m
				return nil
			}
		}
		return fmt.Errorf("no member has a snapshot after %d", index)
	})
	return found
}

// older checks the old version once the new level is in use. A member refuses to start, whether it finds the level in the log or in a
// snapshot. A new machine cannot join.
func (h *operator) older(at func(int, ...string) []string, nextctl string) {
	h.Helper()
	archive := filepath.Join(h.dir, "before.rootd")
	if out, err := exec.CommandContext(h.ctx, nextctl, at(0, "snapshot", "save", archive, "--no-secrets")...).CombinedOutput(); err != nil {
		h.Fatalf("%v: %s", err, out)
	}
	h.must(1, "written by a newer version of rootd", "snapshot", "verify", archive)
	refuses := func(m *procs.Member) {
		h.Helper()
		if err := m.Stop(20 * time.Second); err != nil {
			h.Fatal(err)
		}
		newer := m.Binary
		m.Binary = h.Rootd
		if err := m.Start(); err != nil {
			h.Fatal(err)
		}
		const hint = "hint: install the version of the other servers"
		if err := m.Process().WaitOutput(h.ctx, hint); err != nil {
			h.Error(err)
		}
		<-m.Process().Done()
		m.Binary = newer
		h.Start(m)
	}
	refuses(h.Members[2])
	before, err := h.Admin(0).Status(h.ctx)
	if err != nil {
		h.Fatal(err)
	}
	if out, err := exec.CommandContext(h.ctx, nextctl, at(0, "snapshot", "restore", archive, "--yes", "--force")...).CombinedOutput(); err != nil {
		h.Fatalf("%v: %s", err, out)
	}
	h.equal("restored")
	refuses(h.compacted(before.Raft.AppliedIndex))
	if out, err := h.join(h.Machine("m5"), h.Token(0)); err == nil || !strings.Contains(out.String(), withLevels("it supports feature level {this}, the cluster uses {next}")) {
		h.Errorf("an older machine joins: %v\n%s", err, out)
	}
	h.equal("in the end")
}
