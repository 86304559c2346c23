package packetpath

import (
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const hubNetwork = vl2.NetworkID(0x8056c2e21c000001)

// networkOf returns a network with the devices 1 to n.
func networkOf(t *testing.T, n int) *network.Set {
	t.Helper()
	var devices network.DeviceChanges
	for i := range n {
		to := network.Device{Network: hubNetwork, Address: vl1.Address(i + 1), Authorized: true}
		devices = append(devices, network.DeviceChange{Set: network.DeviceAuthorized, To: to})
	}
	return viewOf(t,
		&fsm.Bootstrap{ID: [16]byte{1}, Name: "x", Root: newBench(t).w.Self.Identity, Created: 1},
		&fsm.Network{Change: network.Change{Op: network.NetworkCreate, To: network.Network{ID: hubNetwork}}},
		fsm.Devices{DeviceChanges: devices},
	).State().Networks
}

func passOf(kind hubKind, hub vl1.Address, now int64) *hubPass {
	return &hubPass{hubKey: hubKey{hubNetwork, kind}, askedMs: now, except: [1 + session.MaxPartners]vl1.Address{hub}}
}

func TestPassOfAHubTakesSeveralTicks(t *testing.T) {
	var h hubs
	networks := networkOf(t, 5)
	h.add(passOf(hubGateway, 2, 1000))
	for tick, want := range [][]vl1.Address{{1, 3, 4}, {5}, {}} {
		if got := h.due(make([]vl1.Address, 0, 3), networks, 1000); !slices.Equal(got, want) {
			t.Errorf("tick %d: devices %v, want %v", tick, got, want)
		}
	}
}

func TestHubsBeyondTheLimitShareAPass(t *testing.T) {
	const now = 1_000_000
	var h hubs
	networks, space := networkOf(t, 3), make([]vl1.Address, 0, 10)
	for range hubLimits[hubWatched].burst {
		h.add(passOf(hubWatched, 1, now))
		h.due(space, networks, now)
	}
	h.add(passOf(hubWatched, 1, now))
	h.add(passOf(hubWatched, 2, now))
	h.add(passOf(hubGateway, 3, now))
	if got, want := h.due(space, networks, now), []vl1.Address{1, 2}; !slices.Equal(got, want) {
		t.Errorf("at once: devices %v, want only the users of the gateway, %v", got, want)
	}
	if got, want := h.due(space, networks, now+61_000), []vl1.Address{1, 2, 3}; !slices.Equal(got, want) || !h.isIdle() {
		t.Errorf("a minute later: devices %v, want %v once", got, want)
	}
}
