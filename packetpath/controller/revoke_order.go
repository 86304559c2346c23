package controller

import (
	"cmp"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/vl2"
)

// Devices read only a few revocations a second without a pause in their traffic, so a large change takes minutes. The order decides
// how soon a running device is out.

// rank orders revocations. The highest one is sent first.
type rank int8

const (
	rankHeld    rank = iota + 1 // the device has no certificate, unless a member has not reported it yet
	rankOffline                 // it is not known to be running
	rankOnline
	rankSingle // the change was about a few devices, so an operator may be waiting for it
)

// fewDevices is the size of the largest change that is not bulk work.
const fewDevices = 10

// loggedWithin is how long, in seconds, a device counts as running after the log has last seen it.
const loggedWithin = 300

func sortByRank(list []*revocation) {
	slices.SortStableFunc(list, func(a, b *revocation) int { return cmp.Compare(a.rank, b.rank) })
}

// firstAbove returns the index of the first revocation of a sorted list that has a higher rank, or the length of the list.
func firstAbove(list []*revocation, k rank) int {
	i, _ := slices.BinarySearchFunc(list, k+1, func(r *revocation, k rank) int { return cmp.Compare(r.rank, k) })
	return i
}

// noteKeys marks the new revocations of devices that have not asked for their network in either state.
func (s shutOut) noteKeys(old, next *network.Set) {
	for id, list := range s {
		for _, r := range list.unranked {
			was, known := old.Device(id, r.device)
			r.keyless = known && !was.HasKey && !next.DeviceOrEmpty(id, r.device).HasKey && !r.hadKey
		}
	}
}

// rank sorts the new revocations into their lists. inBulk returns the rank of one that is part of a large change.
func (s shutOut) rank(inBulk func(*revocation) rank) {
	for _, list := range s {
		fresh := slices.DeleteFunc(list.unranked, func(r *revocation) bool { return r.withdrawn })
		list.unranked = nil
		if len(fresh) == 0 {
			continue
		}
		waiting := 0 // a script makes many small changes
		for _, r := range list.unsent {
			if r.rank == rankSingle && !r.withdrawn {
				waiting++
			}
		}
		for _, r := range fresh {
			r.rank = rankSingle
			if waiting+len(fresh) > fewDevices {
				r.rank = inBulk(r)
			}
			if r.rank == rankHeld {
				list.held = append(list.held, r)
			}
		}
		list.sort()
	}
}

// sort orders the unsent revocations by rank. In the list for reminders, those of offline devices come first. The others follow by time,
// because a device that has restarted gets only the end of that list.
func (l *revocations) sort() {
	isHeld := func(r *revocation) bool { return r.rank == rankHeld }
	l.all, l.unsent = slices.DeleteFunc(l.all, isHeld), slices.DeleteFunc(l.unsent, isHeld)
	slices.SortStableFunc(l.all, func(a, b *revocation) int {
		return cmp.Or(cmp.Compare(min(a.rank, rankOnline), min(b.rank, rankOnline)), cmp.Compare(a.noticed, b.noticed))
	})
	sortByRank(l.unsent)
}

// review ranks the revocations that wait again, because their devices may have started meanwhile.
func (l *revocations) review(nowMS int64, inBulk func(*revocation) rank, isRunning func(*revocation) bool) {
	if nowMS >= l.reviewedMS && nowMS-l.reviewedMS < revokeEvery {
		return
	}
	l.reviewedMS = nowMS
	promoted := l.promote(isRunning)
	if released := l.release(inBulk); promoted || released {
		l.sort()
	}
}

// promote raises the rank of the unsent revocations whose devices are no longer offline. It reports whether there were any.
func (l *revocations) promote(isRunning func(*revocation) bool) (found bool) {
	for _, r := range l.unsent {
		if r.rank == rankOffline && isRunning(r) {
			r.rank, found = rankOnline, true
		}
	}
	return found
}

// release queues the held revocations whose devices may have a certificate after all, and reports whether there were any.
// [shutOut.expire] drops the others.
func (l *revocations) release(inBulk func(*revocation) rank) bool {
	queued := len(l.unsent)
	l.held = slices.DeleteFunc(l.held, func(r *revocation) bool {
		if r.withdrawn {
			return true
		}
		r.rank = inBulk(r)
		if r.rank != rankHeld {
			l.all, l.unsent = append(l.all, r), append(l.unsent, r)
		}
		return r.rank != rankHeld
	})
	return len(l.unsent) > queued
}

// ranker returns the function that ranks the revocations of large changes in a state.
func (f *follower) ranker(state *fsm.State) func(*revocation) rank {
	knowsAll := knowsAllRequests(state)
	return func(r *revocation) rank {
		if f.isRunning(r) {
			return rankOnline
		}
		_, hasCome := f.presence.memberOf(r.device)
		if !hasCome && r.keyless && knowsAll {
			return rankHeld
		}
		if !hasCome {
			return rankOffline
		}
		logged := lastseen.Read(state.Records, lastseen.Key{Network: r.network, Address: r.device})
		if logged.Online || (logged.At == 0 && !r.keyless) { // a new device has no record yet
			return rankOnline
		}
		return rankOffline
	}
}

// isRunning reports whether this member or another one has heard the device of a revocation lately. It is cheap enough to be called for
// thousands of devices each second.
func (f *follower) isRunning(r *revocation) bool {
	if f.root.Reaches(r.device) {
		return true
	}
	if d := f.devices.find(deviceKey{r.network, r.device}); d != nil && f.steady()-d.asked.Load() < lastseen.OnlineFor {
		return true
	}
	if seen := f.shutOut[r.network].seen.Load(); seen != nil && (*seen)[r.device].IsOnline(f.date()) {
		return true
	}
	var words table.Words
	if member, _ := f.presence.memberOf(r.device); member == 0 || !f.view.PeerHot(r.device, &words) {
		return false
	}
	return int64(f.view.State().Seconds())-int64(words.LastSeen()) < loggedWithin
}

// askMembers collects the requests that other members have got, while revocations of offline devices wait. The log does not show a device
// that wakes at its old endpoint.
func (f *follower) askMembers(id vl2.NetworkID, list *revocations, nowMS int64) {
	const every = 10_000
	state := f.view.State()
	n, exists := state.Networks.Network(id)
	if !exists || len(state.Members) < 2 || firstAbove(list.unsent, rankOffline) == 0 {
		list.seen.Store(nil)
		return
	}
	if nowMS >= list.askedMS && nowMS-list.askedMS < every {
		return
	}
	list.askedMS = nowMS
	f.asking.Go(func() {
		seen, _ := f.presence.Seen(f.ctx, n, 0, lastAddress) // a partial answer helps, too
		list.seen.Store(&seen)
	})
}

// knowsAllRequests reports whether the log has, or is about to get, each device with a valid certificate. A member that is down may be
// cut off and still serve devices. A restore loses the requests after its backup.
func knowsAllRequests(state *fsm.State) bool {
	isDown := func(m fsm.Member) bool { return m.Status == fsm.StatusDown }
	restored := state.Cluster.Restored
	wasRestored := restored != 0 && state.Time-restored < acceptedFor(network.MaxWindow.Milliseconds())
	return !wasRestored && !slices.ContainsFunc(state.Members, isDown)
}
