package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
)

// TestRevocationsInRounds: if more devices are shut out than fit into a packet, the others are revoked a moment later.
func TestRevocationsInRounds(t *testing.T) {
	const devices = 2*maxRevocations + 5
	set, id, _ := lan(t, logtest.Identity(t), devices)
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

// TestOutboxRepeats: only revocations that a device may lack are repeated, and no longer once they are withdrawn.
func TestOutboxRepeats(t *testing.T) {
	for _, c := range []struct {
		name               string
		lacking, withdrawn bool
		want               []int64 // ms of the packets
	}{
		{name: "routine", want: []int64{0}},
		{name: "lacking", lacking: true, want: []int64{0, 1200, 3600}},
		{name: "withdrawn", lacking: true, withdrawn: true, want: []int64{0}},
	} {
		const start = 1_000_000
		r := &revocation{device: 1}
		box := &outbox{queued: []*revocation{r}, lacking: c.lacking}
		var got []int64
		for now := int64(start); now < start+10_000; now += 100 {
			if box.dueIn(now) > 0 || box.empty() {
				continue
			}
			if packet, _ := box.next(); len(packet) > 0 {
				got = append(got, now-start)
				box.sentMS = now
			}
			r.withdrawn = c.withdrawn
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: packets after %v ms, want %v", c.name, got, c.want)
		}
	}
}
