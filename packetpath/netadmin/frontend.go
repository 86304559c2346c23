package netadmin

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// FrontEnds answers the HTTP API for front ends.
type FrontEnds struct {
	*Service
	listen []netip.AddrPort

	mu         sync.Mutex // guards the following fields
	online     Observations
	asked      time.Time     // when online was last refreshed
	refreshing chan struct{} // closed when the refresh ends; nil: none is running
}

var (
	_ controllerapi.Source = (*FrontEnds)(nil)
	_ admin.Committer      = (*FrontEnds)(nil)
)

const (
	// connectedEvery is how long the answers of other members are cached.
	connectedEvery = 2 * time.Second
	connectedWait  = 300 * time.Millisecond
	refreshWithin  = time.Second
)

// NewFrontEnds returns the source for the HTTP API. listen are the root's UDP addresses.
func NewFrontEnds(svc *Service, listen []netip.AddrPort) *FrontEnds {
	return &FrontEnds{Service: svc, listen: listen}
}

// Confirm implements [admin.Committer].
func (f *FrontEnds) Confirm(ctx context.Context, what string) error {
	if f.cluster == nil {
		return nil
	}
	return f.cluster.Confirm(ctx, what)
}

// Once implements [admin.Committer].
func (f *FrontEnds) Once(ctx context.Context, what string, q *admin.KeyedRequest, run admin.RunFunc) (admin.Reply, error) {
	if f.cluster == nil {
		return run(ctx), nil
	}
	return f.cluster.Once(ctx, what, q, run)
}

func (f *FrontEnds) CreateNetwork(ctx context.Context, q *admin.Change) (*admin.Network, error) {
	return recorded(ctx, f, "create network", q.Detail(), func(ctx context.Context) (*admin.Network, error) {
		return f.createNetwork(ctx, q, fromFrontEnd)
	})
}

func (f *FrontEnds) ChangeNetwork(ctx context.Context, q *admin.Change) (*admin.Network, error) {
	return recorded(ctx, f, "change network", q.Detail(), func(ctx context.Context) (*admin.Network, error) {
		return f.changeNetwork(ctx, q, fromFrontEnd)
	})
}

func (f *FrontEnds) DeleteNetwork(ctx context.Context, id vl2.NetworkID) (*admin.Network, error) {
	return recorded(ctx, f, "delete network", id.String(), func(ctx context.Context) (*admin.Network, error) {
		return f.Service.DeleteNetwork(ctx, id)
	})
}

func (f *FrontEnds) ChangeDevices(ctx context.Context, q *admin.DeviceChanges) ([]admin.Device, error) {
	return recorded(ctx, f, "change devices", q.Detail(), func(ctx context.Context) ([]admin.Device, error) {
		return f.changeDevices(ctx, q, fromFrontEnd)
	})
}

// recorded makes a change, and adds it to the record of changes unless detail is "".
func recorded[A any](ctx context.Context, f *FrontEnds, what, detail string, change func(context.Context) (A, error)) (A, error) {
	attempt := cmp.Or(admin.AttemptOf(ctx), new(admin.Attempt))
	attempt.By, attempt.What, attempt.FromRequest = "a front end", "", true
	if detail != "" {
		attempt.What = what + ": " + detail
	}
	answer, err := change(admin.WithRights(admin.WithAttempt(ctx, attempt), &admin.Rights{Role: admin.ConsoleNetworks}))
	if attempt.Made && !attempt.Recorded && detail != "" && f.cluster != nil {
		f.cluster.Record(ctx, attempt.By, attempt.What)
	}
	return answer, err
}

func (f *FrontEnds) Describe() (*controllerapi.Controller, error) {
	state := f.view.State()
	c := &controllerapi.Controller{Identity: f.self.Identity, Software: "rootd " + build.Current().Version, Listen: f.listen}
	if p := state.Planet; p != nil {
		c.PlanetID, c.PlanetTimestamp = p.World.ID, p.World.Timestamp
	}
	if f.cluster != nil {
		if err := f.cluster.CaughtUp("answer a front end"); err != nil {
			return nil, err
		}
		if m, ok := state.Member(f.cluster.ID()); ok {
			c.Endpoints = m.Endpoints
		}
	}
	return c, nil
}

