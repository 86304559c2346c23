package backup

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/wait"
)

const (
	shipEvery    = time.Second // shortest time between two pieces
	routineAfter = time.Minute // strangers can cause routine changes, and each request to a store costs money
	retryUpTo    = 10 * time.Second
	shipWithin   = 2 * time.Minute // for one piece
	lastShipment = 2 * time.Second // while rootd stops
	leadsEvery   = 250 * time.Millisecond
)

// shipper sends the changes in the journal to one place, while this member is the one to write there. A [checker] gives it its cursor.
type shipper struct {
	Place
	line     line
	journal  *journal
	archiver *agent.Agent
	key      records.Key
	leads    func() bool
	log      *slog.Logger
	sending  chan struct{} // a lock: one piece at a time

	mu        sync.Mutex // guards the following fields
	cursor    uint64     // the place has all changes up to this index; 0: unknown, so nothing may be written
	unmerged  []piece    // the small pieces up to the cursor
	unchecked time.Time  // when the first piece with a person's change went out after the last check; zero: none
	failure   error
	failing   time.Time // since when
}

func (s *shipper) run(ctx context.Context) {
	for pause := time.Duration(0); ctx.Err() == nil; wait.For(ctx, pause) {
		if !s.leads() {
			s.moveTo(0)
		}
		if s.at() == 0 {
			s.note(nil)
			pause = wait.UntilTick(wait.Rest)
			if s.leads() {
				pause = wait.UntilTick(leadsEvery)
			}
			continue
		}
		if err := s.step(ctx); err == nil {
			pause = 0
		} else {
			pause = wait.Backoff{First: shipEvery, Max: retryUpTo}.Next(pause)
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastShipment)
	defer cancel()
	s.journal.take()  // it gathers changes for a moment, and may have stopped first
	_ = s.flush(last) // the next process sees what is missing
}

// step sends one piece, or waits a while for changes.
func (s *shipper) step(ctx context.Context) error {
	changes, more, whole := s.journal.after(s.at())
	if !whole || slices.ContainsFunc(changes, func(c change) bool { return !c.Routine || time.Since(c.arrived) > routineAfter }) {
		began := time.Now()
		if err := s.flush(ctx); err != nil {
			return err
		}
		wait.For(ctx, shipEvery-time.Since(began))
		return nil
	}
	select {
	case <-more:
	case <-wait.NextTick(shipEvery): // the leadership may end
	case <-ctx.Done():
	}
	return nil
}

// flush sends all changes that wait.
func (s *shipper) flush(ctx context.Context) error { return s.sendFrom(ctx, s.at) }

// resend sends all changes after an index, whether they were sent before or not.
func (s *shipper) resend(ctx context.Context, index uint64) error {
	return s.sendFrom(ctx, func() uint64 {
		s.moveTo(index)
		return index
	})
}

func (s *shipper) sendFrom(ctx context.Context, cursor func() uint64) (err error) {
	select {
	case s.sending <- struct{}{}:
		defer func() { <-s.sending }()
	case <-ctx.Done():
		return ctx.Err()
	}
	from := cursor()
	switch changes, _, whole := s.journal.after(from); {
	case from == 0:
	case !whole:
		s.startAnew()
	case len(changes) > 0:
		err = s.ship(ctx, from, changes)
	}
	if ctx.Err() == nil {
		s.note(err)
	}
	return err
}

func (s *shipper) ship(ctx context.Context, from uint64, changes []change) error {
	ctx, cancel := context.WithTimeout(ctx, shipWithin)
	defer cancel()
	p := s.pieceOf(from, changes)
	if err := p.write(ctx, s.Changes, s.key, changes); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cursor == from { // or a check has stopped the shipping meanwhile
		s.cursor, s.unmerged = p.to, append(s.unmerged, p)
	}
	if s.unchecked.IsZero() && slices.ContainsFunc(changes, func(c change) bool { return !c.Routine }) {
		s.unchecked = time.Now()
	}
	return nil
}

func (s *shipper) pieceOf(from uint64, changes []change) piece {
	last := &changes[len(changes)-1]
	began := time.UnixMilli(changes[0].Time).UTC().Truncate(time.Second)
	return piece{cluster: s.line.cluster, epoch: s.line.epoch, branch: s.line.branch, began: began, from: from, to: last.Index, after: last.After}
}

// startAnew continues with the next change, and has an archive made of all before it.
func (s *shipper) startAnew() {
	_, end := s.journal.bounds()
	s.moveTo(end.index)
	s.archiver.Need(end.index)
}

func (s *shipper) at() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cursor
}

func (s *shipper) moveTo(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursor, s.unmerged = index, nil
}

func (s *shipper) note(err error) {
	s.mu.Lock()
	first := err != nil && s.failure == nil
	if s.failure = err; first {
		s.failing = time.Now()
	}
	s.mu.Unlock()
	if first {
		s.log.Warn("changes do not reach a backup; retrying", "store", s.Archives.String(), "error", datadir.Describe(err))
	}
}

// status returns for how long changes have been waiting, and why.
func (s *shipper) status() (behind time.Duration, problem string) {
	s.mu.Lock()
	cursor, failure, failing := s.cursor, s.failure, s.failing
	s.mu.Unlock()
	if failure != nil {
		behind, problem = time.Since(failing), datadir.Describe(failure)
	}
	changes, _, _ := s.journal.after(cursor)
	if i := slices.IndexFunc(changes, func(c change) bool { return !c.Routine }); i >= 0 && cursor != 0 {
		behind = max(behind, time.Since(changes[i].arrived))
	}
	return behind, problem
}
