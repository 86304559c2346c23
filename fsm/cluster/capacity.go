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
	callCores  Call[None, int]    = "cores/1"  // [Platform.Cores]; since feature level 7

	memoryCheckEvery = 10 * time.Second
)

// Capacity has the limits that follow the memory of the smallest member, because every member holds all devices. It also finds out
// whether the members could carry the load of one that fails. Any goroutine may use it.
type Capacity struct {
	self
	own      uint64 // bytes of memory; 0: unknown
	cores    int
	proposer *replica.Proposer
	smallest atomic.Pointer[memberSize]
	lacking  atomic.Pointer[headroom] // nil: there is enough
}

// memberSize is the size of a member in one of its incarnations.
type memberSize struct {
	id    table.MemberID
	epoch uint16
	bytes uint64 // of memory; 0: unknown
	cores int    // 0: unknown
}

func newCapacity(s self, p *Platform, proposer *replica.Proposer) *Capacity {
	c := &Capacity{self: s, own: p.Memory, cores: p.cores(), proposer: proposer}
	c.setSmallest(nil)
	return c
}

func (c *Capacity) handleCalls() {
	callMemory.Handle(c.calls, func(context.Context, pki.Peer, None) (uint64, error) { return c.own, nil })
	callCores.Handle(c.calls, func(context.Context, pki.Peer, None) (int, error) { return c.cores, nil })
}

// run asks each member for its size, once for each of its starts.
func (c *Capacity) run(ctx context.Context) error {
	known := map[table.MemberID]memberSize{}
	for wait.Tick(ctx, memoryCheckEvery) {
		state := c.view.State()
		if state.Feature() < fsm.CapacityLevel {
			continue
		}
		var others []memberSize
		for i := range state.Members {
			m := &state.Members[i]
			if m.ID != c.id && m.Status == fsm.StatusUp && known[m.ID].epoch != m.Epoch {
				if size, err := c.ask(ctx, m); err == nil { // otherwise the next round asks again
					known[m.ID] = size
				}
			}
			others = append(others, known[m.ID])
		}
		c.setSmallest(others)
		c.checkHeadroom(state, known)
	}
	return nil
}

func (c *Capacity) ask(ctx context.Context, m *fsm.Member) (size memberSize, err error) {
	ctx, cancel := context.WithTimeout(ctx, memoryCheckEvery)
	defer cancel()
	size.id, size.epoch = m.ID, m.Epoch
	size.cores, _ = callCores.Ask(ctx, c.calls, m.ID, None{}) // an older member does not know the call
	size.bytes, err = callMemory.Ask(ctx, c.calls, m.ID, None{})
	return size, err
}

func (c *Capacity) setSmallest(others []memberSize) {
	smallest := memberSize{id: c.id, bytes: c.own}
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
	return fmt.Sprintf("the default of %s for the %d MiB of server %s", key, smallest.bytes>>20, s.MemberName(smallest.id))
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
	return append(all, c.listHeadroomProblems(s)...)
}
