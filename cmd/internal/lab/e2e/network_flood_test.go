package e2e_test

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// flooded: thousands of unknown devices request a private network. The authorized device still gets every configuration, and the log
// keeps only a bounded number of waiting devices.
func (b binaries) flooded(t *testing.T) {
	const unknown = 2500
	m := start(t, b.rootd())
	a := admin.NewClient(m.Socket())
	defer a.Close()
	ctx := deadline(t)
	n, err := a.CreateNetwork(ctx, &admin.Change{Set: []string{"name"}, Name: "home"})
	if err != nil {
		t.Fatal(err)
	}
	d := devices(t, 1, readPlanet(t, m), m.UDP)[0]
	d.hello(t)
	if _, err := a.ChangeDevices(ctx, &admin.DeviceChanges{Network: n.ID, Devices: []admin.DeviceChange{{Address: d.id.Address, Set: []string{"authorized"}, Authorized: true}}}); err != nil {
		t.Fatal(err)
	}

	swarm := []string{"-synthetic", "-clients", strconv.Itoa(unknown), "-seed", "6"}
	list, err := exec.CommandContext(ctx, b.rootswarm(), append(swarm, "-list")...).Output()
	if err != nil {
		t.Fatal(err)
	}
	var ids []vl1.Identity
	for line := range strings.Lines(string(list)) {
		id, err := vl1.ParseIdentity(strings.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	for part := range slices.Chunk(ids, admin.MaxImport) {
		if _, err := a.ImportPeers(ctx, part); err != nil {
			t.Fatal(err)
		}
	}
	procs.StartTest(t, procs.Command{Path: b.rootswarm(), Args: append(swarm,
		"-planet", filepath.Join(m.DataDir, "planet"), "-loopback", "-configs", "-network", n.ID.String(), "-frame-every", "1s",
		"-ramp", "1s", "-warmup", "0s", "-quiet")})
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	answers, longest := 0, time.Duration(0)
	for full := 0; full < 20; answers++ { // until the list has been full for a while
		began := time.Now()
		if code, _ := d.join(t, n.ID); code != 0 {
			t.Errorf("the device of the network gets %v", code)
		}
		longest = max(longest, time.Since(began))
		if n, err = a.ShowNetwork(ctx, n.ID); err != nil {
			t.Fatal(err)
		}
		if n.Waiting >= network.MaxWaiting {
			full++
		}
		<-pace.C
	}
	t.Logf("%d configurations while %d unknown devices asked, the slowest after %v; %d of them wait", answers, unknown, longest.Round(time.Millisecond), n.Waiting)
	if n.Waiting != network.MaxWaiting || n.Authorized != 1 {
		t.Errorf("%d devices wait, want %d; %d are authorized", n.Waiting, network.MaxWaiting, n.Authorized)
	}
	if err := m.Stop(grace); err != nil {
		t.Error(err)
	}
}
