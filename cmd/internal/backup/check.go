package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// depth is how much a check reads again that an earlier one has read. Each file is read at least once.
type depth struct {
	archive int64 // bytes; of a larger archive it reads only the metadata again
	pieces  int64 // bytes, and at least one piece
	fresh   bool  // it also sends the changes that wait, and reads the heads
}

var (
	routine  = depth{archive: 64 << 10}
	thorough = depth{archive: 16 << 20, pieces: 16 << 20, fresh: true}
)

const (
	checkAfter  = 2 * time.Second // a shipment
	checkWithin = 10 * time.Minute
	recheckUpTo = 30 * time.Second // after a problem
	redoFirst   = 10 * time.Second // between two archives for a copy that stays broken; doubled each time
	redoUpTo    = time.Hour
)

// look asks for a check. The answer is whether it has found a whole chain.
type look struct {
	depth
	whole chan bool
}

// look has a check made that begins after the call, and reports whether it has found a whole chain.
func (c *copier) look(ctx context.Context, d depth) bool {
	l := look{d, make(chan bool, 1)}
	select {
	case c.looks <- l:
	case <-ctx.Done():
		return false
	}
	select {
	case whole := <-l.whole:
		return whole
	case <-ctx.Done():
		return false
	}
}

// checker keeps checking that a copy has a whole chain up to the latest change, and sends again what is missing. One goroutine owns it.
type checker struct {
	*copier
	recall
}

// recall is what a checker knows while this member leads.
type recall struct {
	checked    time.Time     // start of the last check
	followedUp time.Time     // start of the last check after a shipment
	reread     time.Time     // when a check last read a piece again
	retry      time.Duration // after a problem; 0: there is none
	redone     time.Time
	redoAfter  time.Duration

	begun     bool     // the copy was listed once
	watching  bool     // the last check has passed, and this member has run without a pause since
	judged    standard // by which the last check has judged the newest archive
	request   request
	head      head
	written   []byte // the head in the copy
	writtenAt time.Time
	base      readArchive
	sealedTo  map[agent.File][]string // the recipients of the archives
	pieces    map[string]*readPiece
	others    map[string]*history // as last seen, with their heads
}

func (c *checker) watch(ctx context.Context) {
	for {
		pause := shipEvery
		if c.at() == 0 && c.leads() {
			pause = leadsEvery
		}
		var asked []look
		waited := time.Now().Round(0) // only the wall clock counts the time in which the machine was suspended
		select {
		case <-ctx.Done():
			return
		case l := <-c.looks:
			asked = c.waiting(l)
		case <-wait.NextTick(pause):
		}
		if time.Since(waited) > stallAfter {
			c.watching = false
		}
		whole := false
		if !c.leads() {
			c.recall = recall{}
			c.update(func(f *findings) { *f = findings{} })
		} else if len(asked) > 0 || c.due() {
			whole = c.checkAndNote(ctx, deepest(asked))
		}
		for _, l := range asked {
			l.whole <- whole
		}
	}
}

// waiting returns all who wait for a check, so that they share one.
func (c *checker) waiting(first look) []look {
	for all := []look{first}; ; {
		select {
		case l := <-c.looks:
			all = append(all, l)
		default:
			return all
		}
	}
}

func deepest(asked []look) depth {
	if slices.ContainsFunc(asked, func(l look) bool { return l.fresh }) {
		return thorough
	}
	return routine
}

func (c *checker) due() bool {
	c.mu.Lock()
	cursor, unchecked := c.cursor, c.unchecked
	c.mu.Unlock()
	since := time.Since(c.checked)
	switch {
	case c.retry != 0:
		return since >= c.retry
	case cursor == 0 || since >= c.pace.idle || c.standard() != c.judged:
		return true
	case unchecked.IsZero() || time.Since(unchecked) < checkAfter || time.Since(c.followedUp) < c.pace.busy:
		return false
	}
	c.followedUp = time.Now()
	return true
}

// errNoArchiveYet is the result of a check before the first archive of a history. It is not a problem.
var errNoArchiveYet = errors.New("the first full backup has not arrived")

