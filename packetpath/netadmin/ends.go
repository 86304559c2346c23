package netadmin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
	"weak"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

const (
	endsEvery = 500 * time.Millisecond

	// The leader counts rounds in which an ephemeral device was silent, and not time. So an outage does not count.
	silenceEvery = time.Minute
	silentRounds = 10
	// While a member does not answer, it may be serving the device. Then a round counts so little that a day passes.
	doubtfulRound = silentRounds / (24 * 60.0)
)

// endAfter returns the end of an access that begins now.
func (svc *Service) endAfter(d time.Duration) int64 {
	if d == 0 {
		return 0
	}
	return svc.date() + d.Milliseconds()
}

// addEnds gives changes the ends that the admin API has asked for.
func (svc *Service) addEnds(n *network.Network, changes network.DeviceChanges, asked []admin.DeviceChange) error {
	asked = slices.DeleteFunc(slices.Clone(asked), func(d admin.DeviceChange) bool { return d.Waiting })
	for i := range changes {
		if changes[i].Set&network.DeviceUntil == 0 || asked[i].ForSeconds == 0 {
			continue
		}
		if n.Public {
			return fmt.Errorf("the access of device %s cannot end: %w", asked[i].Address, network.ErrPublic)
		}
		changes[i].To.Until = svc.endAfter(time.Duration(asked[i].ForSeconds) * time.Second)
	}
	return nil
}

type deviceKey struct {
	network vl2.NetworkID
	device  vl1.Address
}

// ends is the leader's index of the devices that will not stay.
type ends struct {
	*Service
	read    uint64                                    // the index has all changes up to this entry
	until   map[deviceKey]int64                       // ms
	silence map[vl2.NetworkID]map[vl1.Address]float64 // of ephemeral devices, in rounds
	counted time.Time                                 // the last round
	heard   lastseen.Hearing                          // in that round

	upgraded weak.Pointer[network.Set] // the last state whose policies were upgraded
}

func newEnds(svc *Service) *ends {
	return &ends{Service: svc, until: map[deviceKey]int64{}, silence: map[vl2.NetworkID]map[vl1.Address]float64{}, counted: time.Now()}
}

// watchEnds revokes and forgets devices, and upgrades policies, while this member leads, until ctx ends.
func (svc *Service) watchEnds(ctx context.Context) {
	var e *ends
	for wait.Tick(ctx, e.period()) {
		if !svc.cluster.IsLeader() {
			e = nil
			continue
		}
		if e == nil {
			e = newEnds(svc)
		}
		e.step(ctx)
		e.upgradePolicies(ctx)
	}
}

// period returns how often a member looks. e is nil unless it leads.
func (e *ends) period() time.Duration {
	if e == nil || len(e.until) == 0 {
		return wait.Rest
	}
	return endsEvery
}

func (e *ends) step(ctx context.Context) {
	nets := e.view.State().Networks
	e.follow(nets)
	e.end(ctx, "access ended", e.lapsed(nets))
	if time.Since(e.counted) >= silenceEvery {
		e.counted = time.Now()
		e.end(ctx, "ephemeral and silent, forgotten", e.silent(ctx, nets))
	}
}

// end proposes changes. The record of changes tells the devices that are out for a reason from those that stay.
func (e *ends) end(ctx context.Context, why string, changes network.DeviceChanges) {
	var out, narrowed network.DeviceChanges
	for _, c := range changes {
		if c.To.Authorized {
			narrowed = append(narrowed, c)
		} else {
			out = append(out, c)
		}
	}
	e.apply(ctx, why, out)
	e.apply(ctx, "a grant ended, and others last", narrowed)
}

// follow adds changed devices to the index. Those that are gone leave it when their turn comes.
func (e *ends) follow(nets *network.Set) {
	for d := range nets.ChangedDevices(e.read) {
		if delete(e.until, deviceKey{d.Network, d.Address}); d.NextEnd() != 0 {
			e.until[deviceKey{d.Network, d.Address}] = d.NextEnd()
		}
		if d.HasEphemeralGrant() {
			if e.silence[d.Network] == nil {
				e.silence[d.Network] = map[vl1.Address]float64{}
			}
			e.silence[d.Network][d.Address] = 0
		}
	}
	e.read = nets.Changed()
}

