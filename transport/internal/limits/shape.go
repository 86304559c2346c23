// Package limits checks the size and the characters of every field of a request.
//
// The Go type of a request is its description. Each text and each list has a limit: the default, or that of the tag "limit".
//
//	Name   string   `limit:"127"`          // bytes
//	Policy string   `limit:"65536,lines"`  // it may have line breaks and tabs
//	Tests  []string `limit:"200,each=500"` // entries, and bytes of each
//	Device Address  `limit:"required"`     // an object without this field is refused
//
// [Shape.Read] refuses oversized JSON while it arrives, before anything is decoded. [Shape.Check] checks a decoded value exactly.
// Shapes are immutable, and may be used from any goroutine.
package limits

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Limits of fields without a tag.
const (
	DefaultBytes   = 1024
	DefaultEntries = 1000
)

// Kind is what a limit counts.
type Kind uint8

// The kinds of values.
const (
	Unlimited Kind = iota // a number, a boolean, or a file that the size of the body limits
	Text                  // bytes of UTF-8
	Parsed                // a text that decoding turns into a value, such as an address
	Binary                // bytes, in JSON as base64
	JSON                  // bytes of any JSON value, without white space
	List                  // entries
	Object                // its fields have limits
)

// Shape describes a value and its limits.
type Shape struct {
	Kind      Kind
	Max       int
	Multiline bool    // of a Text
	Elem      *Shape  // of a List
	Fields    []Field // of an Object

	required uint64 // bit i stands for Fields[i]
}

// Field is a field of an object.
type Field struct {
	*Shape
	Name     string // in JSON, or in the URL
	Required bool
	Index    []int // for [reflect.Value.FieldByIndex]
}

// Field returns the field with a name. It panics if there is none.
func (s *Shape) Field(name string) Field {
	return s.Fields[slices.IndexFunc(s.Fields, func(f Field) bool { return f.Name == name })]
}

var shapes sync.Map // a cache from reflect.Type to *Shape

// Of returns the shape of a type, which must not contain itself. It panics if a tag is malformed.
func Of(t reflect.Type) *Shape {
	if s, ok := shapes.Load(t); ok {
		return s.(*Shape)
	}
	s := shapeOf(t, options{})
	shapes.Store(t, s)
	return s
}

// options are the content of a tag.
type options struct {
	max, each           int
	multiline, required bool
}

func parseTag(f reflect.StructField) (o options) {
	for word := range strings.SplitSeq(f.Tag.Get("limit"), ",") {
		var err error
		each, isEach := strings.CutPrefix(word, "each=")
		switch {
		case word == "":
		case word == "lines":
			o.multiline = true
		case word == "required":
			o.required = true
		case isEach:
			o.each, err = strconv.Atoi(each)
		default:
			o.max, err = strconv.Atoi(word)
		}
		if err != nil {
			panic(fmt.Sprintf("field %s: unknown limit %q", f.Name, word))
		}
	}
	return o
}

func shapeOf(t reflect.Type, o options) *Shape {
	sized := func(kind Kind) *Shape {
		return &Shape{Kind: kind, Max: cmp.Or(o.max, DefaultBytes), Multiline: o.multiline}
	}
	pointer := reflect.PointerTo(t)
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return shapeOf(t.Elem(), o)
	case t == reflect.TypeFor[io.Reader]():
		return &Shape{}
	case kind == reflect.String:
		return sized(Text)
	case pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		return sized(Parsed)
	case pointer.Implements(reflect.TypeFor[json.Unmarshaler]()), kind == reflect.Map, kind == reflect.Interface:
		return sized(JSON)
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return sized(Binary)
	case kind == reflect.Slice, kind == reflect.Array:
		elem := shapeOf(t.Elem(), options{max: o.each, multiline: o.multiline})
		return &Shape{Kind: List, Max: cmp.Or(o.max, DefaultEntries), Elem: elem}
	case kind == reflect.Struct:
		s := &Shape{Kind: Object, Fields: fieldsOf(t)}
		for i, f := range s.Fields {
			if f.Required {
				s.required |= 1 << i
			}
		}
		return s
	}
	return &Shape{}
}

func fieldsOf(t reflect.Type) (all []Field) {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		isFile := f.Tag.Get("body") != "" && f.Type.Kind() != reflect.String
		switch {
		case f.Anonymous && name == "":
			for _, inner := range shapeOf(f.Type, options{}).Fields {
				inner.Index = slices.Concat(f.Index, inner.Index)
				all = append(all, inner)
			}
		case f.IsExported() && name != "-" && !isFile:
			o := parseTag(f)
			name = cmp.Or(name, f.Tag.Get("query"), f.Tag.Get("path"), strings.ToLower(f.Name))
			all = append(all, Field{shapeOf(f.Type, o), name, o.required, f.Index})
		}
	}
	return all
}

// Error is a field that is refused. It never quotes the value, which may be a secret.
type Error struct {
	Field   string // such as "devices[3].name"; "": the request as a whole
	Problem string // such as "has 200 bytes, at most 127"
	Hint    string
}

func (e *Error) Error() string { return cmp.Or(e.Field, "the value") + " " + e.Problem }

// inField puts the name of the enclosing field before the path of the error.
func (e *Error) inField(name string) *Error {
	if e.Field != "" && e.Field[0] != '[' {
		name += "."
	}
	e.Field = name + e.Field
	return e
}

func (e *Error) inEntry(i int) *Error { return e.inField("[" + strconv.Itoa(i) + "]") }

func (s *Shape) tooLarge() *Error {
	if s.Kind == List {
		return &Error{Problem: fmt.Sprintf("has too many entries: at most %d", s.Max), Hint: "remove some entries"}
	}
	return &Error{Problem: fmt.Sprintf("is too long: at most %d bytes", s.Max), Hint: "shorten it"}
}
