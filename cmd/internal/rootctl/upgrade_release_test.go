package rootctl

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// releaseVariable names the directory with rootd and rootctl of a release.
const releaseVariable = "ROOTD_RELEASE"

// releasePrograms returns the directory with the programs of a release, or skips the test.
func releasePrograms(t *testing.T) string {
	t.Helper()
	dir := os.Getenv(releaseVariable)
	if dir == "" {
		t.Skip("needs the programs of a release: make upgrade-from")
	}
	return dir
}

// TestUpgradeFromRelease: a fleet file upgrades three members of a release to this version and rolls them back. Meanwhile clients send
// frames that the members must relay. No frame, peer or setting is lost.
func TestUpgradeFromRelease(t *testing.T) {
	t.Run("with its rootctl", func(t *testing.T) { upgradeFromRelease(t, true) })
	t.Run("with this rootctl", func(t *testing.T) { upgradeFromRelease(t, false) })
}

func upgradeFromRelease(t *testing.T, withItsTool bool) {
	t.Helper()
	release := releasePrograms(t)
	t.Parallel()
	const clients = 200
	c := newRealCluster(t, 0, 30*time.Minute)
	current := c.Rootd
	thisTool := c.rootctl
	c.Rootd, c.rootctl = filepath.Join(release, "rootd"), filepath.Join(release, "rootctl")
	for i := range byte(3) {
		m := c.Machine(fmt.Sprint("m", i+1))
		m.UDP = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, i + 1, 1}), m.UDP.Port()) // clients tell members apart by IP address
		if i > 0 {
			if out, err := c.join(m, c.Token(0)); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
		}
		c.Start(m)
		c.Members = append(c.Members, m)
	}
	if !withItsTool {
		c.rootctl = thisTool
	}
	h, d := c.operate(), &drains{c}
	h.builds(current, c.Rootd)
	fleet := h.fleet("3m")
	c.WaitVoters(3)
	d.succeeds("config", "set", "keep_alive", "5h")
	rootswarm := filepath.Join(procs.Build(t, "../../rootswarm"), "rootswarm")
	who := []string{"-synthetic", "-clients", strconv.Itoa(clients)}
	ids := filepath.Join(h.dir, "identities")
	list, err := exec.CommandContext(c.Ctx, rootswarm, append(who, "-list")...).Output()
	if err := errors.Join(err, os.WriteFile(ids, list, 0o600)); err != nil {
		t.Fatal(err)
	}
	d.succeeds("peer", "import", ids, "--unchecked", "--yes")

	swarm := procs.StartTest(t, procs.Command{Path: rootswarm, Args: append(who, "-planet", d.published(), "-loopback",
		"-mix", "1.14=3,1.10.6=1", // older clients keep sending to a drained member
		"-relay", "-frame-every", "200ms", "-max-loss", "0", "-min-online", "1",
	)})
	if err := swarm.WaitOutput(c.Ctx, " 10s "); err != nil { // the warm-up is over, and frames count
		t.Fatal(err)
	}
	h.waitHealthy(fleet)
	kept := func(when string) {
		t.Helper()
		t.Logf("%s: clients %v", when, d.until(when, func(n map[string]int) bool { return total(n) == clients }))
		for _, m := range c.Members {
			h.must(0, "5h", "config", "get", "keep_alive", "--data-dir", m.DataDir)
		}
		h.equal(when)
	}
	kept("before")
	h.must(0, "upgrade: 3 ", "upgrade", "--fleet", fleet, "--yes", "--to", "devel", "--save", "")
	kept("upgraded")
	h.must(0, "rollback: 3 ", "upgrade", "--fleet", fleet, "--yes", "--rollback", "--save", "")
	kept("rolled back")
	if err := swarm.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	_, report, _ := strings.Cut(swarm.Output(), "\nclients")
	t.Log("\nclients" + report)
}
