package backup

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/wait"
)

const (
	shipEvery    = time.Second // shortest time between two pieces
	routineAfter = time.Minute // strangers can cause routine changes, and each request to a store costs money
	retryUpTo    = 10 * time.Second
	shipWithin   = 2 * time.Minute // for one piece
	lastShipment = 2 * time.Second // while rootd stops
	leadsEvery   = 200 * time.Millisecond
)

// shipper sends the changes in the journal to one place, while this member is the one to write there.
type shipper struct {
	Place
	journal        *journal
	archiver       *agent.Agent
	key            records.Key
	cluster, epoch string
	history        time.Duration
	leads          func() bool
	log            *slog.Logger

	mu       sync.Mutex // guards the following fields
	cursor   uint64     // the place has all changes up to this index; 0: unknown
	unmerged []piece    // the small pieces up to the cursor
	failure  error
	failing  time.Time // since when
}

func (s *shipper) run(ctx context.Context) {
	for pause := time.Duration(0); ctx.Err() == nil; wait.For(ctx, pause) {
		if !s.leads() {
			s.moveTo(0)
			s.note(nil)
			pause = leadsEvery
			continue
		}
		err := s.step(ctx)
		if ctx.Err() != nil {
			break
		}
		if s.note(err); err == nil {
			pause = 0
		} else {
			pause = min(max(2*pause, shipEvery), retryUpTo)
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastShipment)
	defer cancel()
	if changes, _, whole := s.journal.after(s.at()); s.at() != 0 && whole && len(changes) > 0 {
		_ = s.ship(last, changes) // the next process sees what is missing
	}
}

// step sends one piece, or waits a while for changes.
func (s *shipper) step(ctx context.Context) error {
	if s.at() == 0 {
		return s.resume(ctx)
	}
	changes, more, whole := s.journal.after(s.at())
	switch {
	case !whole:
		s.startAnew()
	case slices.ContainsFunc(changes, func(c change) bool { return !c.Routine || time.Since(c.arrived) > routineAfter }):
		began := time.Now()
		if err := s.ship(ctx, changes); err != nil {
			return err
		}
		wait.For(ctx, shipEvery-time.Since(began))
	default:
		select {
		case <-more:
		case <-time.After(shipEvery): // the leadership may end
		case <-ctx.Done():
		}
	}
	return nil
}

func (s *shipper) ship(ctx context.Context, changes []change) error {
	ctx, cancel := context.WithTimeout(ctx, shipWithin)
	defer cancel()
	p := s.pieceOf(s.at(), changes)
	if err := p.write(ctx, s.Changes, s.key, changes); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursor, s.unmerged = p.to, append(s.unmerged, p)
	return nil
}

func (s *shipper) pieceOf(from uint64, changes []change) piece {
	last := &changes[len(changes)-1]
	began := time.UnixMilli(changes[0].Time).UTC().Truncate(time.Second)
	return piece{cluster: s.cluster[:8], epoch: s.epoch, began: began, from: from, to: last.Index, after: last.After}
}

// resume finds out what the place has, from the names of its files.
func (s *shipper) resume(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shipWithin)
	defer cancel()
	has, err := s.newestArchive(ctx)
	if err != nil {
		return err
	}
	pieces, err := listPieces(ctx, s.Changes, s.cluster)
	if err != nil {
		return err
	}
	var last piece
	for _, p := range ofEpoch(pieces, s.epoch) {
		if p.from > has {
			has = 0
		} else if p.to > last.to {
			has, last = max(has, p.to), p
		}
	}
	switch start, _ := s.journal.bounds(); {
	case has == 0:
		s.startAnew()
	case has >= start.index:
		s.moveTo(has)
	case last.after == start.mark: // nothing has changed while this member was away
		s.moveTo(start.index)
	default:
		s.startAnew()
	}
	return nil
}

// newestArchive returns the index of the newest archive of this epoch, or 0.
func (s *shipper) newestArchive(ctx context.Context) (uint64, error) {
	all, err := agent.Backups(ctx, s.Archives, s.cluster)
	if err != nil || len(all) == 0 {
		return 0, err
	}
	var meta *snapshot.Meta
	newest, err := agent.Newest(ctx, s.Archives, all)
	if err == nil {
		meta, err = agent.ReadMeta(ctx, s.Archives, newest.Name)
	}
	switch {
	case unusable(err):
		return 0, nil
	case err != nil || meta.Cluster.Epoch != s.epoch:
		return 0, err
	}
	return meta.Index, nil
}

// unusable reports whether an error is one of the archive, and not of the way to it.
func unusable(err error) bool {
	return errors.Is(err, snapshot.ErrDamaged) || errors.Is(err, snapshot.ErrForeign) || errors.Is(err, snapshot.ErrSealed)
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
