package controller

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// TestRevocationsInRounds: if more devices are shut out than fit into a packet, the others are revoked a moment later.
func TestRevocationsInRounds(t *testing.T) {
	const devices = 2*maxRevocations + 5
	set, id, _ := lan(t, identity(t), devices)
	w, out := network.NewWriter(set), network.DeviceChanges{}
	for i := range devices {
		out = append(out, network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: vl1.Address(i + 1)}})
	}
	if err := w.Devices(9, 9000, out); err != nil {
		t.Fatal(err)
	}
	list, now, seen := shutOut{}, time.Now().UnixMilli(), map[vl1.Address]bool{}
	list.update(set, &fsm.State{Time: 9000, Networks: w.Set()})
	for range 3 {
		round := list[id].nextRound(now)
		if len(round) == 0 || len(round) > maxRevocations {
			t.Errorf("%d in one round", len(round))
		}
		for _, r := range round {
			seen[r.device] = true
		}
		if len(list[id].nextRound(now+revokeEvery/2)) != 0 {
			t.Error("devices take one packet a second")
		}
		now += revokeEvery
	}
	if len(seen) != devices || len(list[id].nextRound(now)) != 0 {
		t.Errorf("%d of %d devices were revoked", len(seen), devices)
	}
}
