package controller

import (
	"cmp"
	"slices"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/lastseen"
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

func (l *revocations) sort() {
	isHeld := func(r *revocation) bool { return r.rank == rankHeld }
	l.all, l.unsent = slices.DeleteFunc(l.all, isHeld), slices.DeleteFunc(l.unsent, isHeld)
	sortByRank(l.all)
	sortByRank(l.unsent)
}

// review queues the held revocations whose devices may have a certificate after all. [shutOut.expire] drops the others.
func (l *revocations) review(nowMS int64, inBulk func(*revocation) rank) {
	if len(l.held) == 0 || nowMS-l.reviewedMS < revokeEvery {
		return
	}
	l.reviewedMS = nowMS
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
	if len(l.unsent) > queued {
		l.sort()
	}
}

// ranker returns the function that ranks the revocations of large changes in a state.
func (f *follower) ranker(state *fsm.State) func(*revocation) rank {
	knowsAll := knowsAllRequests(state)
	return func(r *revocation) rank {
		if f.root.Reaches(r.device) {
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

// knowsAllRequests reports whether the log has, or is about to get, each device with a valid certificate. A member that is down may be
// cut off and still serve devices. A restore loses the requests after its backup.
func knowsAllRequests(state *fsm.State) bool {
	isDown := func(m fsm.Member) bool { return m.Status == fsm.StatusDown }
	restored := state.Cluster.Restored
	wasRestored := restored != 0 && state.Time-restored < acceptedFor(network.MaxWindow.Milliseconds())
	return !wasRestored && !slices.ContainsFunc(state.Members, isDown)
}
