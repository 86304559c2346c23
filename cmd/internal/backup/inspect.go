package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rootd/rootd/snapshot/agent"
)

// inspection is one reading of a copy.
type inspection struct {
	*catalog
	own   *history
	base  agent.Backup // the newest good archive
	chain *chain       // from there; nil: there is no such archive
	cut   error        // why the list is not complete
	flaw  error        // why a restore would not get all that was shipped; nil: it would
}

// readArchive is an archive that a check has read.
type readArchive struct {
	agent.File
	link
	makeup         makeup
	recipients     []string
	created        time.Time
	lacksPlanetKey bool
}

// readPiece is a piece that a check has read.
type readPiece struct {
	size  int64
	links []link
	at    time.Time
}

// inspect reads the copy as a restore would. An error means that it cannot be read, or that the history has a second writer.
func (c *checker) inspect(ctx context.Context, d depth) (*inspection, error) {
	c.mu.Lock()
	shipped := c.cursor
	c.unchecked = time.Time{}
	c.mu.Unlock()
	catalog, err := c.list(ctx)
	if err != nil {
		return nil, err
	}
	s := &inspection{catalog: catalog, own: catalog.history(c.line.name())}
	// A member that has just begun goes on, so that the changes reach the store anyway.
	if s.cut = catalog.checkList(ctx, c.Changes); s.cut != nil && shipped != 0 {
		return nil, s.cut
	}
	if err := c.readOwnHead(ctx, s.own, d); err != nil {
		return nil, err
	}
	if err := c.findBase(ctx, s, d); err != nil {
		return nil, err
	}
	if err := c.checkWriter(ctx, s); err != nil {
		return nil, err
	}
	if s.chain == nil {
		s.flaw = cmp.Or(s.flaw, errors.New("it has no full backup of this cluster's history"))
		return s, nil
	}
	broken, err := c.follow(ctx, s)
	if err != nil {
		return nil, err
	}
	s.flaw = cmp.Or(s.flaw, broken, c.checkEnd(s.chain.end(), max(shipped, c.head.Index)))
	return s, nil
}

func (c *checker) list(ctx context.Context) (all *catalog, err error) {
	c.update(func(f *findings) { f.listing = time.Now() })
	defer c.update(func(f *findings) { f.listing, f.unreached = time.Time{}, err != nil })
	archives, err := agent.Backups(ctx, c.Archives, c.line.cluster)
	if err != nil {
		return nil, err
	}
	if !c.begun {
		c.begun = true
		readable := len(archives) > 0 && !slices.ContainsFunc(archives, func(a agent.Backup) bool { return isSealedName(a.Name) })
		c.update(func(f *findings) { f.readable = readable })
	}
	return survey(ctx, c.Place, c.line.cluster, archives, c.sorter)
}

const headSettles = 15 * time.Minute

// readOwnHead takes over what an earlier leader has noted.
func (c *checker) readOwnHead(ctx context.Context, own *history, d depth) error {
	// Soon after a write, one that was under way for long may still replace the head.
	settled := c.written != nil && own.headSize == sealedSize(c.written) && time.Since(c.writtenAt) > headSettles
	if settled && !d.fresh {
		return nil
	}
	if err := own.readHead(ctx, c.Changes, c.key); err != nil {
		return err
	}
	if own.head == nil {
		c.written = nil
		return nil
	}
	c.written = own.head.text()
	if c.head.Epoch == "" { // the first check of this leader
		c.head = *own.head
		c.head.Ended = maps.Clone(own.head.Ended)
	}
	return nil
}

// findBase finds the archive with which a restore would begin.
func (c *checker) findBase(ctx context.Context, s *inspection, d depth) error {
	for _, a := range s.own.archives {
		err := c.readArchive(ctx, s.own, a, d)
		if unusable(err) {
			s.flaw = cmp.Or(s.flaw, fmt.Errorf("%s: %w", a.Name, err))
			continue
		} else if err != nil {
			return fmt.Errorf("%s: %w", a.Name, err)
		}
		s.base, s.chain = a, newChain(c.base.link)
		break
	}
	for _, a := range s.unread { // a restore does not pass over an archive that the store refuses to return
		if !unusable(a.err) && !a.Taken.Before(s.base.Taken) {
			c.sorter.retry()
			return fmt.Errorf("%s: %w", a.Name, a.err)
		}
	}
	return nil
}

