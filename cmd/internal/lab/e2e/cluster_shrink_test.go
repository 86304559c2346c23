package e2e_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
)

// TestShrink takes real processes from three members to one, and back to two.
func TestShrink(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	f := threeMembers(t)
	f.removeRunning(2, 0)
	f.WaitMembers("m1 up voter", "m2 up voter")
	status, err := f.Admin(0).Status(deadline(t))
	warns := func(text string) bool { return strings.Contains(text, "losing either stops all changes") }
	if err != nil || !status.Ready || !slices.ContainsFunc(status.Notices, warns) {
		t.Errorf("status with two voters: %+v, %v", status, err)
	}

	if _, err := f.Admin(0).TransferLeadership(deadline(t), "m2"); err != nil {
		t.Fatal(err)
	}
	f.removeRunning(1, 1) // the leader removes itself

	f.stop(0)
	dir, err := datadir.Read(f.Members[0].DataDir)
	if err != nil {
		t.Fatal(err)
	}
	if len(dir.Meta.Contacts) > 0 {
		t.Errorf("the only member has the contacts %v", dir.Meta.Contacts)
	}
	startAndWait(t, f.Members[0])
	eventually(t, "the planet has only the last member", func() bool {
		planet, err := f.Admin(0).Planet(t.Context())
		return err == nil && planet.Endpoints == 1
	})
	f.Grow()
	f.WaitMembers("m1 up voter", "m4 up voter")
}

// removeRunning removes a member that runs. It must then stop by itself, and the first member must accept changes.
func (f *fleet) removeRunning(leaver, at int) {
	f.Helper()
	ctx, process := deadline(f.T), f.Members[leaver].Process()
	removal, err := f.Admin(at).RemoveMember(ctx, f.name(leaver), admin.RemoveOptions{Force: true})
	if err != nil || !removal.Done || removal.Self != (leaver == at) {
		f.Fatalf("remove %s: %+v, %v", f.name(leaver), removal, err)
	}
	if _, err := f.Admin(0).CreateNetwork(ctx, &admin.Change{}); err != nil {
		f.Fatal(err)
	}
	code, err := process.Wait(ctx)
	output := process.Output()
	if err != nil || code != 1 || !strings.Contains(output, "this member was removed from the cluster") {
		f.Errorf("exit code %d, %v; output:\n%s", code, err, output)
	}
}
