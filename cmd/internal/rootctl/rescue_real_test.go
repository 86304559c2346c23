package rootctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// Variables of make long NAME=rescue: the number of clients, and how long to wait for clients when failover is off.
const (
	rescueClientsVariable = "ROOTD_RESCUE_CLIENTS"
	rescueAloneVariable   = "ROOTD_RESCUE_ALONE"
)

// realFleet is two clusters in one planet, and a swarm of clients that use both roots.
type realFleet struct {
	*testing.T
	ctx        context.Context
	bin, dir   string
	alice, bob *realCluster
	planet     string
	clients    int
	trace      *swarmTrace
}

func newRealFleet(t *testing.T, clients int, limit time.Duration) *realFleet {
	t.Helper()
	f := &realFleet{T: t, bin: procs.Build(t, "../../rootctl", "../../rootd", "../../rootswarm"), dir: t.TempDir(), clients: clients}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	f.ctx = ctx
	f.planet = filepath.Join(f.dir, "planet")
	ready, err := os.ReadFile("../lab/demo/identities.txt")
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"planet", "make", "--key", filepath.Join(f.dir, "planet.key"), "--out", f.planet}
	for i, c := range []struct {
		name string
		into **realCluster
	}{{"alice", &f.alice}, {"bob", &f.bob}} {
		r := emptyRealCluster(ctx, t, f.bin)
		identity := filepath.Join(f.dir, c.name)
		if err := os.WriteFile(identity, append(bytes.Split(ready, []byte("\n"))[i], '\n'), 0o600); err != nil {
			t.Fatal(err)
		}
		var endpoints []string
		members := 3
		if i == 1 && clients < 1000 {
			members = 1 // Bob only relays
		}
		for k := range members {
			m := r.Machine(fmt.Sprintf("%c%d", c.name[0], k+1))
			// Clients tell members apart by their addresses.
			at, err := procs.NewMemberAt(m.Binary, m.DataDir, netip.AddrFrom4([4]byte{127, 0, byte(210 + i), byte(k + 1)}))
			if err != nil {
				t.Fatal(err)
			}
			m.UDP, m.HTTP, m.Cluster = at.UDP, at.HTTP, at.Cluster
			r.Members = append(r.Members, m)
			endpoints = append(endpoints, m.UDP.String())
		}
		args = append(args, "--root", identity+"="+strings.Join(endpoints, ","))
		*c.into = r
	}
	f.run("rootctl", nil, args...)
	for _, r := range []*realCluster{f.bob, f.alice} { // Bob starts first, so that Alice can reach him at once
		f.startCluster(r)
	}
	f.importClients()
	return f
}

func (f *realFleet) tool(name string) string { return filepath.Join(f.bin, name) }

// run runs a program until it exits, and returns its stdout.
func (f *realFleet) run(program string, stdin []byte, args ...string) []byte {
	f.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(f.ctx, f.tool(program), args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		f.Fatalf("%s %v: %v\n%s", program, args, err, stderr.String())
	}
	return out
}

// startCluster starts a cluster. The planet lists all of its members from the beginning.
func (f *realFleet) startCluster(r *realCluster) {
	f.Helper()
	name := map[bool]string{true: "alice", false: "bob"}[r == f.alice]
	first := r.Members[0]
	f.run("rootctl", nil, "init", "--data-dir", first.DataDir, "--name", first.Args[1], "--cluster", name, "--identity", filepath.Join(f.dir, name),
		"--planet", f.planet, "--key", filepath.Join(f.dir, "planet.key"))
	r.Start(first)
	for _, key := range []string{"planet_auto", "steering"} { // so that only a failover redirects clients
		if _, err := r.Admin(0).SetSetting(f.ctx, key, "off"); err != nil {
			f.Fatal(err)
		}
	}
	for _, m := range r.Members[1:] {
		if out, err := r.join(m, r.Token(0)); err != nil {
			f.Fatalf("%v\n%s", err, out)
		}
		r.Start(m)
	}
}

// importClients imports the clients into both clusters. Their identities are synthetic: they have no proof of work.
func (f *realFleet) importClients() {
	f.Helper()
	list := f.run("rootswarm", nil, "-synthetic", "-clients", strconv.Itoa(f.clients), "-list")
	for _, r := range []*realCluster{f.alice, f.bob} {
		f.run("rootctl", list, "--data-dir", r.Members[0].DataDir, "peer", "import", "-", "--unchecked", "--yes")
	}
}

