package policy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rootd/rootd/transport/vl2/rules"
)

// declaration is a line that names the values of a tag.
type declaration struct {
	line   int
	name   string
	values []string
	flags  bool // a device can have several
}

// Tags returns the tags that the document declares, ascending by ID. known are the tags that the network has or has had: see [Retire].
//
// Devices, invitations and sign-in rules store numbers. So a known name keeps its number, and a new name never gets a known number.
func (d *Document) Tags(known []rules.Tag) ([]rules.Tag, error) { return numberTags(d.tags, known) }

func numberTags(declared []declaration, known []rules.Tag) ([]rules.Tag, error) {
	var tags []rules.Tag
	for _, d := range declared {
		was := rules.Tag{ID: numberOf(d.name)}
		if i := slices.IndexFunc(known, func(t rules.Tag) bool { return Fold(t.Name) == d.name }); i >= 0 {
			was = known[i]
		}
		tag, err := d.numbered(&was)
		if err == nil && slices.ContainsFunc(tags, func(t rules.Tag) bool { return t.ID == tag.ID }) {
			err = fmt.Errorf("tag %s gets the number of another one: choose another name", d.name)
		}
		if err != nil {
			return nil, mistake(d.line, err)
		}
		tags = append(tags, tag)
	}
	slices.SortFunc(tags, func(a, b rules.Tag) int { return cmp.Compare(a.ID, b.ID) })
	return tags, nil
}

// Known returns the current tags of a network together with its retired tags and values.
func Known(current, retired []rules.Tag) []rules.Tag {
	known := slices.Clone(current)
	for _, old := range retired {
		i := slices.IndexFunc(known, func(t rules.Tag) bool { return t.ID == old.ID })
		if i < 0 {
			known = append(known, old)
			continue
		}
		known[i].Values = slices.Concat(known[i].Values, valuesMissingIn(&known[i], old.Values))
	}
	return known
}

// Retire returns what must be remembered of the known tags once the network has only the current ones, ascending by ID.
//
// That is each removed flag, because a tag has only 32 bits to choose from. The number of any other value comes from its name, so one
// value of a removed tag is enough: it keeps the tag from returning with flags.
func Retire(known, current []rules.Tag) (retired []rules.Tag) {
	isPlain := func(v rules.Value) bool { return !v.Flag }
	for _, old := range known {
		gone := rules.Tag{ID: old.ID, Name: old.Name}
		i := slices.IndexFunc(current, func(t rules.Tag) bool { return t.ID == old.ID })
		switch {
		case i >= 0:
			gone.Values = slices.DeleteFunc(valuesMissingIn(&current[i], old.Values), isPlain)
		case len(old.Values) > 0 && isPlain(old.Values[0]):
			gone.Values = old.Values[:1]
		default:
			gone.Values = old.Values
		}
		if len(gone.Values) > 0 {
			retired = append(retired, gone)
		}
	}
	slices.SortFunc(retired, func(a, b rules.Tag) int { return cmp.Compare(a.ID, b.ID) })
	return retired
}

func valuesMissingIn(t *rules.Tag, values []rules.Value) []rules.Value {
	return slices.DeleteFunc(slices.Clone(values), func(v rules.Value) bool {
		return slices.ContainsFunc(t.Values, func(has rules.Value) bool { return has.Value == v.Value })
	})
}

// numberOf has 31 bits, because front ends may read it as a signed number.
func numberOf(name string) uint32 { return max(digest(name)>>1, 1) }

func (d *declaration) numbered(was *rules.Tag) (rules.Tag, error) {
	if len(was.Values) > 0 && was.Values[0].Flag != d.flags {
		return rules.Tag{}, fmt.Errorf(`devices may have numbers of tag %s, so it cannot change between "is" and "has": rename it`, d.name)
	}
	tag, usedBits := rules.Tag{ID: was.ID, Name: d.name}, uint32(0)
	for _, v := range was.Values {
		usedBits |= v.Value
	}
	for _, name := range d.values {
		v := rules.Value{Name: name, Flag: d.flags, Value: numberOf(name)}
		if i := slices.IndexFunc(was.Values, func(old rules.Value) bool { return Fold(old.Name) == name }); i >= 0 {
			v.Value = was.Values[i].Value
		} else if d.flags {
			v.Value = freeBit(usedBits, v.Value)
			usedBits |= v.Value
		}
		switch {
		case d.flags && v.Value == 0:
			return rules.Tag{}, fmt.Errorf("tag %s has more than 32 values, with those that it had before: add another tag", d.name)
		case slices.ContainsFunc(tag.Values, func(other rules.Value) bool { return other.Value == v.Value }):
			return rules.Tag{}, fmt.Errorf("value %s gets the number of another one: choose another name", name)
		}
		tag.Values = append(tag.Values, v)
	}
	return tag, nil
}

// freeBit returns a bit that is not used, or 0. The search begins at a place that depends on the name.
func freeBit(used, start uint32) uint32 {
	for i := range uint32(32) {
		if bit := uint32(1) << ((start + i) % 32); used&bit == 0 {
			return bit
		}
	}
	return 0
}
