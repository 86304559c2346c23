package controller

import (
	"context"
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// spreader notifies all devices of a network that it changed. That takes seconds in a large network, so it has its own goroutine, and
// [Controller.follow] can continue to notify single devices. Networks take turns, so large ones do not delay small ones.
type spreader struct {
	mu    sync.Mutex // guards the map
	walks map[vl2.NetworkID]*walk
	woken chan struct{} // holds one
}

func newSpreader() *spreader {
	return &spreader{walks: map[vl2.NetworkID]*walk{}, woken: make(chan struct{}, 1)}
}

// walk tracks which devices of a network were notified. After another change, it continues to the end and wraps around to where it was.
type walk struct {
	deleted    *network.Set // the last Set with the network, if that is gone
	since      int64        // time of the change, ms
	next       vl1.Address
	end        vl1.Address // where the walk stops after it has wrapped around
	turned     bool
	onlyRoutes bool // see [push]
}

// turn is how many devices of one network are notified before the next network is served.
const turn = 64

// add begins a walk. deleted is the last Set with the network if that is gone.
func (s *spreader) add(id vl2.NetworkID, since int64, deleted *network.Set) {
	s.begin(id, &walk{deleted: deleted, since: since})
}

// addRoutes begins a walk to the devices that have not confirmed their routes.
func (s *spreader) addRoutes(id vl2.NetworkID) { s.begin(id, &walk{onlyRoutes: true}) }

func (s *spreader) begin(id vl2.NetworkID, next *walk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch w := s.walks[id]; {
	case w != nil && next.deleted == nil && w.deleted == nil:
		w.end, w.turned, w.onlyRoutes = w.next, false, w.onlyRoutes && next.onlyRoutes
	case w == nil || !next.onlyRoutes:
		s.walks[id] = next
	}
	select {
	case s.woken <- struct{}{}:
	default:
	}
}

// take returns the next devices to notify, from each network.
func (s *spreader) take(present *network.Set) (list []push) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, w := range s.walks {
		if w.take(id, present, &list) {
			delete(s.walks, id)
		}
	}
	return list
}

// take appends the next devices, and reports whether there are no more.
func (w *walk) take(id vl2.NetworkID, set *network.Set, list *[]push) (done bool) {
	if w.deleted != nil {
		set = w.deleted
	}
	n := 0
	for d := range set.DevicesFrom(id, w.next) {
		if w.turned && d.Address >= w.end {
			return true
		}
		if n == turn {
			w.next = d.Address
			return false
		}
		n++
		switch {
		case w.deleted != nil:
			*list = append(*list, push{network: id, device: d.Address, since: w.since, refuse: vl1.ErrorNotFound, deleted: d.Authorized && d.HasKey, key: d.Key})
		case d.Authorized:
			*list = append(*list, push{network: id, device: d.Address, since: w.since, onlyRoutes: w.onlyRoutes})
		}
	}
	if w.turned || w.end == 0 {
		return true
	}
	w.next, w.turned = 0, true
	return false
}

// spread queues the pushes of all walks until ctx ends.
func (c *Controller) spread(ctx context.Context, root *packetpath.Root) {
	for {
		list := c.spreader.take(c.view.State().Networks)
		if len(list) == 0 && c.spreader.idle() {
			select {
			case <-ctx.Done():
				return
			case <-c.spreader.woken:
			}
		}
		for _, p := range list {
			if !root.Reaches(p.device) {
				c.rerouter.forget(c.devices.find(deviceKey{p.network, p.device}))
				continue
			}
			select {
			case c.bulk <- p:
			case <-ctx.Done():
				return
			}
		}
	}
}

func (s *spreader) idle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.walks) == 0
}
