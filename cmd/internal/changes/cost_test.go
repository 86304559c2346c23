package changes_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/changes"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func orStop[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// BenchmarkRename changes one device of a network through a lone member, with the guard, the record and the answer.
func BenchmarkRename(b *testing.B) {
	for _, devices := range []int{100, 100_000} {
		b.Run(fmt.Sprint(devices, " devices"), func(b *testing.B) {
			ctx, quiet := b.Context(), slog.New(slog.DiscardHandler)
			endpoints := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}
			dir := orStop(datadir.OpenOrCreate(b.TempDir(), datadir.Options{Name: "m1", Endpoints: endpoints, Now: time.Now()}))
			o := cluster.Options{Dir: dir, Platform: cluster.ThisMachine(), Logger: quiet, DescribeDelta: changes.Describe}
			c := orStop(cluster.Open(ctx, o))
			ended := make(chan error)
			go func() { ended <- c.RunLog(ctx) }()
			b.Cleanup(func() { _, _, _ = <-ended, c.Close(), dir.Close() })
			orStop(c.Propose(ctx, &fsm.Bootstrap{ID: dir.Meta.ClusterID(), Name: "alice", Root: dir.Identity.Identity, Created: 1}))
			orStop(c.Propose(ctx, &fsm.Set{Key: "feature_level", Value: strconv.Itoa(int(build.FeatureLevel))}))
			networks := controller.New(dir.Identity, c, quiet).Admin()
			id := orStop(networks.CreateNetwork(ctx, orStop(admin.NewNetwork("home", "10.0.0.0/8", false, nil)))).ID
			change := func(ctx context.Context, all ...admin.DeviceChange) {
				orStop(networks.ChangeDevices(ctx, &admin.DeviceChanges{Network: id, Devices: all, Brief: true}))
			}
			all := make([]admin.DeviceChange, devices)
			for i := range all {
				all[i].Address, all[i].Authorized, all[i].Set = vl1.Address(1+i), true, []string{"authorized"}
			}
			change(ctx, all...)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				rename := admin.DeviceChange{
					Address: all[i%devices].Address, Set: []string{"name"},
					Name: "pc" + strconv.Itoa(i),
				}
				change(admin.WithAttempt(ctx, &admin.Attempt{By: "ann", What: "rename", FromRequest: true}), rename)
			}
		})
	}
}
