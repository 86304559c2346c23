package records

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
)

// AuditScope selects the changes of a collection that the audit log shows.
type AuditScope uint8

// The scopes.
const (
	AuditAll AuditScope = iota
	// AuditExceptRemovals is for records that are removed only to make room, or with their network. No operator has asked for that.
	AuditExceptRemovals
	AuditNothing
)

// AuditedChanges yields the records that differ between two states, with their fields but without their secrets.
func AuditedChanges(before, after *fsm.State) iter.Seq[*admin.ChangedObject] {
	return func(yield func(*admin.ChangedObject) bool) {
		for old, next := range before.Records.Diff(after.Records) {
			c, isKnown := collections[cmp.Or(next, old).Collection]
			if !isKnown { // nothing says which of its parts are secret
				continue
			}
			if o := c.auditedChange(old, next); o != nil && !yield(o) {
				return
			}
		}
	}
}

// auditedChange returns nil for a change that the audit log does not show.
func (c *Collection[T]) auditedChange(before, after *record.Record) *admin.ChangedObject {
	if c.rule == Bookkeeping || c.Audit == AuditNothing || c.Audit == AuditExceptRemovals && after == nil {
		return nil
	}
	r := cmp.Or(after, before)
	o := &admin.ChangedObject{Kind: c.Noun, Action: changeOf(before, after), Name: c.label(r), Network: r.Network}
	old, next := c.fieldValues(before), c.fieldValues(after)
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(next))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		switch {
		case old[name] == next[name]:
		case old[name].isSecret || next[name].isSecret:
			o.Fields = append(o.Fields, admin.FieldChange{Field: name, Withheld: true})
		default:
			o.Fields = append(o.Fields, admin.FieldChange{Field: name, Before: old[name].text, After: next[name].text})
		}
	}
	if o.Action == admin.RecordChanged && len(o.Fields) == 0 {
		return nil
	}
	return o
}

// fieldValue is the value of one field of a record.
type fieldValue struct {
	text     string
	isSecret bool // the text is only for comparing
}

// fieldValues returns the fields of a record that are set, by their JSON names. r may be nil.
func (c *Collection[T]) fieldValues(r *record.Record) map[string]fieldValue {
	values := map[string]fieldValue{}
	if r == nil {
		return values
	}
	if decoded, err := c.decode(r); err == nil {
		addFieldValues(values, "", reflect.ValueOf(decoded))
	}
	return values
}

func addFieldValues(to map[string]fieldValue, name string, v reflect.Value) {
	if v.IsZero() || v.Kind() == reflect.Slice && v.Len() == 0 {
		return
	}
	v = reflect.Indirect(v)
	_, hasText := reflect.TypeAssert[fmt.Stringer](v)
	isLeaf := v.Kind() != reflect.Struct || hasText && name != ""
	if isLeaf {
		to[name] = fieldValue{text: valueText(v), isSecret: holdsBytes(v.Type())}
		return
	}
	for field, value := range v.Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.IsExported() && key != "-" {
			addFieldValues(to, strings.Trim(name+"."+key, "."), value)
		}
	}
}

func valueText(v reflect.Value) string {
	switch value := v.Interface().(type) {
	case string:
		return value
	case []string:
		return strings.Join(value, ", ")
	case time.Time:
		return value.UTC().Format(time.DateTime) + " UTC"
	case fmt.Stringer:
		return value.String()
	}
	return string(marshal(v.Interface()))
}

// holdsBytes reports whether a type has a slice of bytes anywhere in it. Every secret of a record is one: see [Sealed].
func holdsBytes(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice:
		return t.Elem().Kind() == reflect.Uint8 || holdsBytes(t.Elem())
	case reflect.Pointer, reflect.Map:
		return holdsBytes(t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			if field.IsExported() && holdsBytes(field.Type) {
				return true
			}
		}
	}
	return false
}
