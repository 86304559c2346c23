package backup

import (
	"context"
	"errors"
	"io/fs"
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

// tidy merges small pieces, and removes old ones after each archive. It runs beside the shipping and the checks, which must not wait for it.
func (c *copier) tidy(ctx context.Context) {
	var archives uint64
	for wait.Tick(ctx, shipEvery) {
		if !c.writes() {
			continue
		}
		err := errors.Join(c.merge(ctx), c.deleteDoomed(ctx))
		if made := c.archiver.Status(); made.Backups != archives && c.isWhole(made.Newest) {
			archives, err = made.Backups, errors.Join(err, c.prune(ctx), c.removeOldHeads(ctx, c.line.name()))
		}
		if err != nil && ctx.Err() == nil {
			c.log.Warn("old changes not removed from a backup", "store", c.Archives.String(), "error", datadir.Describe(err))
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
func (c *copier) prune(ctx context.Context) error {
	archives, err := agent.Backups(ctx, c.own, c.line.cluster)
	if err != nil || len(archives) == 0 {
		return err
	}
	pieces, err := c.ownPieces(ctx)
	if err != nil {
		return err
	}
	base, limited := c.firstArchive(archives, pieces)
	if limited {
		c.noteLimit(base)
	}
	cursor := c.at()
	return c.remove(ctx, slices.DeleteFunc(pieces, func(p piece) bool {
		// The index protects against a wrong clock. The last piece tells a restarted member that nothing is missing.
		return p.began.After(base.Taken) || p.to > base.Index || p.to >= cursor && !limited
	}))
}

// removeOldHeads is for a bucket with versions, which keeps each head that a check has overwritten.
func (c *copier) removeOldHeads(ctx context.Context, history string) error {
	bucket, isBucket := c.Changes.(*agent.S3)
	if !isBucket {
		return nil
	}
	return bucket.RemoveOldVersions(ctx, headName(c.line.cluster, history))
}

func (c *copier) ownPieces(ctx context.Context) ([]piece, error) {
	all, err := listPieces(ctx, c.Changes, c.line.cluster)
	return slices.DeleteFunc(all, func(p piece) bool { return p.epoch != c.line.epoch || p.branch != c.line.branch }), err
}

// firstArchive returns the archive with which the history begins, and whether the limit in bytes has chosen it. The list has the latest first.
func (c *copier) firstArchive(archives []agent.Backup, pieces []piece) (base agent.Backup, limited bool) {
	policy := c.policy()
	base = historyBase(archives, policy.History)
	// A quarter of the limit stays free, or each further change would need a new archive.
	room := policy.historyBytes() / 4 * 3
	if sizeOf(piecesAfter(pieces, base.Index)) <= room {
		return base, false
	}
	for _, a := range slices.Backward(archives) {
		if a.Index > base.Index && sizeOf(piecesAfter(pieces, a.Index)) <= room {
			return a, true
		}
	}
	return archives[0], archives[0].Index > base.Index
}

// deleteDoomed removes the histories that the last check has found to be deleted. The head goes last, so a history stays known while a
// file of it is left.
func (c *copier) deleteDoomed(ctx context.Context) error {
	for _, h := range c.takeDoomed() {
		if err := c.remove(ctx, h.pieces); err != nil {
			return err
		}
		for _, a := range h.archives {
			if err := removeFile(ctx, c.Archives, a.Name); err != nil {
				return err
			}
		}
		if err := c.removeOldHeads(ctx, h.name); err != nil {
			return err
		}
		if err := removeFile(ctx, c.Changes, headName(h.cluster, h.name)); err != nil {
			return err
		}
		c.log.Info("history removed from a backup", "store", c.Archives.String(), "history", h.name)
	}
	return nil
}

func removeFile(ctx context.Context, s agent.Store, name string) error {
	if err := s.Remove(ctx, name); !errors.Is(err, agent.ErrLocked) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (s *shipper) remove(ctx context.Context, all []piece) error {
	for _, p := range all {
		if err := removeFile(ctx, s.Changes, p.name()); err != nil {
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
// the last gaps. It also spares the last one with the CA's key. It checks the copy first, and spares all unless that shows a whole chain
// and no second writer in this history.
func (c *copier) spare(ctx context.Context, archives []agent.Backup) (names []string, err error) {
	if !c.look(ctx, routine) {
		for _, a := range archives {
			names = append(names, a.Name)
		}
		return names, nil
	}
	withCA, err := c.lastWithCA(ctx, archives)
	if err != nil {
		return nil, err
	}
	names = append(names, withCA)
	if c.onlyKeep || len(archives) == 0 {
		return names, nil
	}
	pieces, err := c.ownPieces(ctx)
	if err != nil {
		return nil, err
	}
	base, _ := c.firstArchive(archives, pieces)
	var afterGaps []string
	has := base.Index
	for _, p := range pieces {
		for _, a := range slices.Backward(archives) {
			if p.from > has && a.Index >= p.from {
				afterGaps = append(afterGaps, a.Name)
				break
			}
		}
		has = max(has, p.to)
	}
	afterGaps = afterGaps[max(0, len(afterGaps)-maxSpared):]
	return slices.Concat(names, []string{base.Name}, laterBases(archives, base, c.policy().History), afterGaps), nil
}

// essential returns the newest archive with the key of the present CA. It does not rely on a check, which may not have run yet.
func (c *copier) essential(ctx context.Context, archives []agent.Backup) ([]string, error) {
	name, err := newestWithCA(ctx, c.Archives, archives, c.authority())
	return []string{name}, err
}
