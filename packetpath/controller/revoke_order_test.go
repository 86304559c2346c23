package controller

import (
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
)

const someTimeMS = 1_000_000

func all(a activity) func(*revocation) activity { return func(*revocation) activity { return a } }

// revokeRange lists some devices in network 1, as one change.
func (s shutOut) revokeRange(first, count vl1.Address, nowMS int64, activityOf func(*revocation) activity) {
	for a := range count {
		s.add(1, first+a, nowMS, nowMS)
	}
	s[1].review(nowMS, activityOf)
}

func TestOnlyFewRevocationsSpread(t *testing.T) {
	for name, c := range map[string]struct {
		size, changes vl1.Address
		everyMS       int64
		want          int // revocations that spread
	}{
		"one device":            {1, 1, revokeEvery, 1},
		"a few devices":         {fewDevices, 1, revokeEvery, fewDevices},
		"one every ten seconds": {1, 100, 10_000, 100},
		"a large change":        {2000, 1, revokeEvery, 0},
		"a script":              {1, 200, revokeEvery, fewDevices + 1},
		"one large a day":       {50, 3, 24 * hourMS, 0},
	} {
		s, now, got := shutOut{}, int64(someTimeMS), 0
		for i := range c.changes {
			s.revokeRange(1+i*c.size, c.size, now, all(running))
			for a := range c.size {
				if s[1].byDevice[1+i*c.size+a].maySpread(now) {
					got++
				}
			}
			now += c.everyMS
		}
		now += 2 * scriptLasts
		s.revokeRange(99_999, 1, now, all(running))
		later := s[1].byDevice[99_999]
		if got != c.want || !later.maySpread(now) || later.maySpread(now+askEvery) {
			t.Errorf("%s: %d spread, want %d; a later one spreads: %t", name, got, c.want, later.maySpread(now))
		}
	}
}

func TestFastScriptIsBulkWork(t *testing.T) {
	s := shutOut{}
	for a := range vl1.Address(50) {
		s.revokeRange(a+1, 1, someTimeMS+10*int64(a), all(running))
	}
	if got := s[1].firstOf(rankRunning); got != fewDevices {
		t.Errorf("%d revocations count as single ones, want %d", got, fewDevices)
	}
}

// A member that starts gives the revocations the order that they had before.
func TestOrderSurvivesRestart(t *testing.T) {
	old, id, _ := lan(t, logtest.Identity(t), 100)
	w, live, loaded := network.NewWriter(old), shutOut{}, shutOut{}
	var state *fsm.State
	for i, size := range []int{1, 71} { // the second change has the first device again, which changes nothing
		before := w.Set()
		w = network.NewWriter(before)
		state = &fsm.State{Time: int64(9000 + 5000*i)}
		changeFirst(t, w, id, size, state.Time, network.DeviceChange{Set: network.DeviceAuthorized})
		state.Networks = w.Set()
		live.update(before, state)
		live[id].review(state.Time, all(running))
	}
	loaded.load(state)
	loaded[id].review(someTimeMS, all(running))
	isSame := func(a, b *revocation) bool { return a.device == b.device && a.rank() == b.rank() }
	first := loaded[id].order[0]
	if !slices.EqualFunc(live[id].order, loaded[id].order, isSame) || first.device != 1 || !first.isSingle {
		t.Errorf("after a restart, the order begins with %+v", first)
	}
	if first.maySpread(someTimeMS) {
		t.Error("an old revocation spreads")
	}
}

func TestDevicesThatNeverAskedAreHeld(t *testing.T) {
	const devices, turnsUp = 100, 7
	for _, change := range []network.DeviceChange{{Forget: true}, {Set: network.DeviceAuthorized}} {
		old, id, _ := lan(t, logtest.Identity(t), devices)
		w, s := network.NewWriter(old), shutOut{}
		s.add(id, 1, 1, 0) // of an earlier record, with which it had asked
		s[id].review(1, all(offline))
		changeFirst(t, w, id, devices, 9000, change)
		at := func(nowMS int64) *fsm.State { return &fsm.State{Time: nowMS, Networks: w.Set()} }
		s.update(old, at(9000))
		var hasCome vl1.Address
		wantSent := func(nowMS int64, want ...vl1.Address) {
			t.Helper()
			s[id].review(nowMS, func(r *revocation) activity {
				if r.keyless && r.device != hasCome {
					return neverCame
				}
				return offline
			})
			if !slices.EqualFunc(s[id].sendable(), want, func(r *revocation, a vl1.Address) bool { return r.device == a }) {
				t.Fatalf("forget %t: %d revocations are sent, want those of %v", change.Forget, len(s[id].sendable()), want)
			}
		}
		wantSent(someTimeMS, 1)
		s.expire(at(10_000))
		hasCome = turnsUp
		wantSent(2*someTimeMS, 1, turnsUp)
		s.expire(at(70_000))
		if len(s[id].byDevice) != 2 {
			t.Errorf("forget %t: %d revocations stay, want 2", change.Forget, len(s[id].byDevice))
		}
	}
}

func TestWhenTheLogKnowsAllRequests(t *testing.T) {
	for name, c := range map[string]struct {
		status   fsm.Status
		restored int64
		want     bool
	}{
		"all is well":       {fsm.StatusUp, 0, true},
		"a member is down":  {fsm.StatusDown, 0, false},
		"just restored":     {fsm.StatusUp, 23 * hourMS, false},
		"restored long ago": {fsm.StatusUp, hourMS, true},
	} {
		state := &fsm.State{Time: 24 * hourMS, Members: []fsm.Member{{Status: fsm.StatusUp}, {Status: c.status}}}
		state.Cluster.Restored = c.restored
		if got := knowsAllRequests(state); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
