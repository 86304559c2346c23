package multicast

import (
	"sync/atomic"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// This file answers for the group for ARP of an assigned address without its homes, because each new pair asks for one. The log has
// the owner of the address. Other subscribers are rare, such as a device that takes over the address, and all members keep them. One that
// has subscribed before the assignment is missing until its next MULTICAST_LIKE.

const (
	// everywhereLevel is the first feature level whose members send the subscriptions to an assigned address to all others.
	everywhereLevel = 8
	// allRenewedAfter is the time in which each client repeats its subscriptions.
	allRenewedAfter = 2*timing.AnnounceEvery + timing.Tick
)

// sharedLikes knows from when on this member has all subscriptions that are kept everywhere. It lacks those from before its epoch, and
// from before the feature level.
type sharedLikes struct {
	completeMs atomic.Int64 // 0: they do not come yet
	epoch      uint16       // only [Worker.Maintain] uses it
}

func (w *Worker) followSharedLikes() {
	state, shared := w.View.State(), &w.sharedLikes
	me, isMember := state.Member(w.Member)
	switch {
	case !isMember || me.Status != fsm.StatusUp || state.Feature() < everywhereLevel:
		shared.completeMs.Store(0)
	case shared.completeMs.Load() == 0 || shared.epoch != me.Epoch:
		shared.epoch = me.Epoch
		shared.completeMs.Store(w.Now + allRenewedAfter)
	}
}

// knowsAllUsers reports whether a group is the one for ARP of an assigned address, and its homes have nothing to add.
func (w *Worker) knowsAllUsers(g *vl1.Group) bool {
	completeMs := w.sharedLikes.completeMs.Load()
	if !isForARP(g) || completeMs == 0 || w.Now < completeMs {
		return false
	}
	_, isAssigned := w.resolver(g, 0)
	return isAssigned
}

// isKeptEverywhere reports whether all members keep the subscriptions to the group of an assigned address.
func isKeptEverywhere(state *fsm.State, g *vl1.Group) bool {
	return isForARP(g) && state.Feature() >= everywhereLevel
}

func isForARP(g *vl1.Group) bool {
	return g.ADI != 0 && g.MAC == [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
}

// isAuthorized reports whether a network has let a device in. Others get no frames, so their subscriptions need not burden all members.
func isAuthorized(state *fsm.State, id uint64, peer vl1.Address) bool {
	d, ok := state.Networks.Device(vl2.NetworkID(id), peer)
	return ok && d.Authorized
}

// likeEverywhere sends a subscription to all other members.
func (w *Worker) likeEverywhere(state *fsm.State, peer vl1.Address, g *vl1.Group) {
	for i := range state.Members {
		if m := &state.Members[i]; m.Status == fsm.StatusUp && m.ID != w.Member {
			w.queueLike(m.ID, g.Append(peer.Append(w.outgoing[:0])))
		}
	}
}
