package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// TestMainJob tests the main features end to end, with real processes. A root grows to three members, every member answers clients, and
// the doctor finds no problem. After the leader is killed, the cluster still accepts a change and produces a valid backup. The test runs
// in `make test`, also with -short.
func TestMainJob(t *testing.T) {
	t.Parallel()
	c := newRealCluster(t, 3, 5*time.Minute)
	c.table("m1", "m2", "m3")
	c.voters(3)

	status, err := c.admin(0).Status(c.ctx)
	if err != nil {
		t.Fatal(err)
	}
	root, err := vl1.ParseIdentity(status.Identity)
	if err != nil {
		t.Fatal(err)
	}
	client := probe.New(nil)
	for _, m := range c.members {
		c.eventually(m.Args[1]+" answers a new client", func() error {
			_, err := client.Hello(c.ctx, root, m.UDP)
			return err
		})
	}

	c.eventually("the doctor finds no problem", func() error {
		out, err := exec.CommandContext(c.ctx, c.rootctl, "doctor", "--data-dir", c.members[0].DataDir, "--ignore", "backup,machine,memory,disk").CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})

	c.members[0].Kill()
	c.members = c.members[1:]
	c.eventually("a setting is accepted without the first leader", func() error {
		_, err := c.admin(0).SetSetting(c.ctx, "steering_margin", "12ms")
		return err
	})
	if _, err := client.Hello(c.ctx, root, c.members[1].UDP); err != nil {
		t.Errorf("HELLO after the leader was killed: %v", err)
	}

	archive := filepath.Join(t.TempDir(), "backup")
	for _, args := range [][]string{{"snapshot", "save", archive, "--no-secrets", "--data-dir", c.members[0].DataDir}, {"snapshot", "verify", archive}} {
		if out, err := exec.CommandContext(c.ctx, c.rootctl, args...).CombinedOutput(); err != nil {
			t.Errorf("rootctl %q: %v\n%s", args, err, out)
		}
	}
}

// voters waits until the cluster has n voters, so that it survives the loss of one.
func (c *realCluster) voters(n int) {
	c.Helper()
	c.eventually("all members vote", func() error {
		all, err := c.admin(0).Members(c.ctx)
		if err != nil {
			return err
		}
		voters := 0
		for _, m := range all.Members {
			if m.Role == admin.RoleVoter || m.Role == admin.RoleLeader {
				voters++
			}
		}
		if voters != n {
			return fmt.Errorf("%d of %d vote", voters, n)
		}
		return nil
	})
}

// eventually calls try until it succeeds.
func (c *realCluster) eventually(what string, try func() error) {
	c.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		err := try()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-c.ctx.Done():
			c.Fatalf("%s: %v", what, err)
		}
	}
}
