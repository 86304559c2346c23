package world

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// machines carries out faults in a world. It implements [faults.Machines] and [faults.Simulator].
type machines struct{ tr *trial }

var _ faults.Simulator = machines{}

func (ms machines) server(name string) *server {
	return ms.tr.servers[slices.IndexFunc(ms.tr.servers, func(s *server) bool { return s.Name == name })]
}

func (ms machines) Kill(members ...*faults.Member) error {
	for _, m := range members {
		ms.server(m.Name).host.kill()
	}
	return nil
}

func (ms machines) Stop(m *faults.Member) error {
	ms.server(m.Name).host.stop()
	return nil
}

func (ms machines) Start(m *faults.Member) error { return ms.server(m.Name).host.tryStart(time.Minute) }

// Freeze stops all input and output of a member. Unlike those of a stopped process, its timers go on.
func (ms machines) Freeze(m *faults.Member, frozen bool) error {
	s := ms.server(m.Name)
	s.host.cores.Freeze(frozen)
	ms.tr.Change(func() { s.isFrozen = frozen })
	return nil
}

func (ms machines) Upgrade(ctx context.Context, m *faults.Member) error {
	const settle = 2 * time.Second
	w := ms.server(m.Name).host.w
	for _, h := range w.hosts {
		if err := errors.Join(h.handOver(ctx), faults.Sleep(ctx, settle), ms.AwaitWhole(ctx)); err != nil {
			return err
		}
	}
	return nil
}

func (ms machines) ReplaceEndpoint(ctx context.Context, m *faults.Member) error {
	h := ms.server(m.Name).host
	h.mu.Lock()
	if h.public == h.v4 {
		h.public = h.v4.Next()
	} else {
		h.public = h.v4
	}
	h.mu.Unlock()
	if err := h.handOver(ctx); err != nil {
		return err
	}
	return faults.Retry(ctx, 3*time.Minute, func() error {
		planet := ms.tr.fleet.hosts[0].running().Cluster.View().State().Planet.World
		if !slices.ContainsFunc(planet.Roots, func(r vl1.Root) bool { return slices.Contains(r.Endpoints, h.endpoints()[0]) }) {
			return fmt.Errorf("the planet lacks %v of %s", h.endpoints()[0], h.name)
		}
		return nil
	})
}

func (ms machines) Renumber(_ context.Context, machine string) error {
	if ms.tr.Member(machine) != nil {
		ms.server(machine).host.router.renumber()
	} else {
		ms.tr.node(machine).home.Renumber()
	}
	ms.tr.noteChange()
	return nil
}

func (ms machines) Move(_ context.Context, d *faults.Device) error {
	ms.tr.node(d.Name).home.Move()
	return nil
}

func (ms machines) Suspend(_ context.Context, d *faults.Device, asleep bool) error {
	n := ms.tr.node(d.Name)
	n.home.Suspend(asleep)
	ms.tr.Change(func() { n.isAsleep = asleep })
	return nil
}

func (ms machines) StopClient(d *faults.Device) {
	n := ms.tr.node(d.Name)
	n.home.Stop()
	ms.tr.Change(func() { n.ponged = time.Time{} }) // its interface goes, with the ARP cache
}

func (ms machines) StartClient(d *faults.Device) error { return ms.tr.node(d.Name).home.Start(0) }

func (ms machines) SetAccess(ctx context.Context, d *faults.Device, out bool) error {
	to := network.Device{Network: ms.tr.fleet.network(0), Address: ms.tr.node(d.Name).home.Address(), Authorized: !out}
	return ms.tr.fleet.change(ctx, fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: to}}})
}

func (ms machines) AwaitWhole(ctx context.Context) error {
	return faults.Retry(ctx, 2*time.Minute, func() error {
		for _, w := range ms.tr.fleet.clusters() {
			if !w.healthy() {
				return fmt.Errorf("%s is not whole", w.name)
			}
		}
		return nil
	})
}

func (ms machines) Reports(ctx context.Context) (all []string) {
	for _, s := range ms.tr.servers {
		l := s.host.running()
		if l == nil {
			continue
		}
		status, err := l.API().Status(ctx)
		if err != nil {
			continue
		}
		for _, text := range slices.Concat(status.Problems, status.Notices) {
			all = append(all, s.Name+": "+text)
		}
	}
	return all
}

func (ms machines) RestartRouter(d *faults.Device) { ms.tr.node(d.Name).home.RestartRouter() }

func (ms machines) cluster(name string) *world {
	all := ms.tr.fleet.clusters()
	return all[slices.IndexFunc(all, func(w *world) bool { return w.name == name })]
}

func (ms machines) Rootctl(ctx context.Context, cluster string, args []string) error {
	return ms.cluster(cluster).leader().host.rootctl(ctx, args...)
}

func (ms machines) ServerOf(d *faults.Device, cluster string) *faults.Member {
	var at netip.AddrPort
	ms.tr.node(d.Name).home.Inspect(func(c *client.Client, now int64) {
		root := c.Upstream(now)
		if cluster != "" {
			root = ms.cluster(cluster).root().Address
		}
		at, _ = c.Route(root, now)
	})
	ms.tr.Lock()
	defer ms.tr.Unlock()
	if !at.IsValid() || ms.tr.siteOf(at) == nil {
		return nil
	}
	return ms.tr.siteOf(at).server.Member
}

func (ms machines) Leader(cluster string) *faults.Member {
	if l := ms.cluster(cluster).leads(); l != nil {
		return ms.tr.Member(l.host.name)
	}
	return nil
}

func (ms machines) TakeResets() map[string]uint64 {
	resets := map[string]uint64{}
	for _, s := range ms.tr.servers {
		s.resets.take(s.host.running(), resets)
	}
	return resets
}

// resetCount is how many resets the member of a host had sent when it was last asked.
type resetCount struct {
	of       *incarnation // nil: none ran
	byReason map[string]uint64
}

// take adds the resets since the last call to a sum, also those of a member that has ended since. present may be nil.
func (c *resetCount) take(present *incarnation, sum map[string]uint64) {
	if c.of != present {
		c.take(c.of, sum)
		*c = resetCount{of: present}
	}
	if present == nil {
		return
	}
	before := c.byReason
	c.byReason = present.Root.ResetReasons()
	for reason, n := range c.byReason {
		if n > before[reason] {
			sum[reason] += n - before[reason]
		}
	}
}
