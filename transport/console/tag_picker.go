package console

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"

	"github.com/rootd/rootd/transport/admin"
)

// tagField has the values of the pickers. The field "tags" has typed ones.
const tagField = "tag"

// tagPicker offers the values of one tag.
type tagPicker struct {
	Name    string
	Flags   bool // several values can be combined
	Options []tagOption
}

type tagOption struct {
	choice
	Chosen bool
}

// tagForm is the part of a form that sets tags.
type tagForm struct {
	Pickers []tagPicker
	// NeedsTyping is set if a tag has only numbers as its values. Typed has the held tags that no picker offers.
	NeedsTyping bool
	Typed       []string
}

// newTagForm returns pickers for the tags of some networks. Tags of one name share a picker. If sent is not nil, it is a refused form,
// which takes the place of the held tags.
func newTagForm(all []admin.Network, held []admin.DeviceTag, sent url.Values) *tagForm {
	f := new(tagForm)
	for i := range all {
		for _, t := range all[i].Tags {
			f.add(&all[i], &t, held)
		}
		for _, t := range held {
			if !isOffered(&all[i], t) {
				f.NeedsTyping, f.Typed = true, append(f.Typed, all[i].TagText(t))
			}
		}
	}
	if sent.Has("name") || sent.Has("people") { // the form with the pickers has one of these fields
		f.choose(sent)
	}
	return f
}

// choose sets the pickers as they were in a form that was sent.
func (f *tagForm) choose(sent url.Values) {
	for _, p := range f.Pickers {
		for i := range p.Options {
			p.Options[i].Chosen = slices.Contains(sent[tagField], p.Options[i].Value)
		}
	}
}

func (f *tagForm) add(n *admin.Network, t *admin.NetworkTag, held []admin.DeviceTag) {
	if len(t.Values) == 0 {
		f.NeedsTyping = true
		return
	}
	name := cmp.Or(t.Name, fmt.Sprint(t.ID))
	at := slices.IndexFunc(f.Pickers, func(p tagPicker) bool { return p.Name == name })
	if at < 0 {
		at, f.Pickers = len(f.Pickers), append(f.Pickers, tagPicker{Name: name, Flags: hasOnlyFlags(t)})
	}
	p := &f.Pickers[at]
	for _, v := range t.Values {
		isChosen := slices.ContainsFunc(held, func(h admin.DeviceTag) bool {
			return h.ID == t.ID && isOffered(n, h) && (h.Value == v.Value || (p.Flags && h.Value&v.Value == v.Value))
		})
		option := tagOption{choice{name + "=" + v.Name, v.Name}, isChosen}
		if !slices.Contains(p.Options, option) {
			p.Options = append(p.Options, option)
		}
	}
}

func hasOnlyFlags(t *admin.NetworkTag) bool {
	return !slices.ContainsFunc(t.Values, func(v admin.TagValue) bool { return !v.Flag })
}

// isOffered reports whether a picker can show a held value. Otherwise saving the form would lose it.
func isOffered(n *admin.Network, held admin.DeviceTag) bool {
	at := slices.IndexFunc(n.Tags, func(t admin.NetworkTag) bool { return t.ID == held.ID })
	if at < 0 {
		return false
	}
	var covered uint32
	for _, v := range n.Tags[at].Values {
		if v.Value == held.Value {
			return true
		}
		if held.Value&v.Value == v.Value {
			covered |= v.Value
		}
	}
	return hasOnlyFlags(&n.Tags[at]) && covered == held.Value && covered != 0
}

// readTagForm reads the fields of a [tagForm]. A picked value takes the place of a typed one.
func readTagForm(n *admin.Network, form url.Values) ([]admin.DeviceTag, error) {
	tags, err := readTags(n, form, "tags")
	if err != nil {
		return nil, err
	}
	picked, err := admin.ReadAll(form[tagField], n.ParseTag)
	if err != nil {
		return nil, inField(tagField, err)
	}
	var merged []admin.DeviceTag
	for _, t := range picked {
		tags = slices.DeleteFunc(tags, func(typed admin.DeviceTag) bool { return typed.ID == t.ID })
		at := slices.IndexFunc(merged, func(other admin.DeviceTag) bool { return other.ID == t.ID })
		if at < 0 {
			merged = append(merged, t)
			continue
		}
		isFlags := func(declared admin.NetworkTag) bool { return declared.ID == t.ID && hasOnlyFlags(&declared) }
		if !slices.ContainsFunc(n.Tags, isFlags) {
			return nil, inField(tagField, fmt.Errorf("%s cannot be combined with %s: pick one value", n.TagText(t), n.TagText(merged[at])))
		}
		merged[at].Value |= t.Value
	}
	return append(tags, merged...), nil
}
