package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// facing returns a device that talks to a controller through the root of d. Call it only once for each d.
func (d *device) facing(t *testing.T, controller vl1.Identity) *device {
	t.Helper()
	c := &device{Device: devicetest.New(t, d.id, controller), id: d.id, conn: d.conn, heard: make(chan vl1.Packet, 64)}
	c.Version, c.PlanetID, c.PlanetTimestamp = d.Version, d.PlanetID, d.PlanetTimestamp
	stop := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-stop:
				return
			case p := <-d.peers:
				if p.Source() != controller.Address {
					continue
				}
				if p, err := devicetest.Open(p, &c.Key); err == nil {
					c.heard <- p
				}
			}
		}
	}()
	t.Cleanup(func() {
		close(stop)
		<-ended
	})
	return c
}

// TestHostedController: a cluster takes over a controller with its networks. Any member answers for the controller, also after the
// device's member is killed, and after that member restarts.
func TestHostedController(t *testing.T) {
	if testing.Short() {
		t.Skip("starts three members")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd")}
	f := newFleet(t, b.rootd())
	m2, m3 := f.Grow(), f.Grow()
	a, ctx := f.Admin(0), deadline(t)
	planet := readPlanet(t, m2)
	ds := devices(t, 3, planet, m2.UDP)
	controller, old, d := ds[0].id, ds[0], ds[1]

	old.hello(t)
	take := func(dry bool) (*admin.NetworkController, error) {
		return a.AddController(ctx, &admin.NewController{Identity: controller.SecretString(), DryRun: dry})
	}
	eventually(t, "the old machine is attached, and seen from another member", func() bool {
		_, err := take(false)
		return err != nil && strings.Contains(err.Error(), "still runs: it answers at "+old.conn.LocalAddr().String())
	})
	if c, err := take(true); err != nil || !strings.Contains(c.Problem, "still runs") {
		t.Errorf("dry run: %+v, %v", c, err)
	}
	old.deaf.Store(true)
	if _, err := take(false); err != nil {
		t.Fatal(err)
	}

	id := vl2.MakeNetworkID(controller.Address, 7)
	if _, err := a.CreateNetwork(ctx, &admin.Change{ID: id, Set: []string{"name"}, Name: "old"}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.CreateNetwork(ctx, &admin.Change{ID: vl2.MakeNetworkID(ds[2].id.Address, 7)}); err == nil || !strings.Contains(err.Error(), "does not begin with the address of a controller") {
		t.Errorf("a network of an unknown controller: %v", err)
	}
	if _, err := a.RemoveController(ctx, controller.Address); err == nil || !strings.Contains(err.Error(), "it has networks") {
		t.Errorf("a controller with networks was removed: %v", err)
	}
	if _, err := a.ChangeDevices(ctx, &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{{
		Address: d.id.Address, Set: []string{"authorized", "identity"}, Identity: d.id.Identity.String(), Authorized: true,
	}}}); err != nil {
		t.Fatal(err)
	}
	d.hello(t)
	if got := d.whois(t, controller.Address); got != controller.Identity {
		t.Errorf("WHOIS of the controller: %v", got)
	}
	var last uint64
	served := func(d *device) *device {
		t.Helper()
		d.hello(t)
		var c vl2.Dictionary
		asks := d.facing(t, controller.Identity)
		asks.held = last
		eventually(t, "the member has the log", func() bool {
			_, c = asks.join(t, id)
			return c != nil
		})
		if c.Text("n") != "old" || c.Uint("ts") <= last {
			t.Errorf("configuration %q has timestamp %d; the previous one had timestamp %d", c.Text("n"), c.Uint("ts"), last)
		}
		last = c.Uint("ts")
		return asks
	}
	asks := served(d)
	burst := map[uint64]bool{}
	for range 5 { // like a client that is in several networks
		p := vl1.AppendNetworkConfigRequest(asks.Packet(vl1.VerbNetworkConfigRequest), &vl1.NetworkConfigRequest{Network: uint64(id), Rest: []byte{0, 0}})
		burst[p.ID()] = true
		asks.send(p)
	}
	for wait := deadline(t).Done(); len(burst) > 0; {
		select {
		case p := <-asks.heard:
			if _, to, _, err := vl1.DecodeOK(p); err == nil {
				delete(burst, to)
			}
		case <-wait:
			t.Fatalf("%d of 5 requests of a burst were not answered", len(burst))
		}
	}

	m2.Kill()
	served(devices(t, 2, planet, m3.UDP)[1])
	startAndWait(t, m2)
	served(devices(t, 2, planet, m2.UDP)[1])
	all, err := a.Controllers(ctx)
	if err != nil || len(all) != 2 || !all[0].Root || all[1].Address != controller.Address || all[1].Networks != 1 || all[1].Problem != "" {
		t.Errorf("%+v, %v", all, err)
	}
	secret := strings.TrimPrefix(controller.SecretString(), controller.Identity.String()+":")
	_ = filepath.WalkDir(m2.DataDir, func(path string, e os.DirEntry, err error) error {
		if b, bad := os.ReadFile(path); err == nil && bad == nil && strings.Contains(string(b), secret) {
			t.Errorf("%s has the controller's secret in the clear", path)
		}
		return nil
	})
}
