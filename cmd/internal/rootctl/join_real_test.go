package rootctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/rig"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
)

// killsVariable sets how often the test kills rootctl join; see make long NAME=soak-join.
const killsVariable = "ROOTD_JOIN_KILLS"

// realCluster is a cluster whose machines join with the real rootctl.
type realCluster struct {
	rig.Cluster
	rootctl string
}

func newRealCluster(t *testing.T, members int, limit time.Duration) *realCluster {
	t.Helper()
	bin := procs.Build(t, "../../rootctl", "../../rootd")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	t.Cleanup(func() {
		if t.Failed() && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Logf("the cluster's time limit of %v has ended, and all commands have failed since then", limit)
		}
	})
	c := emptyRealCluster(ctx, t, bin)
	for i := range members {
		m := c.Machine(fmt.Sprint("m", i+1))
		if i > 0 {
			if out, err := c.join(m, c.Token(0)); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
		}
		c.Start(m)
		c.Members = append(c.Members, m)
	}
	return c
}

// emptyRealCluster returns a cluster without members. The data directory of a new machine does not exist yet.
func emptyRealCluster(ctx context.Context, t *testing.T, bin string) *realCluster {
	missingDir := func(m *procs.Member) { m.DataDir = filepath.Join(m.DataDir, "new") }
	c := &realCluster{Cluster: rig.New(t, filepath.Join(bin, "rootd"), missingDir), rootctl: filepath.Join(bin, "rootctl")}
	c.Ctx = ctx
	return c
}

// command returns the rootctl join command for a machine. All members probe the machine's endpoint.
func (c *realCluster) command(m *procs.Member, token string) (*exec.Cmd, *bytes.Buffer) {
	out := new(bytes.Buffer)
	cmd := exec.CommandContext(c.Ctx, c.rootctl, "join", token, "--data-dir", m.DataDir, "--name", m.Args[1], "--address", m.Cluster.String(), "--endpoint", m.UDP.String())
	cmd.Stdout, cmd.Stderr = out, out
	return cmd, out
}

func (c *realCluster) join(m *procs.Member, token string) (*bytes.Buffer, error) {
	cmd, out := c.command(m, token)
	return out, cmd.Run()
}

// kills returns how often to kill rootctl join. A soak test raises the number.
func kills(t *testing.T) int {
	t.Helper()
	text := os.Getenv(killsVariable)
	if text == "" {
		return 10
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s=%s", killsVariable, text)
	}
	return n
}

// TestJoinKilledForReal kills rootctl join at random moments and runs it again, against three real members. All members must then list
// exactly one new member, which matches the new data directory. Every fifth machine also starts rootd, which is killed and must come back
// as the same member.
func TestJoinKilledForReal(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	n := kills(t)
	c := newRealCluster(t, 3, time.Duration(n)*10*time.Second+3*time.Minute)
	old := []string{"m1", "m2", "m3"}
	c.WaitNames(old...)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	longest, killed, rerun, early, late := 300*time.Millisecond, 0, 0, 0, 0
	for round := 0; killed < n; round++ {
		m, token := c.Machine(fmt.Sprint("k", round)), c.Token(0)
		for range 1 + r.IntN(3) {
			cmd, _ := c.command(m, token)
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			timer := time.AfterFunc(time.Duration(r.Int64N(int64(longest))), func() { _ = cmd.Process.Kill() })
			if cmd.Wait() != nil {
				killed++
			}
			timer.Stop()
		}
		if all, err := c.Admin(0).Members(c.Ctx); err != nil {
			t.Fatal(err)
		} else if len(all.Members) == len(old) {
			early++ // killed before it was admitted
		} else {
			late++
		}
		began := time.Now()
		out, err := c.join(m, token)
		if err != nil {
			t.Fatalf("round %d: %v\n%s", round, err, out)
		}
		longest = (3*longest + 5*time.Since(began)) / 8 // a rerun may have less left to do than a join
		rerun++
		dir, err := datadir.Read(m.DataDir)
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		members := c.WaitNames(append([]string{m.Args[1]}, old...)...)
		at := slices.IndexFunc(members, func(o admin.Member) bool { return o.Name == m.Args[1] })
		if got := members[at]; uint16(dir.Meta.Member) != got.ID || uint16(dir.Keys.Credential.Self().ID) != got.ID || got.Address != m.Cluster.String() {
			t.Fatalf("round %d: the directory belongs to member %d, the log has %+v", round, dir.Meta.Member, got)
		}
		if round%5 == 4 {
			c.startAndCrash(m, r)
		}
		if _, err := c.Admin(0).RemoveMember(c.Ctx, m.Args[1], admin.RemoveOptions{Force: true}); err != nil {
			t.Fatal(err)
		}
		c.WaitNames(old...)
	}
	t.Logf("killed %d times, %d machines joined; %d times before it was admitted, %d times after that", killed, rerun, early, late)
}

// startAndCrash starts the machine's rootd, kills it at a random moment, and starts it again.
func (c *realCluster) startAndCrash(m *procs.Member, r *rand.Rand) {
	c.Helper()
	if err := m.Start(); err != nil {
		c.Fatal(err)
	}
	timer := time.NewTimer(time.Duration(r.Int64N(int64(time.Second))))
	defer timer.Stop()
	<-timer.C
	m.Kill()
	c.Start(m)
	all, err := c.Admin(0).Members(c.Ctx)
	if err != nil {
		c.Fatal(err)
	}
	if len(all.Members) != len(c.Members)+1 {
		c.Fatalf("members %s", names(all.Members))
	}
	m.Kill()
}