func (c *checker) checkAndNote(ctx context.Context, d depth) (whole bool) {
	c.checked = time.Now()
	limited, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	err := c.check(limited, d)
	if ctx.Err() != nil {
		return false
	}
	whole = err == nil
	c.watching = whole
	if whole {
		c.hurryArchiver(d)
		c.retry, c.redoAfter = 0, 0
	} else {
		c.retry = wait.Backoff{First: shipEvery, Max: recheckUpTo}.Next(c.retry)
	}
	if errors.Is(err, errNoArchiveYet) {
		err = nil
	}
	first := false
	c.update(func(f *findings) {
		if first = err != nil && f.problem == nil; first {
			f.failing = time.Now()
		}
		f.problem = err
	})
	if first {
		c.log.Warn("a backup does not pass its check", "store", c.Archives.String(), "error", datadir.Describe(err))
	}
	return whole
}

// hurryArchiver ends the pause after a failed archive if the store works again, or an operator is looking. It may last for an hour.
func (c *checker) hurryArchiver(d depth) {
	recovered := c.retry != 0
	if c.archiver.Status().Problem != "" && (recovered || d.fresh && time.Since(c.redone) > redoFirst) {
		c.redone = time.Now()
		c.archiver.Redo(c.state().Index)
	}
}

// check reads the copy. If changes are missing, it sends them again and reads once more. If that does not help, it asks for an archive.
func (c *checker) check(ctx context.Context, d depth) error {
	c.journal.take()
	if d.fresh {
		c.sorter.retry()
		_ = c.flush(ctx) // a failure shows as a chain that ends too early
	}
	if d.fresh || time.Since(c.reread) >= c.pace.idle/2 {
		c.reread = time.Now()
		c.forgetPieces(d.pieces)
	}
	s, err := c.inspect(ctx, d)
	if err != nil {
		return err
	}
	resumes := c.at() == 0
	switch continues := s.chain != nil && c.journal.continues(s.chain.end().position); {
	case !resumes && s.flaw == nil:
	case continues && resumes && !d.fresh && s.flaw == nil:
		c.moveTo(s.chain.end().index)
	case continues:
		if err := c.resend(ctx, s.chain.end().index); err != nil {
			return err
		}
		before := s.flaw
		if s, err = c.inspect(ctx, depth{}); err != nil {
			return err
		}
		if before != nil && s.flaw == nil && !resumes {
			c.log.Warn("missing changes were sent to a backup again", "store", c.Archives.String(), "reason", before.Error())
		}
	case resumes:
		s.flaw = cmp.Or(s.flaw, errors.New("it lacks changes from before this server's start"))
		defer c.startAnew() // after the head: a restore takes an archive without one for an incomplete copy
	}
	return c.conclude(ctx, s, d)
}

// conclude records what an inspection has found: in the head, and for the status.
func (c *checker) conclude(ctx context.Context, s *inspection, d depth) error {
	err := c.judgeOthers(ctx, s, d)
	if s.flaw == nil {
		c.noteEnd(s.chain)
	}
	err = cmp.Or(err, c.writeHead(ctx, s.own), s.cut)
	if err == nil && !s.endListed {
		err = writeSealed(ctx, c.Changes, c.key, endName(s.cluster), nil)
	}
	if listGrew := !s.endListed || !s.own.headListed; err == nil && listGrew {
		err = c.checkEndIsListed(ctx)
	}
	if s.flaw != nil {
		return cmp.Or(err, c.redo(s))
	}
	if err != nil {
		return err
	}
	c.judgeArchive()
	evidence := c.evidence(ctx, s)
	c.update(func(f *findings) { f.evidence = evidence })
	limit := c.policy().historyBytes()
	// The second condition ends the archives for a store that refuses to delete.
	if evidence.ChangesBytes > limit && sizeOf(piecesAfter(s.own.pieces, s.base.Index)) > limit/8 {
		c.archiver.Need(c.state().Index)
	}
	return nil
}

// redo asks for a new archive, with which the chain begins again, and returns the problem until then.
func (c *checker) redo(s *inspection) error {
	if time.Since(c.redone) >= c.redoAfter {
		c.redone, c.redoAfter = time.Now(), wait.Backoff{First: redoFirst, Max: redoUpTo}.Next(c.redoAfter)
		c.archiver.Redo(c.state().Index)
	}
	if s.chain == nil {
		c.update(func(f *findings) { f.evidence = admin.BackupCopy{} })
	}
	if len(s.own.archives) == 0 && c.head.Index == 0 && c.archiver.Status().Backups == 0 {
		return errNoArchiveYet
	}
	return fmt.Errorf("%w; a new full backup follows", s.flaw)
}

