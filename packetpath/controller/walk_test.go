package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// withDevices returns a controller whose log has a network with authorized devices. Their addresses begin at 1.
func withDevices(t *testing.T, devices int) (*Controller, vl2.NetworkID) {
	t.Helper()
	c := withLog(t)
	n, err := c.admin.CreateNetwork(t.Context(), &admin.Change{})
	if err != nil {
		t.Fatal(err)
	}
	var all network.DeviceChanges
	for a := range vl1.Address(devices) {
		all = append(all, network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: n.ID, Address: a + 1, Authorized: true}})
	}
	for part := range slices.Chunk(all, network.MaxDeviceChanges) {
		if _, err := c.log.Propose(t.Context(), fsm.Devices{DeviceChanges: part}); err != nil {
			t.Fatal(err)
		}
	}
	return c, n.ID
}

// TestWalk: all devices of a large network are found, in steps. After another change, each is found again, but not more often than needed.
func TestWalk(t *testing.T) {
	const devices = 1000
	c, id := withDevices(t, devices)
	q := c.deliveries
	q.toNetwork(id, reasonNetwork, 1, time.Now())
	found := map[vl1.Address]int{}
	walk := func(steps int) {
		for ok := true; steps != 0 && ok; steps-- {
			var targets []target
			if targets, ok = q.walkOn(priorityBulk, c.view); len(targets) > walkStep {
				t.Fatalf("%d devices in one step", len(targets))
			}
			for _, target := range targets {
				found[target.device]++
			}
		}
	}
	walk(5)
	first := len(found)
	q.toNetwork(id, reasonNetwork, 2, time.Now())
	walk(-1)
	for a := range vl1.Address(devices) {
		want := 1
		if int(a) < first {
			want = 2
		}
		if got := found[a+1]; got != want {
			t.Fatalf("device %d was found %d times, want %d", a+1, got, want)
		}
	}
	if first != 5*walkStep {
		t.Errorf("%d devices after five steps", first)
	}

	last := c.view.State().Networks
	if _, err := c.admin.DeleteNetwork(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	q.toDeletedNetwork(id, last, 3)
	if targets, _ := q.walkOn(priorityBulk, c.view); len(targets) != walkStep || targets[0].reason != reasonDeletion {
		t.Errorf("a deleted network: %+v", targets[:min(1, len(targets))])
	}
}
