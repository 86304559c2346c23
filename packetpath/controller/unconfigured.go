package controller

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
)

// Each request names the configuration that the device holds. A device that gets no answer repeats its request every five seconds, and
// names the same one. So requests show whether configurations arrive, also those that were pushed. Requests are small and configurations
// are large, so the usual cause is a path that drops large packets.

const (
	// repeatedWithin is the longest time, in ms, between a request and its repetition. A client in low-bandwidth mode takes 25 s.
	repeatedWithin = 30_000
	// A device is unconfigured after so many answers in a row were lost, over at least so many ms.
	lostAnswers, lostFor = 6, 20_000
)

// repeatedRequests are the latest answered requests of a device that name the same configuration. Times are ms of steady time.
type repeatedRequests struct {
	mu          sync.Mutex // guards the following
	held        int64      // the time of that configuration; 0: it has none
	first, last int64
	lost        int // answers
}

func (r *repeatedRequests) note(held, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if held == r.held && now-r.last <= repeatedWithin {
		r.lost++
	} else {
		r.held, r.first, r.lost = held, now, 0
	}
	r.last = now
}

// areUnanswered reports whether the device keeps asking for a configuration that was sent to it.
func (r *repeatedRequests) areUnanswered(now int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost >= lostAnswers && r.last-r.first >= lostFor && now-r.last <= repeatedWithin
}

// noteHeld records which configuration an answered request has named. Anybody can join a public network and repeat a request, so a device
// there becomes a problem only if an operator has changed it.
func (c *Controller) noteHeld(n *network.Entry, d *network.Device, seen *device, held int64) {
	now := c.steady()
	seen.repeated.note(held, now)
	if (!n.Public || d.Edited) && seen.repeated.areUnanswered(now) {
		c.stuck.Store(deviceKey{d.Network, d.Address}, seen)
	}
}

// unconfiguredDevices returns the devices of this member that do not get their configuration, and forgets those that do again.
func (c *Controller) unconfiguredDevices() (all []deviceKey) {
	now := c.steady()
	for k, seen := range c.stuck.Range {
		if seen.(*device).repeated.areUnanswered(now) {
			all = append(all, k.(deviceKey))
		} else {
			c.stuck.Delete(k)
		}
	}
	return all
}

// unconfiguredProblems returns one problem for all these devices.
func (c *Controller) unconfiguredProblems() []problem.Problem {
	const mostNamed = 5
	all, nets := c.unconfiguredDevices(), c.view.State().Networks
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, func(a, b deviceKey) int {
		return cmp.Or(cmp.Compare(a.network, b.network), cmp.Compare(a.device, b.device))
	})
	var named []string
	for _, k := range all[:min(len(all), mostNamed)] {
		name := input.Clip(cmp.Or(nets.DeviceOrEmpty(k.network, k.device).Name, k.device.String()))
		named = append(named, fmt.Sprintf("%s in network %s", name, k.network))
	}
	list := human.ListOf(named, len(all))
	return []problem.Problem{problem.DeviceUnconfigured.Newf("",
		"devices keep asking for a configuration that was sent to them: %s; "+
			"their path probably drops large packets or fragments: run rootctl doctor there", list)}
}
