package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

// history is what a copy holds of one history.
type history struct {
	cluster, name string
	epoch         string         // "": unknown
	archives      []agent.Backup // the highest index first
	saved         []agent.Backup // by hand, under other names
	pieces        []piece        // in the order of [sortPieces]
	headListed    bool
	headSize      int64
	head          *head // nil: not read, missing or damaged
	bytes         int64
}

// catalog is what a copy holds of one cluster.
type catalog struct {
	cluster   string
	histories []*history
	unread    []unreadArchive
	endListed bool // see [endName]
}

// unreadArchive is an archive whose history is unknown, because neither its name nor its content shows it.
type unreadArchive struct {
	agent.Backup
	err error
}

// history returns a history, which is empty if the copy has nothing of it.
func (c *catalog) history(name string) *history {
	if i := slices.IndexFunc(c.histories, func(h *history) bool { return h.name == name }); i >= 0 {
		return c.histories[i]
	}
	h := &history{cluster: c.cluster, name: name}
	c.histories = append(c.histories, h)
	return h
}

// survey sorts the given archives of a cluster, and the files in the folder of its changes, into histories.
func survey(ctx context.Context, p Place, cluster string, archives []agent.Backup, sorter *sorter) (*catalog, error) {
	files, err := p.Changes.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list changes: %w", err)
	}
	c := &catalog{cluster: cluster}
	for _, a := range archives {
		name, epoch, err := sorter.historyOf(ctx, a.Name)
		if err != nil {
			c.unread = append(c.unread, unreadArchive{a, err})
			continue
		}
		h := c.history(name)
		h.epoch = cmp.Or(h.epoch, epoch)
		if _, scheduled := agent.ParseName(a.Name); scheduled {
			h.archives, h.bytes = append(h.archives, a), h.bytes+a.Size
		} else {
			h.saved = append(h.saved, a)
		}
	}
	for _, f := range files {
		c.endListed = c.endListed || f.Name == endName(cluster)
		if m := headPattern.FindStringSubmatch(f.Name); m != nil && m[1] == cluster {
			h := c.history(m[2])
			h.headListed, h.headSize = true, f.Size
		} else if p, ok := parsePiece(f.Name); ok && p.cluster == cluster {
			h := c.history(p.history())
			p.size = f.Size
			h.epoch, h.pieces, h.bytes = p.epoch, append(h.pieces, p), h.bytes+f.Size
		}
	}
	for _, h := range c.histories {
		sortByIndex(h.archives)
		sortPieces(h.pieces)
	}
	slices.SortFunc(c.histories, func(a, b *history) int { return strings.Compare(a.name, b.name) })
	return c, ctx.Err()
}

// endName is a file without a meaning that sorts after all others of a cluster. If it exists and is not listed, the list was cut short.
func endName(cluster string) string { return cluster + "-z.end" }

var errCutList = errors.New("the store lists only a part of its files")

// checkList returns errCutList if the store has left out the end of its list.
func (c *catalog) checkList(ctx context.Context, s agent.Store) error {
	if c.endListed {
		return nil
	}
	r, err := s.Open(ctx, endName(c.cluster))
	if err == nil {
		_, err = io.CopyN(io.Discard, r, 1)
		_ = r.Close()
	}
	if err == nil {
		return errCutList
	}
	return ctx.Err() // stores have several answers for a missing file, and earlier versions did not write this one
}

// sortByIndex puts the newest archive of a history first. Its dates may come from a wrong clock.
func sortByIndex(all []agent.Backup) {
	slices.SortStableFunc(all, func(a, b agent.Backup) int { return cmp.Or(cmp.Compare(b.Index, a.Index), b.Taken.Compare(a.Taken)) })
}

// readHead reads the head. A missing or damaged one is no error.
func (h *history) readHead(ctx context.Context, s agent.Store, key records.Key) (err error) {
	h.head, err = readHead(ctx, s, key, headName(h.cluster, h.name))
	if lost(err) {
		return nil
	}
	if err == nil {
		h.epoch = h.head.Epoch
	}
	return err
}

// end returns the highest index that the history has reached. It grows whenever its writer adds a file.
func (h *history) end() (index uint64) {
	if len(h.archives) > 0 {
		index = h.archives[0].Index
	}
	for i := range h.pieces {
		index = max(index, h.pieces[i].to)
	}
	if h.head != nil {
		index = max(index, h.head.Index)
	}
	return index
}

