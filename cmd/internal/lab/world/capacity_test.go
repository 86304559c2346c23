package world

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/problem"
)

func inLAN(t *testing.T, members int, f func(*lan)) {
	t.Helper()
	inWorld(t, 1, members, nil, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		f(w.lan(ctx))
	})
}

// TestSmallestMemberSetsTheLimit: strangers arrive at a large member, and a small one limits them. An own device is recorded anyway.
func TestSmallestMemberSetsTheLimit(t *testing.T) {
	long(t)
	inLAN(t, 2, func(l *lan) {
		const limit = 3
		large, small := l.hosts[0], l.hosts[1]
		small.restartWith(func(m *incarnation) { m.simulation.Platform.Memory = limit << 10 })
		l.settle()
		state := func() *fsm.State { return large.running().Cluster.View().State() }
		l.until("the large member has the limit", time.Minute, func() bool {
			return large.running().Cluster.Capacity.PeerLimit(state()) == limit
		})

		for range 2 * limit {
			l.device(large, false).ask(askHello, nil)
			time.Sleep(time.Second)
		}
		texts := strings.Join(large.running().problemTexts(problem.DeviceTableFull), "\n")
		if state().Peers != limit || !strings.Contains(texts, "of server "+small.name) {
			l.Errorf("%d devices are recorded, and the problem is %q", state().Peers, texts)
		}

		late := l.device(large, false)
		late.ask(askHello, nil)
		time.Sleep(10 * time.Second)
		l.joinAs(late)
		l.until("the small member has the own device", 15*time.Second, func() bool {
			return small.running().Cluster.View().State().Peers == limit+1
		})
	})
}

func TestPublicNetworkHasALimit(t *testing.T) {
	inLAN(t, 1, func(l *lan) {
		const limit = 2
		h := l.hosts[0]
		l.change(&fsm.Network{Set: network.NetworkPublic, To: network.Network{ID: l.id, Public: true}})
		l.change(&fsm.Set{Key: "max_public_devices", Value: "2"})
		var last *laptop
		for range 2 * limit {
			last = l.startLaptop(l.device(h, false), "")
			time.Sleep(10 * time.Second)
		}
		if n, _ := h.running().Cluster.View().State().Networks.Network(l.id); n.Devices != limit {
			l.Errorf("the network has %d devices", n.Devices)
		}

		to := network.Device{Network: l.id, Address: last.id.Address, Authorized: true}
		l.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: to}}})
		l.until("a device that the operator authorizes gets in", 2*time.Minute, func() bool {
			last.mu.Lock()
			defer last.mu.Unlock()
			return last.renewed > 0
		})
	})
}
