package controller

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/lastseen"
	"github.com/rootd/rootd/transport/vl1"
)

// Devices read only a few revocations a second without a pause in their traffic, so a large change takes minutes. The order decides
// how soon a running device is out. It follows from the log and from which devices run, so a member that restarts finds it again.

// rank orders revocations. The highest one is sent first.
type rank int8

const (
	rankHeld    rank = iota // it is not sent, because the device has no certificate
	rankOffline             // bulk work
	rankRunning             // bulk work
	rankSingle              // the change was about a few devices, so an operator may distrust them
)

// activity is what is known of a device that was shut out.
type activity int8

const (
	neverCame activity = iota // it has no certificate, unless a member has not reported it yet
	offline                   // it is not known to be running
	running
)

const (
	// fewDevices is the size of the largest change that is not bulk work.
	fewDevices = 10
	// loggedWithin is how long, in seconds, a device counts as running after the log has last seen it.
	loggedWithin = 300

	// spreadRate is how many revocations a second devices may pass on, after a burst of [fewDevices].
	spreadRate = 0.1
	// scriptLasts is how long, in ms, devices remember revoked devices that they have never met.
	scriptLasts = 60_000
	// spreadsFor is how long, in ms, a revocation counts as new.
	spreadsFor = 10_000
)

func (r *revocation) rank() rank {
	switch {
	case r.isSingle:
		return rankSingle
	case r.activity == running:
		return rankRunning
	case r.activity == offline:
		return rankOffline
	}
	return rankHeld
}

// byUrgency orders revocations by rank, then those of running devices first, then the latest first.
func byUrgency(a, b *revocation) int {
	return cmp.Or(
		cmp.Compare(b.rank(), a.rank()), cmp.Compare(b.activity, a.activity),
		cmp.Compare(b.threshold, a.threshold), cmp.Compare(a.device, b.device),
	)
}

// sendable returns the revocations that devices must hold, the most urgent first.
func (l *revocations) sendable() []*revocation { return l.order[:l.firstOf(rankHeld)] }

// firstOf returns the position of the first revocation that has a rank or a lower one.
func (l *revocations) firstOf(k rank) int {
	return sort.Search(len(l.order), func(i int) bool { return l.order[i].rank() <= k })
}

// noteKeys marks the new revocations of devices that have not asked for their network in either state.
func (s shutOut) noteKeys(old, next *network.Set) {
	for id, list := range s {
		for _, r := range list.added {
			was, known := old.Device(id, r.device)
			r.keyless = known && !was.HasKey && !next.DeviceOrEmpty(id, r.device).HasKey && !r.hadKey
		}
	}
}

// review ranks the new revocations, and the others again from time to time. It must follow each change of the list. It reports
// whether it had anything to do.
func (l *revocations) review(nowMS int64, activityOf func(*revocation) activity) (hasRanked bool) {
	added := slices.DeleteFunc(l.added, func(r *revocation) bool { return r.withdrawn })
	l.added = nil
	l.findSingles(added)
	l.allowSpreading(nowMS, added)
	for _, r := range added {
		r.activity = activityOf(r)
		l.hasNews = l.hasNews || r.rank() != rankHeld
	}
	if !isWithin(nowMS, l.reviewedMS, revokeEvery) {
		l.reviewedMS, hasRanked = nowMS, true
		for _, r := range l.order {
			if !r.withdrawn {
				l.setActivity(r, activityOf(r))
			}
		}
	}
	if l.isUnsorted {
		l.order, l.isUnsorted = slices.AppendSeq(l.order[:0], maps.Values(l.byDevice)), false
		slices.SortFunc(l.order, byUrgency)
		hasRanked = true
	}
	return hasRanked
}

// setActivity changes the activity of a revocation's device. If the device has started, the others need the revocation again, because a
// client forgets that of a silent device.
func (l *revocations) setActivity(r *revocation, now activity) {
	switch {
	case now > r.activity:
		again := *r
		again.activity = now
		l.insert(&again)
		l.hasNews = true
	case now == offline && r.activity == running:
		r.activity, l.isUnsorted = offline, true
	}
}

// findSingles marks the revocations of small changes. Those of one log entry have the same threshold. A script that makes many small
// changes in a moment counts as bulk work.
func (l *revocations) findSingles(added []*revocation) {
	slices.SortFunc(added, func(a, b *revocation) int { return cmp.Compare(a.threshold, b.threshold) })
	for len(added) > 0 {
		at := added[0].threshold
		size := sort.Search(len(added), func(i int) bool { return added[i].threshold > at })
		l.latestSingles = slices.DeleteFunc(l.latestSingles, func(before int64) bool { return !isWithin(at, before, revokeEvery) })
		if len(l.latestSingles)+size <= fewDevices {
			for _, r := range added[:size] {
				r.isSingle, l.latestSingles = true, append(l.latestSingles, at)
			}
		}
		added = added[size:]
	}
}

// allowSpreading decides whether devices may pass new revocations on. A client passes a revocation on to all devices that it has heard
// of, including those that were revoked before, and looks each of them up. So n revocations would cost each device n² packets.
//
// A small change spreads also during a large one, and also if all members seem to be up. A member may have been cut off a moment ago, and
// clients do not pass on a revocation that they already have.
func (l *revocations) allowSpreading(nowMS int64, added []*revocation) {
	for _, r := range added {
		switch {
		case !r.isSingle || r.isOld:
			// Only new revocations of small changes spread.
		case !l.spread.Take(nowMS, 1, spreadRate, fewDevices):
			l.scriptUntilMS = nowMS + scriptLasts
		case nowMS >= l.scriptUntilMS:
			r.spreadUntilMS = nowMS + spreadsFor
		}
	}
}

// maySpread reports whether devices may pass on a revocation.
func (r *revocation) maySpread(nowMS int64) bool { return nowMS < r.spreadUntilMS }

// activityIn returns the function that finds the activity of a revocation's device in a state.
func (f *follower) activityIn(state *fsm.State) func(*revocation) activity {
	knowsAll := knowsAllRequests(state)
	return func(r *revocation) activity {
		if f.isRunning(r) {
			return running
		}
		_, hasCome := f.presence.memberOf(r.device)
		if !hasCome && r.keyless && knowsAll {
			return neverCame
		}
		if !hasCome || r.activity == offline {
			return offline // the record below lags by minutes, so it is not read again for thousands of devices
		}
		logged := lastseen.Read(state.Records, lastseen.Key{Network: r.network, Address: r.device})
		if logged.Online || (logged.At == 0 && !r.keyless) { // a new device has no record yet
			return running
		}
		return offline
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

// askMembers collects the requests that other members have got from the devices of a list. The log does not show
// a device that wakes at its old endpoint.
func (f *follower) askMembers(list *revocations, nowMS int64) {
	const every = 10_000
	state := f.view.State()
	n, exists := state.Networks.Network(list.network)
	if !exists || len(state.Members) < 2 || isWithin(nowMS, list.askedMS, max(every, int64(n.Devices))) {
		return
	}
	first, last := lastAddress, vl1.Address(0)
	for _, r := range list.sendable() {
		if _, hasCome := f.presence.memberOf(r.device); hasCome && !f.root.Reaches(r.device) {
			first, last = min(first, r.device), max(last, r.device)
		}
	}
	list.askedMS = nowMS
	if first > last {
		return
	}
	f.asking.Go(func() {
		seen, _ := f.presence.Seen(f.ctx, n, first, last) // a partial answer helps, too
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