// swarm starts the clients, a third each of releases 1.4, 1.10.2 and 1.14. It waits until Alice serves all of them and her log records
// them.
func (f *realFleet) swarm() {
	f.Helper()
	file := filepath.Join(f.dir, "trace")
	ramp := max(time.Second, time.Duration(f.clients)*4*time.Millisecond)
	procs.StartTest(f.T, procs.Command{Path: f.tool("rootswarm"), Args: []string{
		"-planet", f.planet, "-loopback", "-synthetic", "-clients", strconv.Itoa(f.clients), "-mix", "1.4=1,1.10.2=1,1.14=1", "-frame-every", "0",
		"-poll", "5ms", "-ramp", ramp.String(), "-quiet", "-trace", file,
	}})
	identity, err := os.ReadFile(filepath.Join(f.dir, "alice"))
	if err != nil {
		f.Fatal(err)
	}
	root, _, _ := strings.Cut(string(identity), ":")
	f.trace = newSwarmTrace(root, f.alice.Members)
	end := time.Now().Add(ramp + time.Minute)
	a := f.alice.Admin(0)
	f.until(end, func() string {
		f.trace.read(f.T, file)
		served, known := f.trace.served(), 0
		all, err := a.Active(f.ctx)
		for _, n := range all {
			known += n
		}
		// Bob is a peer of Alice, too.
		if served == f.clients && known >= f.clients {
			return ""
		}
		return fmt.Sprintf("of %d clients %d are served, %v are active (%v)", f.clients, served, all, err)
	})
	// Failover works only if the log records the member that the client uses. Clients before 1.14 use several members, so they are not
	// checked.
	f.until(end, func() string {
		f.trace.read(f.T, file)
		at := map[string]netip.AddrPort{}
		err := a.Peers(f.ctx, admin.PeerFilter{}, func(p *admin.Peer) error {
			for _, path := range p.Paths {
				if i := slices.IndexFunc(f.alice.Members, func(m *procs.Member) bool { return m.Args[1] == path.Member }); path.Attached && i >= 0 {
					at[p.Address.String()] = f.alice.Members[i].UDP
				}
			}
			return nil
		})
		astray := 0
		for address, c := range f.trace.clients {
			if c.family == "1.14" && at[address] != c.uses {
				astray++
			}
		}
		if err == nil && astray == 0 {
			return ""
		}
		return fmt.Sprintf("the log records the wrong member for %d clients (%v)", astray, err)
	})
}

// until polls check until it returns "". Any other result describes what is still missing.
func (f *realFleet) until(end time.Time, check func() string) {
	f.Helper()
	testenv.Waiter{Limit: time.Until(end), Pause: 100 * time.Millisecond}.NoError(f, func() error {
		if missing := check(); missing != "" {
			return errors.New(missing)
		}
		return nil
	})
}

// victim returns a member of Alice that is not the leader.
func (f *realFleet) victim() *procs.Member {
	f.Helper()
	all, err := f.alice.Admin(0).Members(f.ctx)
	if err != nil {
		f.Fatal(err)
	}
	i := slices.IndexFunc(f.alice.Members, func(m *procs.Member) bool {
		at := findMember(all, m.Args[1])
		return at.Role != admin.RoleLeader
	})
	return f.alice.Members[i]
}

// lose kills a member and waits until other members serve all of its clients, or until the limit.
func (f *realFleet) lose(limit time.Duration) outcome {
	f.Helper()
	dead := f.victim()
	f.trace.read(f.T, "")
	f.trace.kill(dead.UDP)
	dead.Kill()
	began := time.Now()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for f.trace.away() > 0 && time.Since(began) < limit {
		<-tick.C
		f.trace.read(f.T, "")
	}
	if f.clients >= 1000 {
		limit = max(limit, 30*time.Second) // the period in which pushes are counted
	} else {
		limit = time.Since(began) + 2*time.Second
	}
	for time.Since(began) < limit {
		<-tick.C
	}
	f.trace.read(f.T, "")
	return f.trace.outcome()
}

// shown checks how the failover is reported to operators. The counts need not match the trace: the log records some clients at another
// member than they use.
func (f *realFleet) shown(o outcome) {
	f.Helper()
	i := slices.IndexFunc(f.alice.Members, (*procs.Member).Running)
	all, err := f.alice.Admin(i).Members(f.ctx)
	if err != nil {
		f.Fatal(err)
	}
	f.Logf("%s", f.run("rootctl", nil, "--data-dir", f.alice.Members[i].DataDir, "member", "list"))
	if len(all.Rescues) != 1 {
		f.Fatalf("rescues %+v", all.Rescues)
	}
	r := all.Rescues[0]
	if r.Peers == 0 || r.Arrived+r.Elsewhere+r.Waiting+r.GivenUp != r.Peers || time.Since(r.At) > 5*time.Minute {
		f.Errorf("%d clients lost their member; shown: %+v", o.lost, r)
	}
}

// TestRescueForReal kills a member of Alice. With Bob's help, its clients move to other members within seconds. Without failover, 1.14
// clients take minutes; ROOTD_RESCUE_ALONE measures that too.
func TestRescueForReal(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	text := os.Getenv(rescueClientsVariable)
	if text == "" {
		t.Skip("needs an idle machine: run make long NAME=rescue; the failover tests in virtual time always run")
	}
	clients, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	if text := os.Getenv(rescueAloneVariable); text != "" {
		alone, err := time.ParseDuration(text)
		if err != nil {
			t.Fatal(err)
		}
		t.Run("alone", func(t *testing.T) {
			f := newRealFleet(t, clients, alone+5*time.Minute)
			if _, err := f.alice.Admin(0).SetSetting(f.ctx, "rescue_rate", "0"); err != nil {
				t.Fatal(err)
			}
			f.swarm()
			t.Log(f.lose(alone))
		})
	}
	f := newRealFleet(t, clients, 4*time.Minute)
	f.swarm()
	o := f.lose(time.Minute)
	t.Log(o)
	f.shown(o)
	if o.lost == 0 {
		t.Error("no client used the killed member, so the test proves nothing")
	}
	if o.away > 0 {
		t.Errorf("%d of %d clients of the dead member are not served by another one after a minute", o.away, o.lost)
	}
	if o.pushes > 8 || o.refused > 0 {
		t.Errorf("%d pushes to one client, %d refused: want at most 8, none refused", o.pushes, o.refused)
	}
}
