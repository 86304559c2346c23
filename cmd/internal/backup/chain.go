package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/rootd/rootd/fsm"
)

// link is a change without its content.
type link struct {
	position // after it
	before   fsm.Mark
	time     int64 // ms since 1970
}

func linksOf(deltas []fsm.Delta) []link {
	links := make([]link, len(deltas))
	for i := range deltas {
		d := &deltas[i]
		links[i] = link{position{d.Index, d.After}, d.Before, d.Time}
	}
	return links
}

// chain follows pieces from an archive on. A restore and a check both use it, so they agree on what a copy holds.
type chain struct {
	passed []link // the archive, and each change since

	damaged *piece // unless another piece has its changes
	why     error
}

func newChain(archive link) *chain { return &chain{passed: []link{archive}} }

func (c *chain) end() link { return c.passed[len(c.passed)-1] }

var errTwoWriters = errors.New("contradicts another file of this history: two machines have written it")

// covers reports whether the chain has all changes of a piece. It returns an error if it has other changes in their place.
func (c *chain) covers(p *piece) (bool, error) {
	if p.to > c.end().index {
		return false, nil
	}
	i, found := slices.BinarySearchFunc(c.passed, p.to, func(l link, index uint64) int { return cmp.Compare(l.index, index) })
	if !found || c.passed[i].mark != p.after {
		return true, fmt.Errorf("%s %w", p.name(), errTwoWriters)
	}
	return true, nil
}

// skip notes a piece that is lost or damaged.
func (c *chain) skip(p *piece, why error) {
	if c.damaged == nil || p.to > c.damaged.to {
		c.damaged = p
	}
	c.why = cmp.Or(c.why, why)
}

// add adds the changes of a piece that the chain lacks, and returns the position of the first one.
func (c *chain) add(p *piece, links []link) (first int, err error) {
	end := c.end()
	first = slices.IndexFunc(links, func(l link) bool { return l.index > end.index })
	switch {
	case first < 0:
		return 0, fmt.Errorf("%s %w", p.name(), errDamaged)
	case links[first].before == end.mark:
	case p.from <= end.index:
		return 0, fmt.Errorf("%s %w", p.name(), errTwoWriters)
	default:
		return 0, cmp.Or(c.why, fmt.Errorf("%s: %w", p.name(), fsm.ErrDeltaMissing))
	}
	c.passed = append(c.passed, links[first:]...)
	if c.damaged != nil && c.damaged.to <= c.end().index {
		c.damaged, c.why = nil, nil
	}
	return first, nil
}

// piecesAfter returns the pieces that have changes after an index.
func piecesAfter(all []piece, index uint64) []piece {
	return slices.DeleteFunc(slices.Clone(all), func(p piece) bool { return p.to <= index })
}
