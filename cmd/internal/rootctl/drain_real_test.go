package rootctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

const (
	drained       = 50            // clients
	drainVariable = "ROOTD_DRAIN" // enables the test, which needs a mostly idle machine
)

// drains is a real cluster with clients.
type drains struct{ *realCluster }

// ctl runs rootctl against the first member. If kill is not 0, it kills rootctl after that time, and the exit code is -1.
func (d *drains) ctl(kill time.Duration, args ...string) (code int, stdout, stderr string) {
	d.Helper()
	ctx := d.Ctx
	if kill > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, kill)
		defer cancel()
	}
	var out, errs strings.Builder
	cmd := exec.CommandContext(ctx, d.rootctl, append([]string{"--data-dir", d.Members[0].DataDir}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	var ended *exec.ExitError
	if err != nil && !errors.As(err, &ended) {
		d.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}

// succeeds runs rootctl and returns its stdout. The exit code must be 0.
func (d *drains) succeeds(args ...string) string {
	d.Helper()
	code, out, errs := d.ctl(0, args...)
	if code != 0 {
		d.Fatalf("rootctl %q: exit code %d\n%s%s", args, code, out, errs)
	}
	return out
}

// fails runs rootctl, which must fail and print why on stderr.
func (d *drains) fails(why string, args ...string) {
	d.Helper()
	code, out, errs := d.ctl(0, args...)
	if code <= 0 || out != "" || !strings.Contains(errs, why) {
		d.Errorf("rootctl %q: exit code %d\n%s%s", args, code, out, errs)
	}
}

// at returns the number of clients that the log records for each member.
func (d *drains) at() map[string]int {
	d.Helper()
	var peers []admin.Peer
	if err := json.Unmarshal([]byte(d.succeeds("peer", "list", "-o", "json")), &peers); err != nil {
		d.Fatal(err)
	}
	n := map[string]int{}
	for i := range peers {
		for _, p := range peers[i].Paths {
			if p.Attached {
				n[p.Member]++
				break
			}
		}
	}
	return n
}

// until waits until the client counts meet the condition.
func (d *drains) until(what string, met func(map[string]int) bool) map[string]int {
	d.Helper()
	var counts map[string]int
	testenv.Waiter{Limit: 10 * time.Minute, Pause: 200 * time.Millisecond}.NoError(d, func() error {
		counts = d.at()
		if !met(counts) {
			return fmt.Errorf("%s: %v", what, counts)
		}
		return nil
	})
	return counts
}

// published waits until the planet lists all members, and returns the path of the planet file.
func (d *drains) published() string {
	d.Helper()
	planet := filepath.Join(d.Members[0].DataDir, "planet")
	d.Eventually("all members are in the planet", func() error {
		listed := d.succeeds("planet", "inspect", planet)
		for _, m := range d.Members {
			if !strings.Contains(listed, m.UDP.String()) {
				return errors.New(listed)
			}
		}
		return nil
	})
	return planet
}

func total(n map[string]int) int { return n["m1"] + n["m2"] + n["m3"] }

// TestDrain drains members of a cluster of real processes with clients. It includes mistakes that an operator might make.
func TestDrain(t *testing.T) {
	if os.Getenv(drainVariable) == "" {
		t.Skip("a real cluster with 50 clients: run it with " + drainVariable + "=1, or make long NAME=timed")
	}
	d := &drains{newRealCluster(t, 3, 10*time.Minute)}
	d.WaitNames("m1", "m2", "m3")
	bin := procs.Build(t, "../../rootswarm")
	d.succeeds("config", "set", "steering", "off") // only a drain moves clients
	planet := d.published()
	procs.StartTest(t, procs.Command{Path: filepath.Join(bin, "rootswarm"), Args: []string{
		"-planet", planet, "-identities", "../lab/demo/identities.txt", "-loopback", "-quiet", "-clients", "50", "-mix", "1.14=3,1.10.6=1,1.4=1",
		"-ramp", "1s", "-frame-every", "1s", "-relay",
	}})
	before := d.until("all attached", func(n map[string]int) bool { return total(n) == drained && n["m1"] > 0 && n["m2"] > 0 && n["m3"] > 0 })
	t.Logf("at first: %v", before)

	// Invalid commands and --plan change nothing.
	d.fails("nobody", "member", "drain", "nobody")
	d.fails("nobody", "member", "drain", "nobody", "--plan")
	d.fails("nobody", "member", "undrain", "nobody")
	d.fails("SERVER", "member", "drain")
	d.fails("invalid argument", "member", "drain", "m1", "--wait", "soon")
	var plan admin.Drain
	if err := json.Unmarshal([]byte(d.succeeds("member", "drain", "m1", "--plan", "-o", "json")), &plan); err != nil {
		t.Fatal(err)
	}
	shares := 0
	for _, s := range plan.Plan {
		if shares += s.Peers; s.Target != "m2" && s.Target != "m3" {
			t.Errorf("%d peers would go to %q", s.Peers, s.Target)
		}
	}
	if plan.State != admin.DrainNone || plan.Attached != before["m1"] || shares != plan.Attached {
		t.Errorf("plan %+v, with %d peers there", plan, before["m1"])
	}

	// Drain the leader. Kill the command and run it again.
	if code, _, _ := d.ctl(700*time.Millisecond, "member", "drain", "m1"); code == 0 {
		t.Log("drained before it was killed")
	}
	// The second run reports the progress, or that the drain is complete.
	if code, out, errs := d.ctl(0, "member", "drain", "m1", "--wait", "1ns"); code != 0 && !strings.Contains(errs, "not drained") {
		t.Errorf("exit code %d\n%s%s", code, out, errs)
	}
	t.Log(d.succeeds("member", "drain", "m1"))
	t.Log(d.succeeds("member", "drain", "m1")) // already drained
	after := d.until("all clients have left m1", func(n map[string]int) bool { return n["m1"] == 0 && total(n) == drained })
	t.Logf("leader drained: %v", after)

	// The last member that accepts peers cannot be drained.
	d.succeeds("member", "drain", "m2", "--no-wait")
	d.fails("no other server", "member", "drain", "m3")
	for range 2 {
		d.succeeds("member", "undrain", "m1")
		d.succeeds("member", "undrain", "m2")
	}

	// A clean stop drains first, but only up to its time limit: peers that have just moved do not accept another push yet.
	m3 := d.Members[2]
	m3.Kill()
	m3.Args = append(m3.Args, "-peers-drain-at-stop", "4s")
	d.Start(m3)
	d.until("m3 has active clients again", func(map[string]int) bool {
		heard, err := d.Admin(2).Active(d.Ctx)
		return err == nil && heard["m3"] > 0
	})
	began, rootd := time.Now(), m3.Process()
	if err := m3.Stop(30 * time.Second); err != nil {
		t.Error(err)
	}
	if output := rootd.Output(); !strings.Contains(output, "msg=drained") && !strings.Contains(output, "all devices were handed off") {
		t.Errorf("m3 did not drain before it stopped:\n%s", output)
	}
	t.Logf("m3 stopped after %v", time.Since(began).Round(100*time.Millisecond))
}
