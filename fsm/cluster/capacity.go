package cluster

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

const (
	callMemory Call[None, uint64] = "memory/1" // [Platform.Memory]

	memoryCheckEvery = 10 * time.Second
)

// Capacity has the limits that follow the memory of the smallest member, because every member holds all devices. Any goroutine may use it.
type Capacity struct {
	self
	own      uint64 // bytes of memory; 0: unknown
	proposer *replica.Proposer
	smallest atomic.Pointer[memberMemory]
}

// memberMemory is the memory of a member in one of its incarnations.
type memberMemory struct {
	id    table.MemberID
	epoch uint16
	bytes uint64 // 0: unknown
}

func newCapacity(s self, memory uint64, proposer *replica.Proposer) *Capacity {
	c := &Capacity{self: s, own: memory, proposer: proposer}
	c.setSmallest(nil)
	return c
}

func (c *Capacity) handleCalls() {
	callMemory.Handle(c.calls, func(context.Context, pki.Peer, None) (uint64, error) { return c.own, nil })
}

// run asks each member for its memory, once for each of its starts.
func (c *Capacity) run(ctx context.Context) error {
	known := map[table.MemberID]memberMemory{}
	for wait.Tick(ctx, memoryCheckEvery) {
		state := c.view.State()
		if state.Feature() < fsm.CapacityLevel {
			continue
		}
		var others []memberMemory
		for i := range state.Members {
			m := &state.Members[i]
			if m.ID != c.id && m.Status == fsm.StatusUp && known[m.ID].epoch != m.Epoch {
				if bytes, err := c.ask(ctx, m.ID); err == nil { // otherwise the next round asks again
					known[m.ID] = memberMemory{m.ID, m.Epoch, bytes}
				}
			}
			others = append(others, known[m.ID])
		}
		c.setSmallest(others)
	}
	return nil
}

func (c *Capacity) ask(ctx context.Context, id table.MemberID) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, memoryCheckEvery)
	defer cancel()
	return callMemory.Ask(ctx, c.calls, id, None{})
}

func (c *Capacity) setSmallest(others []memberMemory) {
	smallest := memberMemory{id: c.id, bytes: c.own}
	for _, m := range others {
		// The lower ID wins a tie, so that all members name the same one.
		isSmaller := cmp.Or(cmp.Compare(m.bytes, smallest.bytes), cmp.Compare(m.id, smallest.id)) < 0
		if m.bytes != 0 && (smallest.bytes == 0 || isSmaller) {
			smallest = m
		}
	}
	c.smallest.Store(&smallest)
	c.proposer.SetMemory(smallest.bytes)
}

// PeerLimit is [fsm.State.PeerLimit] for the present members.
func (c *Capacity) PeerLimit(s *fsm.State) int { return s.PeerLimit(c.smallest.Load().bytes) }

// PublicDeviceLimit is [fsm.State.PublicDeviceLimit] for the present members.
func (c *Capacity) PublicDeviceLimit(s *fsm.State) int {
	return s.PublicDeviceLimit(c.smallest.Load().bytes)
}

// defaultOf returns the default of a setting that follows the memory, or "" for any other.
func (c *Capacity) defaultOf(s *fsm.State, key string) string {
	var limitIn func(*fsm.State) int
	switch key {
	case "max_peers":
		limitIn = c.PeerLimit
	case "max_public_devices":
		limitIn = c.PublicDeviceLimit
	default:
		return ""
	}
	unset := *s
	unset.Settings, _ = s.Settings.With(key, "") // the default of a known key is valid
	return fmt.Sprint(limitIn(&unset))
}

// origin says where the value of a limit comes from.
func (c *Capacity) origin(s *fsm.State, key string) string {
	smallest := c.smallest.Load()
	if s.Settings.ExplicitValue(key) != "" || smallest.bytes == 0 || s.Feature() < fsm.CapacityLevel {
		return "the setting " + key
	}
	return fmt.Sprintf("the default of %s for the %d MiB of member %s", key, smallest.bytes>>20, s.MemberName(smallest.id))
}

// listProblems returns the limits that are reached.
func (c *Capacity) listProblems(s *fsm.State) (all []problem.Problem) {
	// The leader evicts strangers down to the low-water mark, so the problem lasts for as long as new ones arrive.
	if limit := c.PeerLimit(s); s.Peers >= replica.LowWaterMark(limit) {
		effect := "at the limit, it forgets silent strangers and records no new ones; devices of its networks always get a place"
		if s.Feature() < fsm.CapacityLevel {
			effect = "at the limit, it records no new device"
		}
		all = append(all, problem.DeviceTableFull.Newf("", "the cluster remembers %d devices, and its limit is %d (%s): %s",
			s.Peers, limit, c.origin(s, "max_peers"), effect))
	}
	limit := c.PublicDeviceLimit(s)
	for n := range s.Networks.Networks() {
		if n.Public && n.Devices >= limit {
			all = append(all, problem.PublicNetworkFull.Newf(n.ID.String(),
				"the public network %s has reached its limit of %d devices (%s): it admits only those that you authorize",
				cmp.Or(n.Name, n.ID.String()), limit, c.origin(s, "max_public_devices")))
		}
	}
	return all
}
