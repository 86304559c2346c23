package rootctl

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// TestMainJob tests the main features end to end, with real processes. A root grows to three members, every member answers clients, and
// the doctor finds no problem. After the leader is killed, the cluster still accepts a change and produces a valid backup. The test runs
// in `make test`, also with -short.
func TestMainJob(t *testing.T) {
	t.Parallel()
	c := newRealCluster(t, 3, 5*time.Minute)
	c.WaitNames("m1", "m2", "m3")
	c.WaitVoters(3)

	status, err := c.Admin(0).Status(c.Ctx)
	if err != nil {
		t.Fatal(err)
	}
	root, err := vl1.ParseIdentity(status.Identity)
	if err != nil {
		t.Fatal(err)
	}
	client := probe.New(nil)
	for _, m := range c.Members {
		c.Eventually(m.Args[1]+" answers a new client", func() error {
			_, err := client.Hello(c.Ctx, root, m.UDP)
			return err
		})
	}

	c.Eventually("the doctor finds no problem", func() error {
		out, err := exec.CommandContext(c.Ctx, c.rootctl, "doctor", "--data-dir", c.Members[0].DataDir, "--ignore", "backup,machine,memory,disk").CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})

	c.Members[0].Kill()
	c.Members = c.Members[1:]
	c.Eventually("a setting is accepted without the first leader", func() error {
		_, err := c.Admin(0).SetSetting(c.Ctx, "steering_margin", "12ms")
		return err
	})
	if _, err := client.Hello(c.Ctx, root, c.Members[1].UDP); err != nil {
		t.Errorf("HELLO after the leader was killed: %v", err)
	}

	archive := filepath.Join(t.TempDir(), "backup")
	for _, args := range [][]string{{"snapshot", "save", archive, "--no-secrets", "--data-dir", c.Members[0].DataDir}, {"snapshot", "verify", archive}} {
		if out, err := exec.CommandContext(c.Ctx, c.rootctl, args...).CombinedOutput(); err != nil {
			t.Errorf("rootctl %q: %v\n%s", args, err, out)
		}
	}
}
