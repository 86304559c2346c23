package e2e_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
)

// threeMembers starts a cluster of three voters.
func threeMembers(t *testing.T) *fleet {
	t.Helper()
	b := binaries{procs.Build(t, "../../../rootd")}
	f := newFleet(t, b.rootd())
	f.Grow()
	f.Grow()
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	return f
}

// move assigns new ports to a stopped member.
func (f *fleet) move(i int) {
	f.Helper()
	host := netip.MustParseAddr("127.0.0.1")
	for _, at := range []*netip.AddrPort{&f.Members[i].Cluster, &f.Members[i].UDP} {
		var err error
		if *at, err = procs.FreePort(host); err != nil {
			f.Fatal(err)
		}
	}
}

// waitAddresses waits until the log has the current addresses of all members, and returns how long that took.
func (f *fleet) waitAddresses(via int) time.Duration {
	f.Helper()
	began := time.Now()
	eventually(f.T, "the log has the new addresses", func() bool {
		all, err := f.Admin(via).Members(f.Context())
		return err == nil && all.Leader != "" && !slices.ContainsFunc(all.Members, func(o admin.Member) bool {
			m := f.Members[o.ID-1]
			return o.Status != admin.StatusUp || o.Address != m.Cluster.String() || !slices.Contains(o.Published, m.UDP)
		})
	})
	return time.Since(began).Round(time.Millisecond)
}

// problems returns the problems in the status of a member.
func (f *fleet) problems(i int) string {
	s, err := f.Admin(i).Status(f.Context())
	if err != nil {
		return err.Error()
	}
	return strings.Join(s.Problems, "\n")
}

// waitHealthy waits until the status of a member reports no problem.
func (f *fleet) waitHealthy(i int) {
	f.Helper()
	last := ""
	eventually(f.T, f.name(i)+" has no problem", func() bool {
		if now := f.problems(i); now != last {
			f.Logf("problems of %s: %s", f.name(i), now)
			last = now
		}
		return last == ""
	})
}

func (f *fleet) stop(members ...int) {
	f.Helper()
	for _, i := range members {
		if err := f.Members[i].Stop(grace); err != nil {
			f.Fatal(err)
		}
	}
}

// TestNewAddresses: one member restarts with new addresses, then two, then all three. Only in the last case must the operator supply the
// address of one member, and the status explains how.
func TestNewAddresses(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	f := threeMembers(t)
	f.stop(2)
	f.move(2)
	f.Members[2].Args = append(f.Members[2].Args, "-name", "third")
	f.start(2)
	t.Logf("one moved: %v", f.waitAddresses(0))
	f.WaitMembers("m1 up voter", "m2 up voter", "third up voter")

	f.stop(0, 1)
	f.move(0)
	f.move(1)
	f.start(0)
	f.start(1)
	t.Logf("two moved: %v", f.waitAddresses(0))

	f.stop(0, 1, 2)
	for i := range f.Members {
		f.move(i)
		f.start(i)
	}
	eventually(t, "the status names the flag to set", func() bool { return strings.Contains(f.problems(0), "-cluster-peers HOST:PORT") })
	for _, i := range []int{1, 2} {
		f.Members[i].Kill()
		f.Members[i].Args = append(f.Members[i].Args, "-cluster-peers", f.Members[0].Cluster.String())
		f.start(i)
	}
	t.Logf("all moved: %v", f.waitAddresses(0))
	f.waitHealthy(0)
}

// copyDir copies the data directory of a member, as a snapshot of a virtual machine does.
func copyDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.RemoveAll(to); err != nil {
		t.Fatal(err)
	}
	err := filepath.WalkDir(from, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.Type()&os.ModeSocket != 0 {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil || d.IsDir() {
			return os.MkdirAll(filepath.Join(to, rel), 0o700)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, rel), b, info.Mode().Perm())
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestOldCopy: a member restarts with a data directory that is older than a setting it acknowledged. Together with the member that
// missed the setting, it could form a quorum without that setting. So it must not vote until an operator readmits it.
func TestOldCopy(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	f := threeMembers(t)
	saved := filepath.Join(t.TempDir(), "saved")
	f.stop(1)
	copyDir(t, f.Members[1].DataDir, saved)
	f.start(1)
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	if _, err := f.Admin(0).TransferLeadership(deadline(t), "m1"); err != nil {
		t.Fatal(err)
	}
	f.Members[2].Kill() // it misses the setting
	set := func() error {
		_, err := f.Admin(0).SetSetting(deadline(t), "keep_alive", "5h0m0s")
		return err
	}
	if err := set(); err != nil {
		t.Fatal(err)
	}
	f.stop(1)
	copyDir(t, saved, f.Members[1].DataDir)
	f.start(1)
	for i := range 2 {
		eventually(t, "the status reports the old copy and the fix", func() bool {
			return strings.Contains(f.problems(i), "old copy") && strings.Contains(f.problems(i), "rootctl server readmit m2")
		})
	}
	if status(t, f.Members[1]).Ready {
		t.Error("the old copy serves clients")
	}

	f.Members[0].Kill() // the only member that has the setting
	f.start(2)
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second) // several elections
	defer cancel()
	for tick := time.NewTicker(200 * time.Millisecond); ctx.Err() == nil; <-tick.C {
		if all, err := f.Admin(2).Members(ctx); err == nil && all.Leader != "" {
			t.Fatalf("%s was elected with the vote of an old copy", all.Leader)
		}
	}

	f.start(0)
	eventually(t, "it is readmitted", func() bool {
		_, err := f.Admin(0).ReadmitMember(deadline(t), "m2")
		return err == nil
	})
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	for i := range f.Members {
		f.waitHealthy(i)
		all, err := f.Admin(i).Settings(deadline(t))
		if err != nil || !slices.ContainsFunc(all, func(s admin.Setting) bool { return s.Key == "keep_alive" && s.Value == "5h0m0s" }) {
			t.Errorf("member %d has lost the setting: %v", i+1, err)
		}
	}
}

// TestTwoMachinesWithOneDirectory: a copy of a running member is started elsewhere. The original keeps working and the copy does not
// vote. All members report the problem until one of the two is stopped.
func TestTwoMachinesWithOneDirectory(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	f := threeMembers(t)
	twin := procs.MemberTest(t, f.Rootd, "-name", "m3")
	f.stop(2)
	copyDir(t, f.Members[2].DataDir, twin.DataDir)
	f.start(2)
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	if err := twin.Start(); err != nil {
		t.Fatal(err)
	}
	f.Members = append(f.Members, twin)
	for i, want := range []string{"stop one of them", "stop one of them", "stop it", "this one does not vote"} {
		eventually(t, fmt.Sprintf("the status of process %d names the copy", i+1), func() bool { return strings.Contains(f.problems(i), want) })
	}
	for range 20 { // the cluster is not disturbed
		if _, err := f.Admin(2).SetSetting(deadline(t), "keep_alive", "5h0m0s"); err != nil {
			t.Fatal(err)
		}
	}
	if s, err := f.Admin(3).Status(t.Context()); err != nil || s.Raft.Leader != "" {
		t.Errorf("the copy follows a leader: %+v, %v", s, err)
	}
	f.stop(3)
	f.Members = f.Members[:3]
	for i := range f.Members {
		f.waitHealthy(i)
	}
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
}
