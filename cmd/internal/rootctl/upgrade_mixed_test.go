package rootctl

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// programs are rootd and rootctl of one version.
type programs struct{ version, rootd, rootctl string }

// mixedCluster is a cluster whose members run a release or this version.
type mixedCluster struct {
	*operator
	release, current programs
	twins            [2]vl2.NetworkID // networks with the same name, which front ends may create
	namedTwins       int
	serial           int // makes each change differ from all before
}

// TestBesideRelease runs members of a release and of this version in one cluster, goes back, upgrades again and finalizes. After each
// step, both rootctls and a front end make changes through every member, and all members must have the same state hash.
func TestBesideRelease(t *testing.T) {
	c := newMixedCluster(t)
	c.changeEverywhere("the release alone")
	c.compact(c.release, 0)
	c.changeEverywhere("the release has a snapshot and a log")

	c.install(c.current, 1)
	c.nameTwin(1) // a member of feature level 7 refuses the request, but must apply its entry
	for _, leader := range []string{"m1", "m2"} {
		c.leads(leader)
		c.changeEverywhere("m2 is upgraded, and " + leader + " leads")
	}
	c.install(c.current, 2)
	c.leads("m3")
	c.compact(c.current, 2)
	c.changeEverywhere("m1 is the last member of the release")

	c.install(c.current, 0)
	c.changeEverywhere("all are upgraded")
	c.install(c.release, 0, 1, 2)
	c.changeEverywhere("all are back at the release")

	c.install(c.current, 0, 1, 2)
	c.Eventually("finalize", func() error {
		_, err := c.try(c.release, 0, "upgrade", "finalize")
		return err
	})
	if got := strings.TrimSpace(c.ctl(c.current, 0, "config", "get", "feature_level")); got != strconv.Itoa(build.FeatureLevel) {
		t.Fatalf("feature_level after finalize = %s, want %d", got, build.FeatureLevel)
	}
	c.changeEverywhere("finalized")
	c.compact(c.current, 0)
	c.changeEverywhere("finalized, with a snapshot")

	before := c.listing(0)
	for _, m := range c.Members {
		m.Kill()
	}
	c.install(c.current, 0, 1, 2)
	c.add(c.current)
	c.sameState("restarted, and a new member has joined")
	c.wantListing("the new member", 3, before)
}