func (f *FrontEnds) Members(id vl2.NetworkID, first, last vl1.Address) iter.Seq[*controllerapi.Device] {
	return func(yield func(*controllerapi.Device) bool) {
		state := f.view.State()
		n, ok := state.Networks.Network(id)
		if !ok {
			return
		}
		for d := range state.Networks.DevicesFrom(id, first) {
			if d.Address > last {
				return
			}
			a := &controllerapi.Device{Device: f.DescribeDevice(n, d, nil), ByNetwork: d.Authorized && !d.Edited, Software: softwareOf(state, d.Address, &table.Record{})}
			if d.DeauthorizedAt != 0 {
				a.DeauthorizedAt = time.UnixMilli(d.DeauthorizedAt)
			}
			if !yield(a) {
				return
			}
		}
	}
}

func (f *FrontEnds) Revisions(id vl2.NetworkID) iter.Seq2[vl1.Address, uint64] {
	return func(yield func(vl1.Address, uint64) bool) {
		for d := range f.view.State().Networks.Devices(id) {
			if !yield(d.Address, d.Revision) {
				return
			}
		}
	}
}

// softwareOf returns a device's version from the peer table. It also fills in r, except for the key.
func softwareOf(state *fsm.State, a vl1.Address, r *table.Record) (s controllerapi.Software) {
	if state.PeerKeyless(a, r) {
		s = controllerapi.Software{Protocol: int(r.Protocol), Major: int(r.Major), Minor: int(r.Minor), Revision: int(r.Revision)}
	}
	return s
}

func (f *FrontEnds) Holder(id vl2.NetworkID, ip netip.Addr) (vl1.Address, bool) {
	return f.view.State().Networks.Holder(id, ip)
}

func (f *FrontEnds) Online(ctx context.Context, only vl1.Address) []controllerapi.Peer {
	online, state, now := f.connected(ctx), f.view.State(), f.date()
	addresses := []vl1.Address{only}
	if only == 0 {
		addresses = slices.Sorted(maps.Keys(online))
	}
	peers := make([]controllerapi.Peer, 0, len(addresses))
	for _, a := range addresses {
		c, ok := online[a]
		if !ok || !c.IsOnline(now) {
			continue
		}
		var r table.Record
		p := controllerapi.Peer{Address: a, Software: softwareOf(state, a, &r), RoundTrip: c.RoundTrip, Heard: time.UnixMilli(c.Asked)}
		for _, e := range [...]netip.AddrPort{r.V4, r.V6} {
			if e.IsValid() {
				p.Endpoints = append(p.Endpoints, e)
			}
		}
		peers = append(peers, p)
	}
	return peers
}

// connected returns the devices of all members. Concurrent requests share one refresh, and wait only briefly for it.
func (f *FrontEnds) connected(ctx context.Context) Observations {
	f.mu.Lock()
	done := f.refreshing
	if done == nil && time.Since(f.asked) > connectedEvery {
		done = make(chan struct{})
		f.refreshing, f.asked = done, time.Now()
		go f.refresh(context.WithoutCancel(ctx), done)
	}
	online := f.online
	f.mu.Unlock()
	if done == nil {
		return online
	}
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(connectedWait): // a member may be dead but not yet declared down
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.online
}

func (f *FrontEnds) refresh(ctx context.Context, done chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, refreshWithin)
	defer cancel()
	everywhere := network.Entry{Network: &network.Network{}}
	for n := range f.view.State().Networks.Networks() {
		everywhere.Devices += n.Devices
	}
	all := f.seen(ctx, &everywhere, 0, 1<<40-1)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.online, f.refreshing = all, nil
	close(done)
}
