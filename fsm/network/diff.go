package network

import "bytes"

// Difference is a field that differs between two states of a device or of a network.
type Difference struct {
	Field string // such as "access until" or "routes"
	// Before and After are the complete values as text, or "" if the field is not set. A policy or rules have several lines.
	Before, After string
	// BriefBefore and BriefAfter fit into the cell of a table. They always differ.
	BriefBefore, BriefAfter string
}

// Names of the fields that callers treat specially.
const (
	FieldState        = "state" // "waiting", "prepared", "authorized", "expired" or "blocked"; "" if the device does not exist
	FieldName         = "name"
	FieldIdentity     = "identity"
	FieldAddresses    = "addresses"
	FieldGrants       = "grants"
	FieldAuthorizedBy = "authorized by"
	FieldRules        = "rules"
	FieldRulesText    = "text of the rules"
	FieldPolicy       = "policy"
	FieldExtra        = "fields of other programs"
)

// DiffDevices returns the fields that differ between two states of a device. A state is nil if the device does not exist; its fields
// then count as not set. The network n supplies the names of tags and capabilities, and may be nil. Revisions and timestamps of the
// log's own bookkeeping are not compared.
func DiffDevices(n *Network, before, after *Device) []Difference {
	if before == after {
		return nil
	}
	if n == nil {
		n = &Network{}
	}
	if before != nil && after != nil && sameDevice(before, after) {
		return nil // much cheaper than the texts, and true of most devices of a backup
	}
	return diff(deviceFields, n, n, orAbsent(before), orAbsent(after))
}

// absentDevice stands for a device that does not exist.
var absentDevice = &Device{}

func orAbsent(d *Device) *Device {
	if d == nil {
		return absentDevice
	}
	return d
}

// DiffNetworks returns the settings that differ between two states of a network. A state is nil if the network does not exist; its
// settings then have their defaults.
func DiffNetworks(before, after *Network) []Difference {
	if before == after {
		return nil
	}
	if before == nil {
		before = &Network{}
	}
	if after == nil {
		after = &Network{}
	}
	return diff(networkFields, before, after, before, after)
}

// display describes how a field appears in a [Difference]. The zero value hides the field.
type display[T any] struct {
	name  string
	text  func(v *T, in *Network) string
	brief func(v *T) string // nil: the text is short enough
	// byText means that several stored values are equivalent, such as an MTU of 0 and of 2800. Otherwise any change of the stored value is
	// a difference, even one that the text does not show.
	byText bool
}

// shownAs is the display of a field whose text does not depend on the network.
func shownAs[T any](name string, text func(*T) string) display[T] {
	return display[T]{name: name, text: func(v *T, _ *Network) string { return text(v) }}
}

func (d display[T]) withBrief(brief func(*T) string) display[T] {
	d.brief = brief
	return d
}

func (d display[T]) comparedByText() display[T] {
	d.byText = true
	return d
}

func diff[T any](table []field[T], networkBefore, networkAfter *Network, before, after *T) (all []Difference) {
	w := &wire{b: make([]byte, 0, 256)}
	for i := range table {
		f := &table[i]
		if f.text == nil || (!f.byText && f.isSame(w, before, after)) {
			continue
		}
		d := Difference{Field: f.name, Before: f.text(before, networkBefore), After: f.text(after, networkAfter)}
		if f.byText && d.Before == d.After {
			continue
		}
		d.BriefBefore, d.BriefAfter = d.Before, d.After
		if f.brief != nil {
			d.BriefBefore, d.BriefAfter = f.brief(before), f.brief(after)
		}
		d.After = markIfEqual(d.Before, d.After)
		d.BriefAfter = markIfEqual(d.BriefBefore, d.BriefAfter)
		all = append(all, d)
	}
	return all
}

// markIfEqual returns the text of a new value, with a note if the text alone would hide the change.
func markIfEqual(before, after string) string {
	switch {
	case before != after:
		return after
	case after == "":
		return "changed"
	}
	return after + ", changed"
}

// isSame reports whether a field has the same encoding in two records. It uses w as its buffer.
func (f *field[T]) isSame(w *wire, a, b *T) bool {
	*w = wire{b: w.b[:0], put: true}
	f.code(w, a)
	size := len(w.b)
	*w = wire{b: w.b, put: true}
	f.code(w, b)
	return bytes.Equal(w.b[:size], w.b[size:])
}
