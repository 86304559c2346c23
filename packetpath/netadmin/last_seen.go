package netadmin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// pollAllEvery must be shorter than the ten minutes for which members remember a request.
	pollAllEvery  = 5 * time.Minute
	pollSomeEvery = 15 * time.Second // watched devices, and new ones
	recordWithin  = 30 * time.Second

	recordsPerChange = 5000
)

// recorder writes to the log when devices were last seen, while this member leads. Package lastseen makes the decisions.
type recorder struct {
	*Service
	tracker *lastseen.Tracker

	read      uint64                // newcomers has the changes of devices up to this entry
	newcomers map[lastseen.Key]bool // devices without a record; they do not wait for the next poll of all

	polledAll, polledWatched, polledNewcomers time.Time
}

// recordLastSeen runs a [recorder] whenever this member leads, until ctx ends.
func (svc *Service) recordLastSeen(ctx context.Context) {
	var r *recorder
	for wait.Tick(ctx, wait.Rest) {
		state := svc.view.State()
		if !svc.cluster.IsLeader() || state.Feature() < network.InventoryLevel {
			r = nil
			svc.watchedDevices() // the index must not keep an old state in memory
			svc.holdsAlerts.Store(false)
			continue
		}
		if r == nil {
			r = &recorder{Service: svc, tracker: lastseen.NewTracker(svc.date()), read: state.Networks.Changed()}
		}
		if err := r.step(ctx, state); err != nil && ctx.Err() == nil && svc.cluster.IsLeader() {
			svc.out.Warn("cannot record when devices were last seen; retrying", "error", err)
		}
	}
}

func (r *recorder) step(ctx context.Context, state *fsm.State) error {
	now := r.date()
	r.tracker.Tick(now, membersVersion(state))
	r.findNewcomers(state)
	devices, isFull := r.dueDevices(state)
	if len(devices) == 0 && !isFull {
		return nil
	}
	poll, ledger := &lastseen.Poll{Now: now, IsFull: isFull, Complete: true}, lastseen.ReadLedger(state.Records)
	if isFull {
		r.pollAll(ctx, state, poll, &ledger)
	} else {
		r.poll(ctx, state, devices, poll, &ledger)
	}
	if !isFull && r.tracker.NeedsAllDevices(poll, &ledger) {
		r.polledAll = time.Time{} // the next step polls them
		return nil
	}
	routine, urgent := r.tracker.Decide(poll, ledger)
	r.holdsAlerts.Store(r.tracker.HoldsAlerts())
	if isFull {
		routine = append(routine, forgottenDevices(state)...)
	}
	err := r.write(ctx, state, routine, urgent)
	if err != nil {
		r.polledAll = time.Now().Add(pollSomeEvery - pollAllEvery)
	}
	return err
}

// membersVersion returns a value that changes when a member starts, stops, joins or leaves, and with each restore.
func membersVersion(state *fsm.State) uint64 {
	const prime = 1099511628211
	version := uint64(state.Cluster.Restored)
	for i := range state.Members {
		m := &state.Members[i]
		version = version*prime + uint64(m.ID)<<32 + uint64(m.Epoch)<<8 + uint64(m.Status)
	}
	return version
}

// isRemembered reports whether a device gets a record. Anybody can add waiting devices, so those get none.
func isRemembered(d *network.Device) bool { return d.HasKey && !d.Pending() }

func keyOf(d *network.Device) lastseen.Key {
	return lastseen.Key{Network: d.Network, Address: d.Address}
}

func (r *recorder) findNewcomers(state *fsm.State) {
	if r.read == state.Networks.Changed() {
		return
	}
	for d := range state.Networks.ChangedDevices(r.read) {
		if !isRemembered(d) || state.Records.Get(record.LastSeen, keyOf(d).String()) != nil {
			continue
		}
		if r.newcomers == nil {
			r.newcomers = map[lastseen.Key]bool{}
		}
		r.newcomers[keyOf(d)] = true
	}
	r.read = state.Networks.Changed()
}

// dueDevices returns the devices to poll now, or reports that all are due.
func (r *recorder) dueDevices(state *fsm.State) (devices []found, isFull bool) {
	now, nets := time.Now(), state.Networks
	if now.Sub(r.polledAll) >= pollAllEvery {
		r.polledAll, r.polledWatched, r.newcomers = now, now, nil
		return nil, true
	}
	areNewcomersDue := len(r.newcomers) > 0 && now.Sub(r.polledNewcomers) >= pollSomeEvery
	if !areNewcomersDue && now.Sub(r.polledWatched) < pollSomeEvery {
		return nil, false
	}
	r.polledWatched, devices = now, slices.Clone(r.watchedDevices())
	if !areNewcomersDue {
		return devices, false
	}
	for k := range r.newcomers {
		n, _ := nets.Network(k.Network)
		if d, known := nets.Device(k.Network, k.Address); known && isRemembered(d) && n.WatchOf(d) == 0 {
			devices = append(devices, found{n, d})
		}
	}
	r.polledNewcomers, r.newcomers = now, nil
	return devices, false
}

