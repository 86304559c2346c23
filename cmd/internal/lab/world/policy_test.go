package world

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl2"
)

// pushesOf returns how many configurations each device gets because of a change. The devices must not ask by themselves.
func (l *lan) pushesOf(change func()) []int {
	counts := make([]int, len(l.laptops))
	add := func(sign int) {
		time.Sleep(10 * time.Second)
		for i, d := range l.laptops[:len(counts)] {
			d.mu.Lock()
			counts[i] += sign * d.renewed
			d.mu.Unlock()
		}
	}
	add(-1)
	change()
	add(1)
	return counts
}

// TestPolicyPushesOnlyWhereItMust: a device that comes or changes costs the others no configuration, though the policy names it.
func TestPolicyPushesOnlyWhereItMust(t *testing.T) {
	inWorld(t, 1, 1, []int{amsterdam}, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		l := w.lan(ctx)
		for range 4 {
			d, _ := l.join(w.hosts[0])
			d.mu.Lock()
			d.lowBandwidth = true
			d.mu.Unlock()
		}
		name := func(d *laptop, name string) {
			to := network.Device{Network: l.id, Address: d.id.Address, Name: name}
			l.change(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceName, To: to}}})
		}
		const sentences = "everybody reaches nas\neverybody reaches printer"
		policy := network.Network{ID: l.id, Policy: sentences, Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})}
		policy.PolicyLevel = network.ClosedPolicyLevel
		const fields = network.NetworkPolicy | network.NetworkPolicyLevel | network.NetworkRules
		for _, step := range []struct {
			what   string
			change func()
			want   []int // new tags are sent twice
		}{
			{"a policy", func() {
				l.change(&fsm.Network{Op: network.NetworkSet, Set: fields, To: policy})
			}, []int{2, 2, 2, 2}},
			{"a name that the policy has", func() { name(l.laptops[1], "nas") }, []int{0, 2, 0, 0}},
			{"another name", func() { name(l.laptops[2], "tv") }, []int{0, 0, 1, 0}},
			{"a new device", func() {
				d, _ := l.join(w.hosts[0])
				name(d, "printer")
			}, []int{0, 0, 0, 0}},
		} {
			if got := l.pushesOf(step.change); !slices.Equal(got, step.want) {
				t.Errorf("after %s, the devices get %v configurations, want %v", step.what, got, step.want)
			}
		}
	})
}
