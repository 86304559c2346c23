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

// revokeRange lists some devices in network 1, as one change. Device 1 is online.
func (s shutOut) revokeRange(first, count vl1.Address) {
	for a := range count {
		s.add(1, first+a, 1, 0)
	}
	s.rank(func(r *revocation) rank {
		if r.device == 1 {
			return rankOnline
		}
		return rankOffline
	})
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
		"a script":              {1, 2000, revokeEvery, fewDevices + 1},
		"one large a day":       {50, 3, 24 * hourMS, 0},
	} {
		s, now, got := shutOut{}, int64(someTimeMS), 0
		for i := range c.changes {
			for s.revokeRange(1+i*c.size, c.size); len(s[1].unsent) > 0; now += c.everyMS {
				for _, r := range s[1].nextRound(now) {
					if r.maySpread(now) {
						got++
					}
				}
			}
		}
		now += 2 * bulkLasts
		s.revokeRange(99_999, 1)
		if later := s[1].nextRound(now)[0]; got != c.want || !later.maySpread(now) {
			t.Errorf("%s: %d spread, want %d; a later one spreads: %t", name, got, c.want, later.maySpread(now))
		}
	}
}

// A device that runs, or that an operator has named, is revoked with the next packet and then twice more. All others get through, too.
func TestLargeChangeDelaysNoUrgentRevocation(t *testing.T) {
	const online, justBefore, during = 1, 20_001, 20_002
	s, box := shutOut{}, &outbox{}
	listedAt, sentAt := map[vl1.Address]int64{online: 200, justBefore: 100, during: 50_300}, map[vl1.Address][]int64{}
	for ms := int64(0); ms < 1_400_000; ms += 100 {
		switch ms {
		case 0:
			s.revokeRange(30_000, 1) // so that the next one must wait
		case listedAt[justBefore]:
			s.revokeRange(justBefore, 1)
		case listedAt[online]:
			s.revokeRange(online, 10_000)
		case listedAt[during]:
			s.revokeRange(during, 1)
		}
		if round := s[1].nextRound(someTimeMS + ms); len(round) > 0 {
			box.queued, box.lacking = append(box.queued, round...), true
		}
		if box.dueIn(someTimeMS+ms) > 0 || box.empty() {
			continue
		}
		packet, _ := box.next()
		box.sentMS = someTimeMS + ms
		if len(packet) > bulkRevocations {
			t.Fatalf("%d revocations in one packet after %d ms", len(packet), ms)
		}
		for _, r := range packet {
			sentAt[r.device] = append(sentAt[r.device], ms-listedAt[r.device])
		}
	}
	for a := range listedAt {
		if at := sentAt[a]; len(at) < 3 || at[0] > revokeEvery || at[2] > 5000 {
			t.Errorf("device %s: sent after %v ms", a, at)
		}
	}
	reminded := s[1].toRepeat(true)
	isReminded := slices.ContainsFunc(reminded, func(r *revocation) bool { return r.device == online })
	if len(sentAt) != 10_003 || len(reminded) != routineReminders || !isReminded {
		t.Errorf("%d devices were revoked; a reminder has %d, with the running device: %t", len(sentAt), len(reminded), isReminded)
	}
}

func TestFastScriptIsBulkWork(t *testing.T) {
	s := shutOut{}
	for a := range vl1.Address(50) {
		s.revokeRange(a+2, 1)
	}
	if got := len(s[1].nextRound(someTimeMS)); got != fewDevices {
		t.Errorf("%d revocations in the first round, want %d", got, fewDevices)
	}
}

func TestRoundsOfRunningDevices(t *testing.T) {
	s := shutOut{}
	for a := range vl1.Address(60) { // the manual promises that so many are out within 3 s
		s.add(1, a+1, 1, 0)
	}
	s.rank(func(*revocation) rank { return rankOnline })
	for i, want := range []int{bulkRevocations, bulkRevocations, bulkRevocations, 0} {
		if got := len(s[1].nextRound(someTimeMS + int64(i)*revokeEvery)); got != want {
			t.Errorf("round %d has %d revocations, want %d", i, got, want)
		}
	}
}