// lastWritten returns the latest date in the names of its files.
func (h *history) lastWritten() (last time.Time) {
	for _, a := range slices.Concat(h.archives, h.saved) {
		last = later(last, a.Taken)
	}
	for i := range h.pieces {
		last = later(last, h.pieces[i].began)
	}
	return last
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// signedFrom returns the index of the oldest archive whose name promises a signature, or 0.
func (h *history) signedFrom() uint64 {
	for _, a := range slices.Backward(h.archives) {
		if HistoryInName(a.Name) != "" {
			return a.Index
		}
	}
	return 0
}

// endedBefore reports whether the history was silent when an epoch began, as after a disaster.
func (h *history) endedBefore(epoch string) bool {
	own, ownErr := pki.ParseEpoch(h.epoch)
	next, err := pki.ParseEpoch(epoch)
	return errors.Join(ownErr, err) == nil && own.Compare(next) < 0 && h.lastWritten().UnixMilli() <= next.Began()
}

// claimsEndOf reports whether h has declared the end of another history, and that one has written nothing since.
func (h *history) claimsEndOf(other *history) bool {
	if h.head == nil {
		// Versions without heads sign nothing, so they cannot have continued a history that is signed.
		return other.signedFrom() == 0 && other.endedBefore(h.epoch)
	}
	at, declared := h.head.Ended[other.name]
	return declared && other.end() <= at
}

// replaces reports whether a restore may prefer h to another history without asking.
func (h *history) replaces(other *history) bool { return h.claimsEndOf(other) && !other.claimsEndOf(h) }

func (h *history) describe() admin.BackupHistory {
	d := admin.BackupHistory{Name: h.name, Index: h.end(), LastChange: h.lastWritten(), Bytes: h.bytes}
	if h.head == nil {
		return d
	}
	d.Machine, d.Parent, d.LeftAt, d.LeftIndex = h.head.Machine, h.head.Parent, h.head.LeftAt, h.head.LeftIndex
	if h.head.Index == d.Index && !h.head.LastChange.IsZero() {
		d.LastChange = h.head.LastChange
	}
	return d
}

// sorter finds the history of archives. Those of earlier versions do not have it in their names, so it reads each of them once.
type sorter struct {
	store agent.Store

	mu    sync.Mutex // guards known
	known map[string]sorted
}

type sorted struct {
	history, epoch string
	err            error
	at             time.Time
}

// sortAgainAfter is for an archive that could not be read. One in cold storage must not cost a request at each check.
const sortAgainAfter = time.Hour

func newSorter(store agent.Store) *sorter { return &sorter{store: store, known: map[string]sorted{}} }

// historyOf returns the history of an archive, and its epoch if that is known.
func (s *sorter) historyOf(ctx context.Context, archive string) (history, epoch string, err error) {
	if name := HistoryInName(archive); name != "" {
		return name, "", nil
	}
	s.mu.Lock()
	found, known := s.known[archive]
	s.mu.Unlock()
	if !known || found.err != nil && time.Since(found.at) > sortAgainAfter {
		l, err := readLine(ctx, s.store, archive)
		if ctx.Err() != nil {
			return "", "", ctx.Err()
		}
		found = sorted{l.name(), l.epoch, err, time.Now()}
		s.mu.Lock()
		s.known[archive] = found
		s.mu.Unlock()
	}
	return found.history, found.epoch, found.err
}

// retry forgets the archives that could not be read.
func (s *sorter) retry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, found := range s.known {
		if found.err != nil {
			delete(s.known, name)
		}
	}
}

// ownArchives shows an agent only the archives of its history, so that it neither counts nor removes another's.
type ownArchives struct {
	agent.Store
	line   line
	sorter *sorter
}

func (s *ownArchives) List(ctx context.Context) (own []agent.File, err error) {
	all, err := agent.Backups(ctx, s.Store, s.line.cluster)
	if err != nil {
		return nil, errors.Unwrap(err) // the caller adds the same words
	}
	for _, a := range all {
		if name, _, err := s.sorter.historyOf(ctx, a.Name); err == nil && name == s.line.name() {
			own = append(own, a.File)
		}
	}
	return own, ctx.Err()
}
