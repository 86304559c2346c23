package world

import (
	"context"
	"reflect"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// rename changes the name of a device through the admin API. The name is also the idempotency key.
func (l *lan) rename(at *host, device vl1.Address, name string) admin.Device {
	l.Helper()
	client := at.adminClient()
	defer client.Close()
	change := admin.DeviceChange{Address: device, Set: []string{"name"}, Name: name}
	devices, err := client.ChangeDevices(admin.WithIdempotencyKey(l.ctx, name), &admin.DeviceChanges{
		Network: l.id, Devices: []admin.DeviceChange{change},
	})
	if err != nil || len(devices) != 1 {
		l.Fatalf("rename %v to %s at %s: %v, %v", device, name, at.name, devices, err)
	}
	return devices[0]
}

// A caller gets its answer before the log does. Whatever happens in between, a repetition changes nothing.
func TestAnswerOfAChangeReachesTheLogLater(t *testing.T) {
	const device = vl1.Address(0x1122334455)
	for _, c := range []struct {
		name     string
		between  func(*host)
		wantName string // in the answer to the repetition
	}{
		{"nothing", func(*host) {}, "first"},
		{"its member stops", (*host).stop, "first"},
		{"its member crashes and is back", func(h *host) { h.kill(); h.start() }, "first"},
		{"its member is lost", (*host).kill, "second"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inPrivateNetwork(t, 3, func(l *lan) {
				asked, other := l.follower(), l.leader().host
				first := l.rename(asked, device, "first")
				c.between(asked)
				second := l.rename(other, device, "second")
				again := l.rename(other, device, "first")
				if want := map[string]admin.Device{"first": first, "second": second}[c.wantName]; !reflect.DeepEqual(again, want) {
					t.Errorf("the repetition gets %+v, want %+v", again, want)
				}
				if third := l.rename(other, device, "third"); third.Revision != second.Revision+1 {
					t.Errorf("revision %d follows %d: the repetition has changed the device", third.Revision, second.Revision)
				}
			})
		})
	}
}

// Neither the answer's own commit nor a member that says nothing delays a change. Its answer still shows where the device is.
func TestChangeTakesOneRoundTrip(t *testing.T) {
	inWorld(t, 1, 3, []int{0, 1, 2}, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		l := w.lan(ctx)
		leader, silent := l.leader().host, l.follower()
		device := l.joinAt(leader)[0].id.Address
		l.rename(leader, device, "warm")
		l.isolate(silent, true)
		began := time.Now()
		leader.mustPropose(&fsm.Set{Key: "keep_alive", Value: "5h"})
		commit := time.Since(began)

		began = time.Now()
		got := l.rename(leader, device, "laptop")
		if took := time.Since(began); took > commit*3/2 {
			t.Errorf("the change took %v, a commit takes %v", took, commit)
		}
		if !got.Online || got.Member != leader.name {
			t.Errorf("the answer shows the device online: %v, at %q; want it at %s", got.Online, got.Member, leader.name)
		}
	})
}

func TestAnswerShowsADeviceAtAnotherMember(t *testing.T) {
	inPrivateNetwork(t, 3, func(l *lan) {
		there := l.follower()
		got := l.rename(l.leader().host, l.joinAt(there)[0].id.Address, "laptop")
		if !got.Online || got.Member != there.name {
			t.Errorf("the answer shows the device online: %v, at %q; want it at %s", got.Online, got.Member, there.name)
		}
	})
}
