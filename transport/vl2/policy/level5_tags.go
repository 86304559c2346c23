package policy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rootd/rootd/transport/vl2"
)

// marked is a word with its tag.
type marked struct {
	Word
	mark mark
}

// TagsOf returns the tags that the rules need of a device, ascending by ID.
func (c *Compiled) TagsOf(d *Device) []vl2.Tag {
	tags, name := make([]vl2.Tag, 0, 4), Fold(d.Name)
	set := func(t vl2.Tag, holds bool) {
		if !holds {
			t.Value = 0
		}
		if i := slices.IndexFunc(tags, func(has vl2.Tag) bool { return has.ID == t.ID }); i < 0 {
			tags = append(tags, t)
		} else if t.Value != 0 {
			tags[i] = t
		}
	}
	for i := range c.marked {
		w := &c.marked[i]
		holds := w.means(d, name) || w.Kind == Served && d.Root || w.Carries(d)
		if set(w.mark.Tag, holds); w.Routed() {
			set(gatewayMark.Tag, holds)
		}
	}
	slices.SortFunc(tags, func(a, b vl2.Tag) int { return cmp.Compare(a.ID, b.ID) })
	return tags
}

// addMark notes the tag of a word.
func (c *Compiled) addMark(w *Word) error {
	m, ok := w.mark()
	if !ok {
		return nil
	}
	for i := range c.marked {
		switch known := &c.marked[i]; {
		case known.mark == m:
			return nil
		case known.mark.Tag == m.Tag, known.mark.ID == m.ID && known.mark.subject != m.subject:
			return fmt.Errorf("%s and %s get the same number: rename one", known.Text, w.Text)
		}
	}
	c.marked = append(c.marked, marked{*w, m})
	return nil
}

// tagCount returns how many tags each device has.
func (c *Compiled) tagCount() int {
	ids := map[uint32]bool{}
	for i := range c.marked {
		if ids[c.marked[i].mark.ID] = true; c.marked[i].Routed() {
			ids[gatewayMark.ID] = true
		}
	}
	return len(ids)
}

// Names reports whether a device would gain or give a right by having a name.
func (c *Compiled) Names(name string) bool {
	name = Fold(name)
	return slices.ContainsFunc(c.marked, func(w marked) bool { return w.Kind == Named && w.Name == name })
}
