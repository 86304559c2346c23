package controller

import (
	"cmp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// walk goes through the devices of a network after a cause that concerns all of them. That takes seconds in a large network, so the walk
// yields devices only when the queue of its priority is empty. After another cause, it goes on to the end, and then wraps around to where
// it was.
type walk struct {
	cause
	deleted *network.Set // the last Set with the network, if that is gone
	next    vl1.Address
	end     vl1.Address // where the walk stops after it has wrapped around
	wrapped bool
}

type walkKey struct {
	network vl2.NetworkID
	reason  reason
}

// walkStep is how many devices of one network are taken before the next network is served. So large networks do not delay small ones.
const walkStep = 64

// beginWalk is called with the lock held.
func (q *deliveries) beginWalk(id vl2.NetworkID, c cause, deleted *network.Set) {
	key := walkKey{id, c.reason}
	if w := q.walks[key]; w != nil && deleted == nil {
		c.since, c.isRound = cmp.Or(c.since, w.since), c.isRound && w.isRound
		w.cause, w.end, w.wrapped = c, w.next, false
	} else {
		q.walks[key] = &walk{cause: c, deleted: deleted}
	}
	q.wake()
}

// isWalking reports whether devices of a network still wait for their turn.
func (q *deliveries) isWalking(id vl2.NetworkID, r reason) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.walks[walkKey{id, r}] != nil
}

// walkOn returns the next devices of each walk with a priority. ok is false if there is no such walk.
func (q *deliveries) walkOn(p priority, view *fsm.View) (targets []target, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key, w := range q.walks {
		if schedules[key.reason].priority != p {
			continue
		}
		ok = true
		// The view is read under the lock, so that it is at least as new as the cause of the walk.
		if w.step(key.network, view.State().Networks, &targets) {
			delete(q.walks, key)
		}
	}
	return targets, ok
}

// step appends the next devices, and reports whether there are no more.
func (w *walk) step(id vl2.NetworkID, set *network.Set, targets *[]target) (done bool) {
	if w.deleted != nil {
		set = w.deleted
	}
	n := 0
	for d := range set.DevicesFrom(id, w.next) {
		if w.wrapped && d.Address >= w.end {
			return true
		}
		if n == walkStep {
			w.next = d.Address
			return false
		}
		n++
		t := target{deviceKey: deviceKey{id, d.Address}, cause: w.cause}
		if w.deleted != nil && d.Authorized && d.HasKey {
			t.formerKey = &d.Key
		}
		if w.deleted != nil || d.Authorized {
			*targets = append(*targets, t)
		}
	}
	if w.wrapped || w.end == 0 {
		return true
	}
	w.next, w.wrapped = 0, true
	return false
}