func TestDevicesThatNeverAskedAreHeld(t *testing.T) {
	const devices, turnsUp = 100, 7
	for _, change := range []network.DeviceChange{{Forget: true}, {Set: network.DeviceAuthorized}} {
		old, id, _ := lan(t, logtest.Identity(t), devices)
		w, s := network.NewWriter(old), shutOut{}
		s.add(id, 1, 1, 0) // of an earlier record, with which it had asked
		s.rank(nil)
		changeFirst(t, w, id, devices, 9000, change)
		at := func(nowMS int64) *fsm.State { return &fsm.State{Time: nowMS, Networks: w.Set()} }
		s.update(old, at(9000))
		var hasCome vl1.Address
		inBulk := func(r *revocation) rank {
			if r.keyless && r.device != hasCome {
				return rankHeld
			}
			return rankOffline
		}
		wantRound := func(nowMS int64, want vl1.Address) {
			t.Helper()
			s[id].review(nowMS, inBulk, func(*revocation) bool { return false })
			if round := s[id].nextRound(nowMS); len(round) != 1 || round[0].device != want {
				t.Fatalf("forget %t: a round of %d, want only device %s", change.Forget, len(round), want)
			}
		}
		s.rank(inBulk)
		wantRound(someTimeMS, 1)
		s.expire(at(10_000))
		hasCome = turnsUp
		wantRound(2*someTimeMS, turnsUp)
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

// Only other devices can take a revocation to those of a member that is cut off.
func TestSingleRevocationSpreadsDuringLargeChange(t *testing.T) {
	s, now := shutOut{}, int64(someTimeMS)
	s.revokeRange(2, 2000)
	bulk := s[1].nextRound(now)[0]
	s.revokeRange(99_999, 1)
	single := s[1].nextRound(now)[0]
	if single.device != 99_999 || !single.maySpread(now) || bulk.maySpread(now) {
		t.Errorf("device %s spreads: %t; the large change spreads: %t", single.device, single.maySpread(now), bulk.maySpread(now))
	}
	if single.maySpread(now + askEvery) {
		t.Error("a reminder spreads")
	}
}

func TestFullReminderHasTheLatestRevocations(t *testing.T) {
	const singles, running, offline = 100, 20, 100
	s, next := shutOut{}, vl1.Address(1)
	change := func(size int, k rank) {
		for range size {
			s.add(1, next, 1, int64(next))
			next++
		}
		s.rank(func(*revocation) rank { return k })
		s[1].unsent = nil
	}
	for range singles {
		change(1, rankSingle)
	}
	change(running, rankOnline)
	change(offline, rankOffline)
	reminded := s[1].toRepeat(false)
	for i, r := range reminded {
		if want := vl1.Address(singles + running - i); r.device != want {
			t.Fatalf("revocation %d is that of device %s, want %s", i, r.device, want)
		}
	}
	if len(reminded) != maxRevocations {
		t.Errorf("%d revocations, want %d", len(reminded), maxRevocations)
	}
}

func TestDeviceThatWakesIsRevokedNext(t *testing.T) {
	const wakes = 2 // the last one in the queue
	s := shutOut{}
	s.revokeRange(wakes, 10_000)
	s[1].nextRound(someTimeMS)
	s[1].review(someTimeMS+revokeEvery, nil, func(r *revocation) bool { return r.device == wakes })
	if round := s[1].nextRound(someTimeMS + revokeEvery); len(round) != 1 || round[0].device != wakes {
		t.Errorf("the next round has %d revocations, want only that of the device that has woken", len(round))
	}
	if first := s[1].toRepeat(false)[0]; first.device != wakes {
		t.Errorf("a reminder begins with device %s", first.device)
	}
}