func (c *checker) noteEnd(chain *chain) {
	end := chain.end()
	last, _ := c.journal.around(end.index)
	switch {
	case last != nil:
		c.head.LastChange = time.UnixMilli(last.Time).UTC()
	case c.head.Mark != end.mark:
		c.head.LastChange = time.UnixMilli(end.time).UTC()
	}
	c.head.Index, c.head.Mark = end.index, end.mark
}

// describeOwn puts into the head what the log and the member know about the history.
func (c *checker) describeOwn() {
	h := &c.head
	h.Epoch, h.Machine, h.Authority = c.line.epoch, c.machine(), c.authority()
	h.Parent, h.LeftIndex, h.LeftAt = c.line.parent, c.line.leftIndex, c.line.leftAt
}

func (c *checker) writeHead(ctx context.Context, own *history) error {
	h := &c.head
	c.update(func(f *findings) {
		f.limited = later(f.limited, h.Limited)
		h.Limited = f.limited
	})
	text := h.text()
	if own.headListed && bytes.Equal(text, c.written) {
		return nil
	}
	name := headName(own.cluster, own.name)
	c.written, c.writtenAt = nil, time.Now()
	if err := writeSealed(ctx, c.Changes, c.key, name, text); err != nil {
		return err
	}
	stored, err := readSealed(ctx, c.Changes, c.key, name, maxHead)
	if lost(err) || err == nil && !bytes.Equal(stored, text) {
		return fmt.Errorf("the store does not return %s as it was just written", name)
	}
	c.written = stored
	return err
}

func (c *checker) checkEndIsListed(ctx context.Context) error {
	name := endName(c.line.cluster)
	files, err := c.Changes.List(ctx)
	if err == nil && !slices.ContainsFunc(files, func(f agent.File) bool { return f.Name == name }) {
		return errCutList
	}
	return err
}

func (c *checker) evidence(ctx context.Context, s *inspection) admin.BackupCopy {
	now := c.now()
	c.journal.take()
	end, upTo := s.chain.end(), now.UnixMilli()
	if _, missing := c.journal.around(end.index); missing != nil {
		upTo = missing.Time - 1
	}
	from := firstMoment(c.withPresentKeys(ctx, s), s.own.pieces, s.base)
	withAnyKey := firstMoment(s.own.archives, s.own.pieces, s.base)
	return admin.BackupCopy{
		Archive: s.base.Taken, Checked: now.UTC(), RestorableFrom: from, FormerKey: withAnyKey.Before(from),
		RestorableTo: time.UnixMilli(max(upTo, end.time)).UTC(), ChangesBytes: sizeOf(s.own.pieces),
		Sealed: c.kind == admin.CopyCluster || isSealedName(s.base.Name), LacksPlanetKey: c.base.lacksPlanetKey,
	}
}

// withPresentKeys returns the newest archives, as far back as each key of the base opens them. It reads the metadata of each only once.
func (c *checker) withPresentKeys(ctx context.Context, s *inspection) []agent.Backup {
	known := c.sealedTo
	c.sealedTo = map[agent.File][]string{s.base.File: c.base.recipients}
	for i, a := range s.own.archives {
		if a.Index >= s.base.Index {
			continue
		}
		recipients, isKnown := known[a.File]
		if !isKnown {
			meta, err := agent.ReadMeta(ctx, c.Archives, a.Name)
			if err != nil { // that says nothing about its keys
				continue
			}
			recipients = meta.Secrets.Recipients
		}
		c.sealedTo[a.File] = recipients
		if slices.ContainsFunc(c.base.recipients, func(key string) bool { return !slices.Contains(recipients, key) }) {
			return s.own.archives[:i]
		}
	}
	return s.own.archives
}

// firstMoment returns the date of the oldest archive from which the names of the pieces show no gap. base begins the chain.
func firstMoment(archives []agent.Backup, pieces []piece, base agent.Backup) time.Time {
	from, reached := base.Index, uint64(0)
	for _, p := range pieces {
		if p.from > reached && p.from <= base.Index {
			from = p.from
		}
		reached = max(reached, p.to)
	}
	for _, a := range slices.Backward(archives) {
		if a.Index >= from && a.Index < base.Index {
			return a.Taken
		}
	}
	return base.Taken
}
