package changes

import (
	"encoding/json"
	"slices"

	"github.com/rootd/rootd/transport/admin"
)

// boundedList collects objects up to a size in JSON, and counts those that come later.
type boundedList struct {
	details admin.ChangeDetails
	room    int // bytes
}

func newBoundedList(size int) *boundedList {
	const envelope = 64 // bytes around the objects
	return &boundedList{room: size - envelope}
}

// skipIfFull counts an object as omitted if there is no room for it. The caller then need not describe it.
func (l *boundedList) skipIfFull() bool {
	if l.details.Omitted == 0 {
		return false
	}
	l.details.Omitted++
	return true
}

// add adds an object, or counts it. The first object is always added, if necessary without its longest values.
func (l *boundedList) add(o *admin.ChangedObject) {
	if l.skipIfFull() {
		return
	}
	size := sizeOf(o)
	for size > l.room && len(l.details.Objects) == 0 && withholdLongest(o) {
		size = sizeOf(o)
	}
	if size > l.room {
		l.details.Omitted++
		return
	}
	l.room -= size
	l.details.Objects = append(l.details.Objects, *o)
}

// sizeOf returns the bytes of an object in a JSON list.
func sizeOf(o *admin.ChangedObject) int {
	encoded, _ := json.Marshal(o) // plain data
	return len(encoded) + len(",")
}

// withholdLongest removes the longest values of an object. It reports whether the object had any.
func withholdLongest(o *admin.ChangedObject) bool {
	lengths := make([]int, len(o.Fields))
	for i, f := range o.Fields {
		lengths[i] = len(f.Before) + len(f.After)
	}
	if len(lengths) == 0 || slices.Max(lengths) == 0 {
		return false
	}
	longest := &o.Fields[slices.Index(lengths, slices.Max(lengths))]
	*longest = admin.FieldChange{Field: longest.Field, Withheld: true}
	return true
}
