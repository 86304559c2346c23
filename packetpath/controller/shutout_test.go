package controller

import (
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const hourMS = 3_600_000

// changeFirst applies one change to the devices 1 to n.
func changeFirst(t *testing.T, w *network.Writer, id vl2.NetworkID, n int, nowMS int64, c network.DeviceChange) {
	t.Helper()
	var all network.DeviceChanges
	for i := range vl1.Address(n) {
		c.To.Network, c.To.Address = id, i+1
		all = append(all, c)
	}
	if err := w.Devices(w.Set().Changed()+1, nowMS, all); err != nil {
		t.Fatal(err)
	}
}

// TestShutOutWithoutRevocations: a member that catches up, for example from a snapshot, finds all devices that left. It does not matter
// that the log has dropped their revocations.
func TestShutOutWithoutRevocations(t *testing.T) {
	const changedMS = 9000
	for _, c := range []struct {
		name    string
		devices int
		nowMS   int64
		forget  bool
	}{
		{"too many shut out", 10_500, changedMS, false},
		{"too many forgotten", 10_500, changedMS, true},
		{"shut out long ago", 2, 5 * hourMS, false},
		{"forgotten long ago", 2, 5 * hourMS, true},
	} {
		old, id, _ := lan(t, logtest.Identity(t), c.devices+1)
		w, change := network.NewWriter(old), network.DeviceChange{Forget: c.forget}
		if !c.forget {
			change.Set = network.DeviceAuthorized
		}
		changeFirst(t, w, id, c.devices, changedMS, change)
		w.Expire(99, c.nowMS)
		list := shutOut{}
		forgotten := list.update(old, &fsm.State{Time: c.nowMS, Networks: w.Set()})
		if got := len(list[id].byDevice); got != c.devices || c.forget && len(forgotten) != c.devices {
			t.Fatalf("%s: %d devices are revoked and %d forgotten, want %d", c.name, got, len(forgotten), c.devices)
		}
		changeFirst(t, w, id, 1, c.nowMS, network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Authorized: true}})
		back, _ := w.Set().Device(id, 1)
		next := max(back.VoidUntil+1, back.AuthorizedAt)
		if threshold := list[id].byDevice[1].threshold; threshold < network.Horizon(changedMS) || threshold >= next {
			t.Errorf("%s: threshold %d, want from %d to below %d", c.name, threshold, network.Horizon(changedMS), next)
		}
	}
}

// TestRemindersEnd: devices get a revocation again for as long as a member is silent, and then until the certificates are too old.
func TestRemindersEnd(t *testing.T) {
	old, id, _ := lan(t, logtest.Identity(t), 30)
	w := network.NewWriter(old)
	changeFirst(t, w, id, 20, 9000, network.DeviceChange{Set: network.DeviceAuthorized})
	at := func(nowMS, heardMS int64) *fsm.State {
		return &fsm.State{Time: nowMS, Networks: w.Set(), Members: []fsm.Member{{Up: 1, LastReport: nowMS}, {Up: 1, LastReport: heardMS}}}
	}
	w.Expire(99, 9*hourMS)
	list := shutOut{}
	list.load(at(9*hourMS, 8000))
	list[id].review(someTimeMS, all(offline))
	list.expire(at(9*hourMS, 8000))
	list.expire(at(19*hourMS, 8000))
	list.expire(at(20*hourMS, 20*hourMS))
	list.expire(at(20*hourMS+network.DefaultWindow.Milliseconds()*5/4, 20*hourMS))
	if list[id] == nil || len(list[id].byDevice) != 20 {
		t.Fatal("the reminders end while devices accept the certificates")
	}
	if list.expire(at(21*hourMS, 21*hourMS)); len(list) != 0 {
		t.Error("the reminders never end")
	}
}

// TestRepeatCoversLaterCertificates: a member of the release before signs with its running clock while it is cut off.
func TestRepeatCoversLaterCertificates(t *testing.T) {
	list := shutOut{}
	list.add(1, 1, 10_000, 0)
	list[1].review(someTimeMS, all(running))
	list.repeat(1, hourMS)
	list[1].review(someTimeMS, all(running))
	if order := list[1].sendable(); len(order) != 1 || order[0].threshold != hourMS-1 {
		t.Errorf("the list is %+v, want one revocation up to %d", order, hourMS-1)
	}
}
