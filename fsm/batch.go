package fsm

import (
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm/network"
)

// Batch applies several commands in order: all of them, or none. It can hold commands about networks, devices, controllers, access,
// operators, records, answers, the settings of members and the join of a cluster. A batch may be larger than an entry, because it
// travels in a [Request].
type Batch struct{ Commands []Command }

// maxBatch is the largest number of commands in a batch.
const maxBatch = 1 << 20

func (*Batch) Kind() Kind { return KindBatch }

func (c *Batch) payload(w *wire) {
	list(w, 4, &c.Commands, 1, maxBatch, func(inner *Command) {
		if w.command(inner); w.err == nil {
			w.need(undoable(*inner), "a batch cannot hold a "+(*inner).Kind().String()+" entry")
		}
	})
}

// undoable reports whether a command changes only the immutable parts of the state. Others change the peer table in place.
func undoable(c Command) bool {
	switch c := c.(type) {
	case *Network, Devices, Asked, *Controller, *MemberSet, *SetOperator, *SetRecords, *SetDocument, *ClusterJoin, *Answer:
		return true
	case *SetAccess:
		return c.Restore == RestoreID{}
	}
	return false
}

func (c *Batch) apply(f *FSM) error {
	before := f.st
	err := f.nets.Atomically(func() error {
		for _, inner := range c.Commands {
			if err := applyInBatch(f, inner); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		f.st = before
	}
	return err
}

func applyInBatch(f *FSM, c Command) error {
	if c, ok := c.(Devices); ok {
		return f.nets.DevicesInBatch(f.at, f.st.Time, c.DeviceChanges)
	}
	return c.apply(f)
}

// Try returns the state as it would be after a batch, or why the batch would be refused. It runs the code that applies the log, so a dry
// run and the real one cannot disagree. Any goroutine.
func (s *State) Try(c *Batch, now time.Time) (*State, error) { return s.TryAs("", c, now) }

// TryAs is [State.Try] for a batch whose [Proposal] has an audit record by an author.
func (s *State) TryAs(author string, c *Batch, now time.Time) (*State, error) {
	body, err := (&Proposal{Command: c}).encode()
	if err != nil {
		return nil, err
	}
	p, err := decodeProposal(body)
	if err != nil {
		return nil, fmt.Errorf("try a change: %w", err)
	}
	scratch := &FSM{st: *s, at: s.Index + 1, nets: network.NewWriter(s.Networks)}
	scratch.st.Time = max(s.Time, now.UnixMilli())
	scratch.nets.SetAuthor(author)
	scratch.nets.SetLevel(s.Feature())
	scratch.nets.SetCertificateLead(s.CertificateTime() - s.Time)
	if err := p.Command.apply(scratch); err != nil {
		return nil, err
	}
	return scratch.current(), nil
}

// current returns a copy of the state in the middle of an entry.
func (f *FSM) current() *State {
	st := f.st
	st.Networks = f.nets.Set()
	return &st
}
