package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/wait"
)

const (
	mergeFrom = 100 // small pieces
	maxSpared = 8   // archives after gaps
)

// tidy merges small pieces, and removes old ones after each archive. It runs beside the shipping, which must not wait for it.
func (s *shipper) tidy(ctx context.Context) {
	var archives uint64
	for wait.For(ctx, shipEvery) {
		err := s.merge(ctx)
		if made := s.archiver.Status().Backups; made != archives && s.leads() {
			archives, err = made, errors.Join(err, s.prune(ctx))
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("old changes not removed from a backup", "store", s.Archives.String(), "error", datadir.Describe(err))
		}
	}
}

// merge replaces many small pieces by one, so that a restore needs few requests.
func (s *shipper) merge(ctx context.Context) error {
	s.mu.Lock()
	small := s.unmerged
	if len(small) >= mergeFrom {
		s.unmerged = nil
	}
	s.mu.Unlock()
	if len(small) < mergeFrom {
		return nil
	}
	from, to := small[0].from, small[len(small)-1].to
	changes, _, whole := s.journal.after(from)
	if !whole {
		return nil // they are not small
	}
	changes = slices.DeleteFunc(changes, func(c change) bool { return c.Index > to })
	merged := s.pieceOf(from, changes)
	if err := merged.write(ctx, s.Changes, s.key, changes); err != nil {
		return err
	}
	if _, err := merged.read(ctx, s.Changes, s.key); err != nil {
		return err
	}
	return s.remove(ctx, small)
}

// prune removes the pieces before the archive with which the history begins.
func (s *shipper) prune(ctx context.Context) error {
	archives, err := agent.Backups(ctx, s.Archives, s.cluster)
	if err != nil || len(archives) == 0 {
		return err
	}
	pieces, err := listPieces(ctx, s.Changes, s.cluster)
	if err != nil {
		return err
	}
	base, cursor := historyBase(archives, s.history), s.at()
	return s.remove(ctx, slices.DeleteFunc(pieces, func(p piece) bool {
		current := p.epoch == s.epoch
		// The index protects against a wrong clock. The last piece tells a restarted member that nothing is missing.
		return p.began.After(base.Taken) || current && (p.to > base.Index || p.to >= cursor) || !current && time.Since(p.began) < s.history
	}))
}

func (s *shipper) remove(ctx context.Context, all []piece) error {
	for _, p := range all {
		if err := s.Changes.Remove(ctx, p.name()); err != nil && !errors.Is(err, agent.ErrLocked) {
			return err
		}
	}
	return nil
}

// historyBase returns the newest archive from before the history, or the oldest. The list has the latest first.
func historyBase(archives []agent.Backup, history time.Duration) agent.Backup {
	for _, a := range archives {
		if time.Since(a.Taken) >= history {
			return a
		}
	}
	return archives[len(archives)-1]
}

// laterBases returns the first archive in each period of the history's length after the base. Without them, the base would never move on.
func laterBases(archives []agent.Backup, base agent.Backup, history time.Duration) (names []string) {
	period := base.Taken.Truncate(history)
	for _, a := range slices.Backward(archives) {
		if next := a.Taken.Truncate(history); next.After(period) {
			names, period = append(names, a.Name), next
		}
	}
	return names
}

// spare returns the archives without which some moments of the history would be lost: its base, the later ones, and the first after each of
// the last gaps.
func (s *shipper) spare(ctx context.Context, archives []agent.Backup) ([]string, error) {
	pieces, err := listPieces(ctx, s.Changes, s.cluster)
	if err != nil || len(archives) == 0 {
		return nil, err
	}
	base := historyBase(archives, s.history)
	var afterGaps []string
	has := base.Index
	for _, p := range ofEpoch(pieces, s.epoch) {
		for _, a := range slices.Backward(archives) {
			if p.from > has && a.Index >= p.from {
				afterGaps = append(afterGaps, a.Name)
				break
			}
		}
		has = max(has, p.to)
	}
	return slices.Concat([]string{base.Name}, laterBases(archives, base, s.history), afterGaps[max(0, len(afterGaps)-maxSpared):]), nil
}
