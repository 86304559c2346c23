package backup

import (
	"slices"
	"time"
)

// fork is the point at which a cluster has left a history.
type fork struct {
	history *history
	index   uint64
	at      time.Time // by the log of that history
}

// lineage returns the ancestors of a history, the parent first, as far as the heads in the copy show them.
func (c *catalog) lineage(h *history) (all []fork) {
	for range c.histories { // parents form no circle, unless the files are wrong
		if h.head == nil {
			break
		}
		i := slices.IndexFunc(c.histories, func(parent *history) bool { return parent.name == h.head.Parent })
		if i < 0 {
			break
		}
		all = append(all, fork{c.histories[i], h.head.LeftIndex, h.head.LeftAt})
		h = c.histories[i]
	}
	return all
}

// goesOn reports whether the history has a change after the fork, or may have one.
func (f fork) goesOn() bool {
	h := f.history
	if h.end() <= f.index {
		return false
	}
	// The log also grows without changes, so later archives alone prove nothing. The head knows the last change, if it is up to date.
	idle := h.head != nil && h.head.Index == h.end() && !h.head.LastChange.IsZero() && !h.head.LastChange.After(f.at)
	return !idle || len(piecesAfter(h.pieces, f.index)) > 0
}

// contains reports whether a history has every change of another one. Their heads were read.
func (c *catalog) contains(h, other *history) bool {
	return slices.ContainsFunc(c.lineage(h), func(f fork) bool { return f.history == other && !f.goesOn() })
}

// supersedes reports whether another history counts as ended when a history first sees it, without a decision of the operator.
func (c *catalog) supersedes(h, other *history) bool {
	switch {
	case c.contains(h, other):
		return true
	case other.end() == 0: // its writer was lost before the first archive
		return compareEpochs(other, h) < 0
	case h.head.Parent == "": // feature level 4 has not noted where its restores left a history, so only dates remain
		return other.signedFrom() == 0 && other.endedBefore(h.epoch)
	}
	return slices.ContainsFunc(c.lineage(h), func(f fork) bool { return f.history != other && f.history.replaces(other) })
}
