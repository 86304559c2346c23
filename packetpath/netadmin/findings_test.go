package netadmin

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

func TestRequestsLeaveLargeNetworksToTheBackground(t *testing.T) {
	l := newLargeNetwork(t, checkedAtOnce+1)
	small, err := l.CreateNetwork(t.Context(), &admin.Change{})
	if err != nil {
		t.Fatal(err)
	}
	before := l.networks()
	l.changeOne(t, changesOfOneDevice[0].change)
	renamed := l.networks()
	phone := admin.DeviceChange{
		Address: scattered(7), Set: []string{"name"},
		Name: "phone",
	}
	if _, err := l.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: small.ID, Devices: []admin.DeviceChange{phone}}); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		var set atomic.Pointer[network.Set]
		var checks atomic.Int32
		f := findings{check: func(set *network.Set, n *network.Entry) []problem.Problem {
			checks.Add(1)
			if d, ok := set.Device(n.ID, scattered(7)); ok {
				return []problem.Problem{problem.NetworkSettingBroken.New("", d.Name)}
			}
			return nil
		}}
		expect := func(when string, wantChecks int32, want ...string) {
			t.Helper()
			got := slices.Sorted(slices.Values(problem.Texts(slices.Concat(f.list(set.Load)...))))
			if checked := checks.Swap(0); checked != wantChecks || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%s: %q after %d checks, want %q after %d", when, got, checked, want, wantChecks)
			}
		}
		set.Store(before)
		go f.run(t.Context(), set.Load)
		time.Sleep(2*wait.Rest + wait.Rest/2) // between two ticks, or the loop and the test would run at the same moment
		expect("after the start", 2, "pc-7")
		set.Store(renamed)
		time.Sleep(2 * wait.Rest)
		expect("after a change in the large network", 0, "pc-7")
		time.Sleep(2 * wait.Rest)
		expect("a moment later", 1, "laptop-1")
		set.Store(l.networks())
		expect("after a change in the small network", 1, "laptop-1", "phone")
		set.Store(network.NewWriter(nil).Set())
		expect("without networks", 0)
	})
}
