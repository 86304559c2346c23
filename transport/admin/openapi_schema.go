package admin

import (
	"cmp"
	"encoding"
	"encoding/json"
	"go/token"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// schema describes a JSON value in OpenAPI 3.0. Without a type, it allows any value.
type schema struct {
	Ref         string             `json:"$ref,omitempty"`
	AllOf       []*schema          `json:"allOf,omitempty"`
	Type        string             `json:"type,omitempty"`
	Format      string             `json:"format,omitempty"`
	Pattern     string             `json:"pattern,omitempty"`
	Description string             `json:"description,omitempty"`
	Nullable    bool               `json:"nullable,omitempty"`
	Items       *schema            `json:"items,omitempty"`
	Properties  map[string]*schema `json:"properties,omitempty"`
	Required    []string           `json:"required,omitempty"`
	Additional  *schema            `json:"additionalProperties,omitempty"`

	MaxLength int  `json:"maxLength,omitempty"`
	MaxItems  int  `json:"maxItems,omitempty"`
	MaxBytes  int  `json:"x-max-bytes,omitempty"` // of binary data, or of any JSON value
	Multiline bool `json:"x-multiline,omitempty"`
}

// schemas are the exported structs, by their names.
type schemas map[string]*schema

// usage is where a type stands. A request may leave out any field; an answer has all that are not marked omitempty or omitzero.
type usage bool

const inRequest, inAnswer usage = false, true

func (all schemas) answer(t reflect.Type) *schema { return all.of(t, inAnswer) }

// of returns the schema of what package json makes of a type.
func (all schemas) of(t reflect.Type, use usage) *schema {
	if t.Kind() == reflect.Pointer {
		return all.of(t.Elem(), use)
	}
	if s := all.custom(t); s != nil {
		return s
	}
	switch t.Kind() {
	case reflect.Bool:
		return &schema{Type: "boolean"}
	case reflect.String:
		return &schema{Type: "string"}
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Uint8, reflect.Uint16:
		return &schema{Type: "integer", Format: "int32"}
	case reflect.Int, reflect.Int64, reflect.Uint, reflect.Uint32, reflect.Uint64:
		return &schema{Type: "integer", Format: "int64"}
	case reflect.Float32, reflect.Float64:
		return &schema{Type: "number", Format: "double"}
	case reflect.Slice, reflect.Array:
		if t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 {
			return &schema{Type: "string", Format: "byte"}
		}
		return &schema{Type: "array", Items: all.of(t.Elem(), use)}
	case reflect.Map:
		return &schema{Type: "object", Additional: all.of(t.Elem(), use)}
	case reflect.Struct:
		return all.ofStruct(t, use)
	}
	return &schema{Nullable: true}
}

// custom returns the schema of a type that has its own encoding or meaning, or nil.
func (all schemas) custom(t reflect.Type) *schema {
	switch t {
	case reflect.TypeFor[time.Time]():
		return &schema{Type: "string", Format: "date-time"}
	case reflect.TypeFor[time.Duration]():
		return &schema{Type: "integer", Format: "int64", Description: "Nanoseconds"}
	case reflect.TypeFor[json.RawMessage]():
		return &schema{Nullable: true}
	case reflect.TypeFor[vl1.Address]():
		return &schema{Type: "string", Pattern: "^[0-9a-fA-F]{10}$", Description: "A ZeroTier address"}
	case reflect.TypeFor[vl2.NetworkID]():
		return &schema{Type: "string", Pattern: "^[0-9a-fA-F]{16}$", Description: "A network ID"}
	case reflect.TypeFor[vl2.Rule]():
		all["Rule"] = &schema{
			Type: "object", Description: "A rule as in the API of ZeroTier's controller. Its type decides on the other fields.",
			Properties: map[string]*schema{"type": {Type: "string"}}, Required: []string{"type"}, Additional: &schema{Nullable: true},
		}
		return schemaNamed("Rule")
	}
	if t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return &schema{Type: "string"}
	}
	return nil
}

const schemaPath = "#/components/schemas/"

func schemaNamed(name string) *schema { return &schema{Ref: schemaPath + name} }

func (all schemas) ofStruct(t reflect.Type, use usage) *schema {
	if all[t.Name()] != nil {
		return schemaNamed(t.Name())
	}
	s := &schema{Type: "object", Properties: map[string]*schema{}}
	if !token.IsExported(t.Name()) {
		all.addFields(s, t, use)
		return s
	}
	all[t.Name()] = s // before its fields, which may have the same type
	all.addFields(s, t, use)
	return schemaNamed(t.Name())
}

func (all schemas) addFields(s *schema, t reflect.Type, use usage) {
	var embedded []reflect.Type
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" {
			embedded = append(embedded, f.Type)
			continue
		}
		name = cmp.Or(name, f.Name)
		if !f.IsExported() || name == "-" || s.Properties[name] != nil {
			continue
		}
		s.Properties[name] = all.of(f.Type, use)
		if t.PkgPath() == reflect.TypeFor[schema]().PkgPath() {
			s.Properties[name] = described(s.Properties[name], commentOf(t.Name(), f.Name))
		}
		if strings.Contains(options, "omit") {
			continue
		}
		if slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, f.Type.Kind()) {
			s.Properties[name] = nullable(s.Properties[name])
		}
		if use == inAnswer {
			s.Required = append(s.Required, name)
		}
	}
	for _, inner := range embedded { // last, because the fields above hide theirs
		if inner.Kind() == reflect.Pointer {
			all.addFields(s, inner.Elem(), inRequest) // nil leaves them all out
		} else {
			all.addFields(s, inner, use)
		}
	}
}

func nullable(s *schema) *schema {
	if s.Ref != "" { // a reference takes no other keyword
		return &schema{AllOf: []*schema{s}, Nullable: true}
	}
	s.Nullable = true
	return s
}
