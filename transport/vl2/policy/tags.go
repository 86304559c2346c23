package policy

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rootd/rootd/transport/vl2"
)

// Tags are made so that rules and tags of different versions of a policy can meet:
//
//   - The ID and the value of a tag are digests of what it says. So an old tag never means anything new, and a word that stays in the
//     policy keeps working while the devices get the new one.
//   - A device that a word does not mean has its tag, too, with the value 0. Others remember a tag until a newer one replaces it, and a
//     sender that lacks a tag of the receiver assumes that it matches.
//   - Words of which only one can mean a device share a tag: all names, and the values of one tag. So a device has few.

// MaxTags is how many tags a policy may need. A device shows all its credentials in one packet of 10 kB, because others read only one such
// packet in a second.
const MaxTags = 48

func digest(text string) uint32 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint32(sum[:])
}

// mark is a tag with the texts that it is the digest of.
type mark struct {
	vl2.Tag
	subject, claim string
}

func markOf(subject, claim string) mark {
	return mark{vl2.Tag{ID: digest(subject) | 1<<31, Value: digest(subject+"\x00"+claim) | 1}, subject, claim}
}

var (
	deviceMark  = markOf("kind", "device")
	rootMark    = markOf("kind", "root")
	gatewayMark = markOf("gateway", "")
)

// mark returns the tag of those that a word means, or of their gateways. The rules name an address themselves.
func (w *Word) mark() (_ mark, ok bool) {
	switch w.Kind {
	case Named:
		return markOf("name", w.Name), true
	case Grouped:
		return markOf("group "+w.Name, ""), true
	case Tagged:
		if w.value.Flag {
			return markOf(fmt.Sprint("flag ", w.tag.ID, w.value.Value), Fold(w.Name)), true
		}
		return markOf(fmt.Sprint("tag ", w.tag.ID), fmt.Sprint(w.value.Value)), true
	case Everybody:
		return deviceMark, true
	case Served:
		return rootMark, true
	case Ranged:
		return markOf("gateway "+w.Range.String(), ""), w.HasRoute()
	case Internet:
		return markOf("gateway internet", ""), w.HasRoute()
	}
	return mark{}, false
}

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
