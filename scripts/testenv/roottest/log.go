package roottest

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
)

// Apply puts a command into the log at once, even without a quorum. The test fails if the members refuse it.
func (c *Cluster) Apply(command fsm.Command) {
	c.t.Helper()
	entry, err := fsm.Encode(command)
	if err != nil {
		c.t.Error(err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	fsm.Stamp(entry, time.Now().Add(c.Ahead).UnixMilli())
	c.pending = append(c.pending, entry)
	if c.Delays.Apply == 0 {
		c.applyNext()
		return
	}
	time.AfterFunc(c.Delays.Apply, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.applyNext()
	})
}

// applyNext is called with the lock held.
func (c *Cluster) applyNext() {
	c.t.Helper()
	entry := c.pending[0]
	c.pending = c.pending[1:]
	c.index++
	for _, m := range c.Members {
		response := m.FSM.Apply(&raft.Log{Index: c.index, Term: 1, Type: raft.LogCommand, Data: slices.Clone(entry)}).(fsm.Response)
		if response.Err != nil {
			c.t.Errorf("member %d refuses entry %d: %v", m.ID, c.index, response.Err)
		}
	}
}

// Propose puts a command into the log as a member does: it needs a quorum, and takes time.
func (c *Cluster) Propose(command fsm.Command) {
	if c.Delays.Commit == 0 {
		c.Apply(command)
		return
	}
	time.AfterFunc(c.Delays.Commit, func() {
		if c.NoQuorum.Load() {
			c.Propose(command)
		} else {
			c.Apply(command)
		}
	})
}

// Offer implements [packetpath.Sink].
func (m *Member) Offer(observations []fsm.Observation) {
	changes, epoch := make(fsm.Changes, 0, len(observations)), m.Epoch()
	for _, o := range observations {
		change := fsm.Change{
			Address: o.Identity.Address, Key: o.Identity.Key, HasKey: true, Member: m.ID, Epoch: epoch,
			Protocol: o.Protocol, Major: o.Major, Minor: o.Minor, Revision: o.Revision, Planet: o.Planet,
		}
		if o.Endpoint.Addr().Is4() {
			change.V4 = o.Endpoint
		} else {
			change.V6 = o.Endpoint
		}
		changes = append(changes, change)
	}
	m.cluster.Propose(changes)
}

// OfferHandoffs implements [packetpath.HandoffSink].
func (m *Member) OfferHandoffs(steps []fsm.Handoff) {
	m.cluster.Propose(fsm.Handoffs(slices.Clone(steps)))
}