// lapsed returns the changes for the devices whose access has ended, or one of whose grants.
func (e *ends) lapsed(nets *network.Set) (changes network.DeviceChanges) {
	now := e.date()
	for k, until := range e.until {
		if until > now {
			continue
		}
		d, ok := nets.Device(k.network, k.device)
		if !ok {
			delete(e.until, k)
			continue
		}
		if len(d.Grants) > 0 {
			changes = append(changes, network.DeviceChange{Set: network.DeviceGrants | network.DeviceRevision, To: *d.At(now)})
			continue
		}
		changes = append(changes, network.DeviceChange{
			Set: network.DeviceAuthorized | network.DeviceLapsed | network.DeviceRevision,
			To:  network.Device{Network: d.Network, Address: d.Address, Revision: d.Revision, Lapsed: true},
		})
	}
	return changes
}

// silent counts a round, and returns the changes for the ephemeral devices that have been silent for long enough.
func (e *ends) silent(ctx context.Context, nets *network.Set) (changes network.DeviceChanges) {
	if len(e.silence) == 0 {
		return nil
	}
	// Devices need time to come back after an outage, so a round counts only if the cluster has also heard others in the one before.
	before := e.heard
	e.heard = e.hearing(ctx)
	hearing, records := min(before, e.heard), e.view.State().Records
	for id, devices := range e.silence {
		n, ok := nets.Network(id)
		if !ok || len(devices) == 0 {
			delete(e.silence, id)
			continue
		}
		seen, complete := e.presence.Seen(ctx, n, 0, lastAddress)
		for a := range devices {
			d, ok := nets.Device(id, a)
			switch {
			case !ok || !d.HasEphemeralGrant() || d.Barred(): // forgetting it would let it back in
				delete(devices, a)
			case seen[a].IsOnline(e.date()):
				devices[a] = 0
			case !hearing.Covers(cmp.Or(seen[a].From, lastseen.Read(records, keyOf(d)).From)):
				// The cluster would not hear the device, so the round does not count.
			case complete:
				devices[a]++
			default:
				devices[a] += doubtfulRound
			}
			if devices[a] >= silentRounds {
				changes = append(changes, afterSilence(d))
			}
		}
	}
	return changes
}

// hearing asks the members about the devices of all networks. Each answers with a limited number of them, which is enough.
func (e *ends) hearing(ctx context.Context) (h lastseen.Hearing) {
	seen := e.seen(ctx, &network.Entry{Network: &network.Network{}}, 0, lastAddress)
	now := e.date()
	for _, o := range seen {
		h = h.With(o.sighting(), now)
	}
	return h
}

// afterSilence forgets a device that has only ephemeral grants. Another one loses these, and stays.
func afterSilence(d *network.Device) network.DeviceChange {
	if d.Ephemeral {
		return network.DeviceChange{Forget: true, To: network.Device{Network: d.Network, Address: d.Address}}
	}
	lasting := slices.DeleteFunc(d.Reasons(), func(g network.Grant) bool { return g.Ephemeral })
	return network.DeviceChange{Set: network.DeviceGrants | network.DeviceRevision, To: *d.WithGrants(lasting)}
}

// apply proposes changes. What the log refuses, because a device has changed meanwhile, is decided again in the next round.
func (e *ends) apply(ctx context.Context, why string, changes network.DeviceChanges) {
	if len(changes) == 0 {
		return
	}
	what := fmt.Sprintf("%s: device %s in network %s", why, changes[0].To.Address, changes[0].To.Network)
	if len(changes) > 1 {
		what += fmt.Sprintf(", and %d more", len(changes)-1)
	}
	attempt := &admin.Attempt{By: "the cluster", What: what}
	ctx = guard.By(admin.WithAttempt(ctx, attempt), guard.Timer)
	_, err := e.log.Change(ctx, why, &fsm.Batch{Commands: deviceCommands(changes, nil)})
	if err != nil && ctx.Err() == nil {
		e.out.Warn("devices whose time is over are still in the log; retrying", "peers", len(changes), "error", err)
	}
}
