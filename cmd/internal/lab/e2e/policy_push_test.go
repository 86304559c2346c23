package e2e_test

import (
	"cmp"
	"fmt"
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
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// TestPolicyPush gives a network of simulated devices a policy of 20 sentences, and then one more sentence. It logs when the
// last device has been sent each of them.
func TestPolicyPush(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	devices, err := strconv.Atoi(cmp.Or(os.Getenv("ROOTD_POLICY_DEVICES"), "200"))
	if err != nil {
		t.Fatal(err)
	}
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootswarm")}
	for _, count := range []int{devices / 10, devices} {
		t.Run(fmt.Sprint(count, " devices"), func(t *testing.T) { b.pushPolicy(t, count) })
	}
}

func (b binaries) pushPolicy(t *testing.T, count int) {
	m := start(t, b.rootd())
	a := admin.NewClient(m.Socket())
	defer a.Close()
	n := b.networkOfSwarm(t, m, a, count)

	text := "tag role is staff or guest\ngroup=admins reach everybody\neverybody reaches pc0 on udp/53\nfuture device pc0\n"
	for i := range 18 {
		text += fmt.Sprintf("future device pc%d\nstaff reaches pc%[1]d on tcp/443\n", i+1)
	}
	timePolicy(t, "the first policy", m, a, n, text, count)
	timePolicy(t, "another sentence", m, a, n, text+"guest reaches pc1 on tcp/80\n", count)
}

func timePolicy(t *testing.T, what string, m *procs.Member, a *admin.Client, n *admin.Network, text string, count int) {
	t.Helper()
	change, err := n.ParseRulesOrPolicy([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	// The histogram counts the first push of a change, and not its repetition.
	const pushes = "rootd_network_push_seconds_count"
	const all, cpu = `rootd_network_pushes_total{what="configuration"}`, "process_cpu_seconds_total"
	before, allBefore, cpuBefore, began := gauge(t, m, pushes), gauge(t, m, all), gauge(t, m, cpu), time.Now()
	if _, err := a.ChangeNetwork(deadline(t), change); err != nil {
		t.Fatal(err)
	}
	answered := time.Since(began)
	sent, last := 0, began
	isSentToAll := testenv.Waiter{Limit: time.Minute, Pause: 100 * time.Millisecond}.Poll(func() bool {
		if now := int(gauge(t, m, pushes) - before); now != sent {
			sent, last = now, time.Now()
		}
		return sent >= count
	})
	if !isSentToAll {
		t.Fatalf("%d of %d devices were sent the policy, the last after %v; %v pushes with the repetitions",
			sent, count, last.Sub(began), gauge(t, m, all)-allBefore)
	}
	t.Logf("%s: answered with who loses whom after %v, sent to all after %v, with %.2f s of CPU time", what,
		answered.Round(time.Millisecond), time.Since(began).Round(time.Millisecond), gauge(t, m, cpu)-cpuBefore)
	eventually(t, "the repetition", func() bool {
		return isSteady(t, m, all) && gauge(t, m, all)-allBefore > float64(count)
	})
	t.Logf("%s: %v pushes and %.2f s of CPU time with the repetitions", what, gauge(t, m, all)-allBefore, gauge(t, m, cpu)-cpuBefore)
}

// isSteady reports whether a metric stays the same for a second.
func isSteady(t *testing.T, m *procs.Member, name string) bool {
	t.Helper()
	before := gauge(t, m, name)
	wait.For(t.Context(), time.Second)
	return gauge(t, m, name) == before
}

// networkOfSwarm returns a network when all its simulated devices have their configurations.
func (b binaries) networkOfSwarm(t *testing.T, m *procs.Member, a *admin.Client, count int) *admin.Network {
	t.Helper()
	ctx, swarm := deadline(t), []string{"-synthetic", "-clients", strconv.Itoa(count), "-seed", "6"}
	list, err := exec.CommandContext(ctx, b.rootswarm(), append(swarm, "-list")...).Output()
	if err != nil {
		t.Fatal(err)
	}
	settings, _ := admin.NewNetwork("home", "10.0.0.0/8", false, nil) // these are valid
	n, err := a.CreateNetwork(ctx, settings)
	if err != nil {
		t.Fatal(err)
	}
	ids, err := admin.ReadAll(strings.Fields(string(list)), vl1.ParseIdentity)
	if err != nil {
		t.Fatal(err)
	}
	for part := range slices.Chunk(ids, admin.MaxImport) {
		if _, err := a.ImportPeers(ctx, part); err != nil {
			t.Fatal(err)
		}
	}
	changes := &admin.DeviceChanges{Network: n.ID}
	for i := range ids {
		d := admin.DeviceChange{Address: ids[i].Address, Set: []string{"authorized", "name", "identity"}, Identity: ids[i].String()}
		d.Authorized, d.Name = true, fmt.Sprint("pc", i)
		changes.Devices = append(changes.Devices, d)
	}
	if _, err := a.ChangeDevices(ctx, changes); err != nil {
		t.Fatal(err)
	}
	every := max(time.Second, time.Duration(count)*time.Minute/10_000) // the load of 10,000 clients, which ask once a minute
	procs.StartTest(t, procs.Command{Path: b.rootswarm(), Args: append(swarm,
		"-planet", filepath.Join(m.DataDir, "planet"), "-loopback", "-configs", "-network", n.ID.String(), "-frame-every", every.String(),
		"-ramp", "5s", "-warmup", "0s", "-quiet")})
	eventually(t, "all devices have asked", func() bool {
		if gauge(t, m, `rootd_network_requests_total{result="answered"}`) < float64(count) {
			return false // this costs less than the list
		}
		online := 0
		err := a.Devices(t.Context(), n.ID, "", func(d *admin.Device) error {
			if d.Online {
				online++
			}
			return nil
		})
		wait.For(t.Context(), time.Second)
		return err == nil && online == count
	})
	return n
}