// TestArchiveOfRelease makes a new cluster of this version from an archive of the release. Nothing may be missing.
func TestArchiveOfRelease(t *testing.T) {
	c := newMixedCluster(t)
	c.changeEverywhere("the release alone")
	archive, passphrase := filepath.Join(c.dir, "release.rootd"), filepath.Join(c.dir, "passphrase")
	if err := os.WriteFile(passphrase, []byte("a long passphrase\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.ctl(c.release, 0, "snapshot", "save", archive, "--passphrase-file", passphrase)
	before := c.listing(0)
	for _, m := range c.Members {
		m.Kill()
	}

	c.Rootd = c.current.rootd
	m := c.Machine("restored")
	c.Members = []*procs.Member{m}
	c.ctl(c.current, 0, "snapshot", "verify", archive)
	c.ctl(c.current, 0, "init", "--from", archive, "--passphrase-file", passphrase, "--yes",
		"--name", "restored", "--endpoint", m.UDP.String(), "--address", m.Cluster.String())
	c.Start(m)
	c.wantListing("the restored cluster", 0, before)
	c.changeEverywhere("restored")
}

// newMixedCluster starts three voters of the release, with two networks.
func newMixedCluster(t *testing.T) *mixedCluster {
	t.Helper()
	release := releasePrograms(t)
	t.Parallel()
	cluster := newRealCluster(t, 0, 30*time.Minute)
	c := &mixedCluster{
		operator: &operator{realCluster: cluster, ctx: cluster.Ctx, dir: t.TempDir()},
		release:  programs{"the release", filepath.Join(release, "rootd"), filepath.Join(release, "rootctl")},
		current:  programs{"this version", cluster.Rootd, cluster.rootctl},
	}
	for range 3 {
		c.add(c.release)
	}
	c.WaitVoters(3)
	for i := range c.twins {
		n, err := c.Admin(0).CreateNetwork(c.ctx, &admin.Change{})
		if err != nil {
			t.Fatalf("create network %d: %v", i+1, err)
		}
		c.twins[i] = n.ID
	}
	c.nameTwin(0)
	return c
}

// nameTwin gives the next of the twins their name, through a member.
func (c *mixedCluster) nameTwin(member int) {
	c.Helper()
	c.postAsFrontEnd(member, c.twins[c.namedTwins].String(), `"name":"twin"`)
	c.namedTwins++
	c.sameState("a twin has its name")
}

// add starts a further member.
func (c *mixedCluster) add(p programs) {
	c.Helper()
	c.Rootd, c.rootctl = p.rootd, p.rootctl
	m := c.Machine(fmt.Sprint("m", len(c.Members)+1))
	if len(c.Members) > 0 {
		if out, err := c.join(m, c.Token(0)); err != nil {
			c.Fatalf("join with %s: %v\n%s", p.version, err, out)
		}
	}
	c.Start(m)
	c.Members = append(c.Members, m)
}

// install restarts members with a version, one after the other. Members that are dead start together, because they need a quorum.
func (c *mixedCluster) install(p programs, members ...int) {
	c.Helper()
	for _, i := range members {
		m := c.Members[i]
		wasRunning := m.Running()
		if wasRunning {
			if err := m.Stop(time.Minute); err != nil {
				c.Fatal(err)
			}
		}
		if m.Binary = p.rootd; wasRunning {
			c.Start(m)
		} else if err := m.Start(); err != nil {
			c.Fatal(err)
		}
	}
	c.sameState(fmt.Sprint(p.version, " is installed at members ", members))
}

func (c *mixedCluster) try(p programs, member int, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(c.ctx, p.rootctl, append(args, "--data-dir", c.Members[member].DataDir)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("rootctl %s, of %s, at m%d: %w\n%s%s", strings.Join(args, " "), p.version, member+1, err, out, &stderr)
	}
	return string(out), nil
}

// ctl runs the rootctl of a version at a member. It must succeed.
func (c *mixedCluster) ctl(p programs, member int, args ...string) string {
	c.Helper()
	out, err := c.try(p, member, args...)
	if err != nil {
		c.Fatal(err)
	}
	return out
}

// changeEverywhere makes every kind of change through every member, and compares the members.
func (c *mixedCluster) changeEverywhere(when string) {
	c.Helper()
	c.Log(when)
	for i := range c.Members {
		c.changeWithRootctl(c.release, i)
		c.changeWithRootctl(c.current, i)
		c.changeAsFrontEnd(i)
		c.changeManyDevices(i)
		c.sameState(fmt.Sprintf("%s: after changes through m%d", when, i+1))
	}
	want := c.listing(0)
	for i := range c.Members[1:] {
		c.wantListing(when, i+1, want)
	}
}

func (c *mixedCluster) changeWithRootctl(p programs, member int) {
	c.Helper()
	c.serial++
	name, twin := fmt.Sprint("n", c.serial), c.twins[c.serial%2].String()
	device, other := fmt.Sprintf("8a%08x", c.serial), fmt.Sprintf("8b%08x", c.serial)
	number := strconv.Itoa(1300 + c.serial)
	for _, step := range []struct{ command, shows string }{
		{"network create " + name, name},
		{"network set " + twin + " --mtu " + number, number},
		{"network device authorize " + name + " " + device + " " + other, ""},
		{"network device name " + name + " " + device + " laptop", ""},
		{"network device deauthorize " + name + " laptop", ""},
		{"network device forget " + name + " " + other, ""},
		{"network device list " + name, "laptop"},
		{"network create short-lived", ""},
		{"network delete short-lived --yes", ""},
		{"network list", name},
		{"access deny " + device + " --yes", ""},
		{"access", device},
		{"config set rescue_rate " + number, ""},
		{"config get rescue_rate", number},
		{"member list", "leader"},
		{"upgrade status", "feature level"},
	} {
		if out := c.ctl(p, member, strings.Fields(step.command)...); !strings.Contains(out, step.shows) {
			c.Fatalf("rootctl %s, of %s, at m%d prints:\n%s\nwant %q in it", step.command, p.version, member+1, out, step.shows)
		}
	}
}

// changeAsFrontEnd changes fields that are merged with others.
func (c *mixedCluster) changeAsFrontEnd(member int) {
	c.Helper()
	c.serial++
	round := c.serial
	network := c.twins[0].String()
	device := network + "/member/8c00000001"
	description := fmt.Sprintf(`"description":"d%d"`, round)
	c.postAsFrontEnd(member, network, fmt.Sprintf(`"v4AssignMode":{"zt":%t}`, round%2 == 0))
	c.postAsFrontEnd(member, network, description)
	c.postAsFrontEnd(member, network, `"name":"twin"`) // front ends send back what they have read
	c.postAsFrontEnd(member, device, description)
	c.postAsFrontEnd(member, device, fmt.Sprintf(`"room":"r%d"`, round))
}

// postAsFrontEnd sets a field of a network or of its device. The request has an idempotency key.
func (c *mixedCluster) postAsFrontEnd(member int, object, field string) {
	c.Helper()
	m := c.Members[member]
	token, err := os.ReadFile(filepath.Join(m.DataDir, "authtoken.secret"))
	if err != nil {
		c.Fatal(err)
	}
	url := fmt.Sprintf("http://%s/controller/network/%s", m.UDP, object)
	req, err := http.NewRequestWithContext(c.ctx, http.MethodPost, url, strings.NewReader("{"+field+"}"))
	if err != nil {
		c.Fatal(err)
	}
	req.Close = true // the member restarts between two calls
	req.Header.Set("X-ZT1-Auth", strings.TrimSpace(string(token)))
	req.Header.Set(admin.IdempotencyHeader, rand.Text())
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		c.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	resp.Body.Close()
	if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(body), field) {
		c.Fatalf("POST %s {%s} = %d %s, %v; want 200 with that field", url, field, resp.StatusCode, body, err)
	}
}

// changeManyDevices makes a change that needs more than one log entry, and one that the state machine refuses.
func (c *mixedCluster) changeManyDevices(member int) {
	c.Helper()
	c.serial++
	all := &admin.DeviceChanges{Network: c.twins[1]}
	for i := range vl1.Address(1100) {
		settings := admin.DeviceSettings{Name: fmt.Sprint("d", c.serial, "-", uint64(i))}
		all.Devices = append(all.Devices, admin.DeviceChange{Address: 0x8d00000000 + i, Set: []string{"name"}, DeviceSettings: settings})
	}
	if changed, err := c.Admin(member).ChangeDevices(c.ctx, all); err != nil || len(changed) != len(all.Devices) {
		c.Fatalf("ChangeDevices at m%d = %d devices, %v; want %d", member+1, len(changed), err, len(all.Devices))
	}
	all.Devices = []admin.DeviceChange{{Address: 0x8e00000000, Forget: true}}
	if _, err := c.Admin(member).ChangeDevices(c.ctx, all); err == nil {
		c.Fatalf("ChangeDevices at m%d forgets an unknown device, want a refusal", member+1)
	}
}

// compact makes every member write a snapshot. A restore is the only command that does this.
func (c *mixedCluster) compact(p programs, member int) {
	c.Helper()
	c.serial++
	archive := filepath.Join(c.dir, fmt.Sprint(c.serial, ".rootd"))
	before := c.listing(member)
	index := c.sameState("before the restore")
	c.ctl(p, member, "snapshot", "save", archive, "--no-secrets")
	c.ctl(p, member, "snapshot", "restore", archive, "--yes", "--force")
	for i := range c.Members {
		a := c.Admin(i)
		c.Eventually(fmt.Sprintf("m%d writes a snapshot", i+1), func() error {
			s, err := a.Status(c.ctx)
			if err == nil && s.Raft.SnapshotIndex <= index {
				return fmt.Errorf("its snapshot has index %d, want more than %d", s.Raft.SnapshotIndex, index)
			}
			return err
		})
	}
	c.sameState("after the restore")
	c.wantListing("after the restore", member, before)
}

// sameState waits until all members are ready and at the same index, and returns it. Their state hashes must be equal there. Members
// themselves compare hashes only with a leader of their own version.
func (c *mixedCluster) sameState(when string) (index uint64) {
	c.Helper()
	var clients []*admin.Client
	for i, m := range c.Members {
		if err := m.WaitReady(c.ctx); err != nil {
			c.Fatalf("%s: %v", when, err)
		}
		clients = append(clients, c.Admin(i))
	}
	c.Eventually(when+": all members reach the same index", func() error {
		hashes := map[uint64]string{}
		for i, a := range clients {
			head, state, err := a.Snapshot(c.ctx, true) // the member's own state, not the leader's
			if err != nil {
				return err
			}
			_, _ = io.Copy(io.Discard, state)
			state.Close()
			var meta snapshot.Meta
			if err := json.Unmarshal(head.Meta, &meta); err != nil || meta.StateHash == "" {
				c.Fatalf("%s: the snapshot of m%d begins with %s, %v; want a state hash", when, i+1, head.Meta, err)
			}
			index = meta.Index
			if other, ok := hashes[index]; ok && other != meta.StateHash {
				c.Fatalf("%s: at index %d, m%d has the state hash %s, want %s like the others", when, index, i+1, meta.StateHash, other)
			}
			hashes[index] = meta.StateHash
		}
		if len(hashes) > 1 {
			return fmt.Errorf("hashes by index: %v", hashes)
		}
		return nil
	})
	return index
}

// listing returns what operators have changed, as a member's admin API shows it.
func (c *mixedCluster) listing(member int) (lines []string) {
	c.Helper()
	check := func(err error) {
		if err != nil {
			c.Fatalf("list the state of m%d: %v", member+1, err)
		}
	}
	a := c.Admin(member)
	networks, err := a.Networks(c.ctx)
	check(err)
	twins := 0
	for _, n := range networks {
		if n.Name == "twin" {
			twins++
		}
		lines = append(lines, fmt.Sprintf("network %s %s %d %+v %s", n.ID, n.Name, n.MTU, n.Assign, n.Extra))
		check(a.Devices(c.ctx, n.ID, "", func(d *admin.Device) error {
			lines = append(lines, fmt.Sprintf("device %s %s %t %v %s", d.Address, d.Name, d.Authorized, d.Addresses, d.Extra))
			return nil
		}))
	}
	if twins != c.namedTwins {
		c.Fatalf("m%d lists %d networks with the name twin, want %d", member+1, twins, c.namedTwins)
	}
	access, err := a.Access(c.ctx)
	check(err)
	for _, rule := range access.Rules {
		lines = append(lines, fmt.Sprint("access ", rule.Address, " ", rule.Verdict))
	}
	return append(lines, "rescue_rate "+c.ctl(c.current, member, "config", "get", "rescue_rate"))
}

func (c *mixedCluster) wantListing(when string, member int, want []string) {
	c.Helper()
	if diff := cmp.Diff(want, c.listing(member)); diff != "" {
		c.Fatalf("%s: the state of m%d differs (-want +got):\n%s", when, member+1, diff)
	}
}
