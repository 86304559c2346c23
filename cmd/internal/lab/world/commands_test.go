package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/cities"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// timedCommand is a command of rootctl in two forms: as one request, and as the requests that an earlier rootctl sends for it.
type timedCommand struct {
	name         string
	showsOnline  bool // it must ask the member of the device
	one, earlier func(context.Context, *admin.Client) error
}

// timedCommands are about the device laptop in the network home.
func timedCommands(home vl2.NetworkID, laptop vl1.Address) []timedCommand {
	findNetwork := func(ctx context.Context, c *admin.Client) error { return errorOf(c.Networks(ctx)) }
	listDevices := func(ctx context.Context, c *admin.Client, prefix string) error {
		return c.Devices(ctx, home, prefix, func(*admin.Device) error { return nil })
	}
	findDevice := func(ctx context.Context, c *admin.Client) error {
		return errors.Join(findNetwork(ctx, c), listDevices(ctx, c, ""), listDevices(ctx, c, laptop.String()))
	}
	set, settings := []string{"name"}, admin.DeviceSettings{Name: "laptop"}
	rename := &admin.DeviceChanges{Network: home, Devices: []admin.DeviceChange{{Address: laptop, Set: set, DeviceSettings: settings}}}
	renameByName := func(hold bool) func(context.Context, *admin.Client) error {
		return func(ctx context.Context, c *admin.Client) error {
			devices := &admin.DevicesCommand{Names: []string{"laptop"}, Brief: true, Set: set, DeviceSettings: settings}
			return errorOf(c.RunNetworkCommand(ctx, &admin.NetworkCommand{Network: "home", Hold: hold, Devices: devices}))
		}
	}
	return []timedCommand{
		{"device name", false, renameByName(false), func(ctx context.Context, c *admin.Client) error {
			return errors.Join(findDevice(ctx, c), errorOf(c.ChangeDevices(ctx, rename)))
		}},
		{"device name, on a terminal", false, renameByName(true), func(ctx context.Context, c *admin.Client) error {
			preview := &admin.Proposal{Devices: rename}
			return errors.Join(findDevice(ctx, c), errorOf(c.PreviewChange(ctx, preview)), errorOf(c.ChangeDevices(ctx, rename)))
		}},
		{"device list", true, func(ctx context.Context, c *admin.Client) error {
			_, _, err := c.LookUpDevices(ctx, "home")
			return err
		}, func(ctx context.Context, c *admin.Client) error {
			return errors.Join(findNetwork(ctx, c), listDevices(ctx, c, ""))
		}},
		{"device show", true, func(ctx context.Context, c *admin.Client) error {
			return errorOf(c.LookUpNetwork(ctx, &admin.NetworkLookup{Network: "home", With: admin.WithDevice, Device: "laptop"}))
		}, findDevice},
		{"network show", false, func(ctx context.Context, c *admin.Client) error {
			return errorOf(c.LookUpNetwork(ctx, &admin.NetworkLookup{Network: "home", With: admin.WithFlaws}))
		}, func(ctx context.Context, c *admin.Client) error {
			return errors.Join(findNetwork(ctx, c), errorOf(c.NetworkFlaws(ctx, home)))
		}},
	}
}

func errorOf[T any](_ T, err error) error { return err }

// medianTime returns how long a request usually takes at a member. Some runs have to wait for a confirmation that is under way.
func (h *host) medianTime(ctx context.Context, request func(context.Context, *admin.Client) error) time.Duration {
	h.w.Helper()
	c := h.adminClient()
	defer c.Close()
	var times []time.Duration
	for range 5 {
		time.Sleep(time.Second)
		began := time.Now()
		if err := request(ctx, c); err != nil {
			h.w.Fatalf("at %s: %v", h.name, err)
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return times[len(times)/2].Round(time.Millisecond)
}

// TestRoundTripsOfCommands times commands with Alice's six members, at the leader and at the member that is farthest from it. The device is
// online at that member.
func TestRoundTripsOfCommands(t *testing.T) {
	table, err := cities.Load()
	if err != nil {
		t.Fatal(err)
	}
	inWorld(t, 1, 6, table.Of("alice"), func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		defer cancel()
		time.Sleep(2 * time.Minute) // the members measure their round trips, and choose the leader
		w.settle()
		leader := w.leader().host
		roundTrip := func(a, b *host) time.Duration { return 2 * w.oneWay(a.place, b.place) }
		farthestFrom := func(h *host) *host {
			return slices.MaxFunc(w.hosts, func(a, b *host) int { return int(roundTrip(h, a) - roundTrip(h, b)) })
		}
		far, home := farthestFrom(leader), w.lan(ctx)
		laptop, _ := home.join(far)
		commands := timedCommands(home.id, laptop.id.Address)
		leader.medianTime(ctx, func(ctx context.Context, c *admin.Client) error {
			change := &admin.Change{ID: home.id, Set: []string{"name"}, Name: "home"}
			return errors.Join(errorOf(c.ChangeNetwork(ctx, change)), commands[0].earlier(ctx, c))
		})
		for _, h := range []*host{leader, far} {
			quorum := h.medianTime(ctx, func(ctx context.Context, _ *admin.Client) error { return h.running().Cluster.Sync(ctx) })
			farthest := roundTrip(h, farthestFrom(h)).Round(time.Millisecond)
			at := fmt.Sprintf("%s (leader: %t)", table[h.city].Name, h == leader)
			t.Logf("%s: %v to the quorum, %v to the farthest member", at, quorum, farthest)
			for _, c := range commands {
				earlier, one := h.medianTime(ctx, c.earlier), h.medianTime(ctx, c.one)
				t.Logf("  %-27s %v in several requests, %v in one", c.name, earlier, one)
				limit := 2 * quorum
				if c.showsOnline {
					limit = quorum + farthest
				}
				if one > limit+10*time.Millisecond {
					t.Errorf("%s at %s takes %v, want two round trips: %v", c.name, at, one, limit)
				}
			}
		}
	})
}