// pollAll adds all devices to a poll, one page after the other.
func (r *recorder) pollAll(ctx context.Context, state *fsm.State, poll *lastseen.Poll, ledger *lastseen.Ledger) {
	var page []found
	size := pageSize(state)
	for n := range state.Networks.Networks() {
		for d := range state.Networks.Devices(n.ID) {
			if isRemembered(d) {
				page = append(page, found{n, d})
			}
			if len(page) == size {
				r.poll(ctx, state, page, poll, ledger)
				page = page[:0]
			}
		}
	}
	r.poll(ctx, state, page, poll, ledger)
}

// poll adds some devices to a poll.
func (r *recorder) poll(ctx context.Context, state *fsm.State, devices []found, poll *lastseen.Poll, ledger *lastseen.Ledger) {
	seen, complete := r.observe(ctx, devices)
	poll.Complete = poll.Complete && complete
	for i, f := range devices {
		d := trackedDevice(state, f.in, f.d, seen[i][f.d.Address])
		r.tracker.Add(poll, &d, ledger)
	}
}

// RangeLevel is the feature level from which a member reads only the devices that a question is about.
const RangeLevel = 7

// pageSize returns about how many devices to ask the members at once.
func pageSize(state *fsm.State) int {
	if state.Feature() < RangeLevel {
		return math.MaxInt
	}
	return 10_000
}

// trackedDevice collects what package lastseen needs to know about a device.
func trackedDevice(state *fsm.State, n *network.Entry, d *network.Device, seen Observation) lastseen.Device {
	return lastseen.Device{
		Key: keyOf(d), Name: d.Name, Logged: lastseen.Read(state.Records, keyOf(d)), Last: seen.sighting(),
		Admitted: max(d.Created, d.AuthorizedAt), Blocked: d.DeauthorizedAt, Watch: n.WatchOf(d).Milliseconds(),
	}
}

// forgottenDevices returns the deletions of the records whose devices are gone.
func forgottenDevices(state *fsm.State) (deletions []record.Record) {
	for r := range state.Records.In(record.LastSeen) {
		address, _ := vl1.ParseAddress(strings.TrimPrefix(r.Key, r.Network.String())) // no device has the address 0
		if d, known := state.Networks.Device(r.Network, address); !known || !isRemembered(d) {
			deletions = append(deletions, record.Record{Collection: r.Collection, Key: r.Key})
		}
	}
	return deletions
}

// write proposes changes that were decided for a state. The urgent ones replace the ledger, so they go with the last part.
func (r *recorder) write(ctx context.Context, state *fsm.State, routine, urgent []record.Record) error {
	unchanged := []record.Condition{{Collection: record.LastSeenLedger, Version: state.Records.Get(record.LastSeenLedger, "").Version()}}
	for len(routine)+len(urgent) > 0 {
		size := min(len(routine), recordsPerChange)
		part := routine[:size]
		routine = routine[size:]
		if len(routine) == 0 {
			part, urgent = slices.Concat(part, urgent), nil
		}
		change := &fsm.Batch{Commands: []fsm.Command{&fsm.SetRecords{Conditions: unchanged, Changes: part}}}
		attempt, cancel := context.WithTimeout(ctx, recordWithin)
		_, err := r.log.Change(attempt, "record when devices were last seen", change)
		cancel()
		if err != nil {
			return fmt.Errorf("%d records: %w", len(part), err)
		}
	}
	return nil
}

// In a large network, one question for each of a few devices is cheaper than one about all devices.
const (
	askSinglyFrom = 5000 // devices in the network
	askSinglyUpTo = 100  // devices to ask about
	askAtOnce     = 25   // leaves room for the other calls between members
)

// observe asks the members when they have seen some devices. For each device, it returns observations that include its own. complete is
// false if a member has not answered.
func (svc *Service) observe(ctx context.Context, devices []found) (seen []Observations, complete bool) {
	type question struct {
		in          *network.Entry
		first, last vl1.Address
	}
	ranges := map[*network.Entry]question{}
	for _, f := range devices {
		q, ok := ranges[f.in]
		if !ok {
			q.first = lastAddress
		}
		ranges[f.in] = question{f.in, min(q.first, f.d.Address), max(q.last, f.d.Address)}
	}
	askers := map[question][]int{}
	for i, f := range devices {
		q := ranges[f.in]
		if f.in.Devices >= askSinglyFrom && len(devices) <= askSinglyUpTo {
			q.first, q.last = f.d.Address, f.d.Address
		}
		askers[q] = append(askers[q], i)
	}
	seen, complete = make([]Observations, len(devices)), true
	var mu sync.Mutex // guards complete
	var all errgroup.Group
	all.SetLimit(askAtOnce)
	for q, indexes := range askers {
		all.Go(func() error {
			answer, isWhole := svc.presence.Seen(ctx, q.in, q.first, q.last)
			for _, i := range indexes {
				seen[i] = answer
			}
			mu.Lock()
			defer mu.Unlock()
			complete = complete && isWhole
			return nil
		})
	}
	_ = all.Wait() // none fails
	return seen, complete
}

const lastAddress vl1.Address = 1<<(8*vl1.AddressLen) - 1