// readArchive reads an archive into c.base. It reads a large one to its end only once, and afterwards only its metadata.
func (c *checker) readArchive(ctx context.Context, own *history, b agent.Backup, d depth) error {
	known := c.base.File == b.File
	if known && d == (depth{}) {
		return nil
	}
	a, closer, err := openArchive(ctx, c.Archives, b.Name)
	if err != nil {
		c.base = readArchive{}
		return err
	}
	defer closer.Close()
	if known && b.Size > d.archive {
		return nil
	}
	c.base = readArchive{}
	state, err := verifiedState(a)
	if err != nil {
		return err
	}
	if _, err := own.checkOrigin(&Trust{Root: &c.state().Cluster.Root}, b.Name, a, state); err != nil {
		return err
	}
	meta := a.Meta()
	c.base = readArchive{
		File: b.File, position: position{state.Index, state.Mark()}, time: state.Time,
		makeup: makeupOf(state, meta.Secrets, HistoryInName(b.Name) != "", isSealedName(b.Name)), created: meta.Created,
		lacksPlanetKey: meta.Secrets.Any() && meta.Planet != nil && !meta.HoldsPlanetKey(), recipients: meta.Secrets.Recipients,
	}
	return nil
}

// forgetPieces makes the next inspection read the pieces again that were read longest ago: so many bytes, and at least one.
func (c *checker) forgetPieces(bytes int64) {
	oldestFirst := func(a, b string) int { return cmp.Or(c.pieces[a].at.Compare(c.pieces[b].at), cmp.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(c.pieces), oldestFirst) {
		bytes -= c.pieces[name].size
		if delete(c.pieces, name); bytes <= 0 {
			return
		}
	}
}

// follow extends the chain by the pieces. broken is why it ends before the last one.
func (c *checker) follow(ctx context.Context, s *inspection) (broken, err error) {
	all := piecesAfter(s.own.pieces, s.base.Index)
	losses, err := c.readNew(ctx, all)
	if err != nil {
		return nil, err
	}
	for i := range all {
		p := &all[i]
		covered, broken := s.chain.covers(p)
		switch why := losses[p.name()]; {
		case covered:
		case why != nil:
			s.chain.skip(p, why)
		default:
			_, broken = s.chain.add(p, c.pieces[p.name()].links)
		}
		if broken != nil {
			return broken, nil
		}
	}
	return s.chain.why, nil
}

// readNew reads the pieces that c.pieces lacks, and drops all others from it. It returns the errors of those that are lost.
func (c *checker) readNew(ctx context.Context, all []piece) (losses map[string]error, err error) {
	kept, losses := map[string]*readPiece{}, map[string]error{}
	var unread []piece
	for _, p := range all {
		if known := c.pieces[p.name()]; known != nil && known.size == p.size {
			kept[p.name()] = known
		} else {
			unread = append(unread, p)
		}
	}
	c.pieces = kept
	for part := range slices.Chunk(unread, readAhead) {
		deltas, errs := readPieces(ctx, c.Changes, c.key, part)
		for i, p := range part {
			switch {
			case errs[i] == nil:
				kept[p.name()] = &readPiece{p.size, linksOf(deltas[i]), time.Now()}
			case lost(errs[i]):
				losses[p.name()] = errs[i]
			default:
				return nil, errs[i]
			}
		}
	}
	return losses, nil
}

// checkEnd returns an error unless a chain ends at a state of this cluster, and has all changes up to an index.
func (c *checker) checkEnd(end link, index uint64) error {
	if mark, known := c.journal.markAt(end.index); known && mark != end.mark {
		return errors.New("it ends at a state that this server never had")
	}
	if end.index >= index {
		return nil
	}
	if _, missing := c.journal.around(end.index); c.journal.continues(end.position) && (missing == nil || missing.Index > index) {
		return nil
	}
	return fmt.Errorf("the changes after %s are missing", ExactTime(end.time))
}
