package e2e_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/rig"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// fleet has what the tests of this package do with a cluster.
type fleet struct{ rig.Cluster }

// newFleet starts the first member.
func newFleet(t *testing.T, rootd string, prepare ...func(*procs.Member)) *fleet {
	t.Helper()
	f := &fleet{rig.New(t, rootd, prepare...)}
	f.Grow()
	return f
}

// TestCluster runs a cluster of real processes: it grows, serves as one root, loses a member and gets it back.
func TestCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd")}
	f := newFleet(t, b.rootd())
	f.Grow()
	f.Grow()
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	for _, s := range [][2]string{{"member_suspect_after", "4s"}, {"member_down_after", "8s"}} { // the health of members is reported every 2 s
		if _, err := f.Admin(0).SetSetting(deadline(t), s[0], s[1]); err != nil {
			t.Fatal(err)
		}
	}

	// A peer of one member is a peer of all.
	planet := readPlanet(t, f.Members[0])
	at := func(n, member int) *device { return devices(t, n+1, planet, f.Members[member].UDP)[n] }
	known := at(0, 0)
	known.hello(t)
	for i := range f.Members {
		waitKnown(t, f.Members[i], known.id.Address)
	}
	for i := range f.Members {
		asker := at(1+i, i)
		asker.hello(t)
		if got := asker.whois(t, known.id.Address); got != known.id.Identity {
			t.Errorf("member %d answered WHOIS with %v", i+1, got)
		}
	}

	// The others detect that a member died and keep working. It returns as the same member.
	f.Members[0].Kill()
	f.waitStatus(1, "m1", admin.StatusDown)
	survivor := at(4, 1)
	survivor.hello(t)
	waitKnown(t, f.Members[2], survivor.id.Address)
	if err := f.Members[0].Start(); err != nil {
		t.Fatal(err)
	}
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	waitKnown(t, f.Members[0], survivor.id.Address)

	for _, part := range []struct {
		name string
		run  func(*fleet, *vl1.World, *device)
	}{
		{"steering", (*fleet).explained},
		{"positions", (*fleet).located},
		{"leader killed", (*fleet).leaderKilled},
		{"leader stopped", (*fleet).leaderStopped},
		{"archives", (*fleet).archived},
		{"no quorum", (*fleet).noQuorum},
		{"network", (*fleet).networkGoesOn},
		{"votes", (*fleet).votes},
		{"operators", (*fleet).operators},
		{"planet by hand", (*fleet).planetByHand},
		{"CA rotated", (*fleet).rotated},
		{"removed", (*fleet).removed},
	} {
		ok := t.Run(part.name, func(t *testing.T) {
			sub := *f
			sub.T = t
			part.run(&sub, planet, known)
		})
		if !ok {
			return // the next part needs a healthy cluster
		}
	}
}

func (f *fleet) waitStatus(at int, name, want string) {
	f.Helper()
	ctx := deadline(f.T)
	testenv.Waiter{Limit: waitLimit, Pause: 200 * time.Millisecond}.NoError(f, func() error {
		all, err := f.Admin(at).Members(ctx)
		if err != nil {
			return fmt.Errorf("ask whether %s is %s: %w", name, want, err)
		}
		if !slices.ContainsFunc(all.Members, func(o admin.Member) bool { return o.Name == name && o.Status == want }) {
			return fmt.Errorf("%s is not %s: %+v", name, want, all)
		}
		return nil
	})
}

func (f *fleet) metrics(i int) string {
	f.Helper()
	r, err := http.Get(f.Members[i].URL("/metrics"))
	if err != nil {
		f.Fatal(err)
	}
	defer r.Body.Close()
	all, err := io.ReadAll(r.Body)
	if err != nil {
		f.Fatal(err)
	}
	return string(all)
}
