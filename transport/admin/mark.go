package admin

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Mark adds settings to the list of those that the change sets. It takes pointers to fields of c, such as &c.Routes or &c.Assign.IPv4, so
// the name of a setting is written only in its JSON tag.
func (c *Change) Mark(fields ...any) { c.Set = mark(c, c.Set, fields) }

// Mark is [Change.Mark] for a device.
func (c *DeviceChange) Mark(fields ...any) { c.Set = mark(c, c.Set, fields) }

func mark(change any, set []string, fields []any) []string {
	for _, f := range fields {
		if name := nameIn(change, f); !slices.Contains(set, name) {
			set = append(set, name)
		}
	}
	return set
}

func nameIn(change, field any) string {
	name := jsonPath(reflect.ValueOf(change).Elem(), field)
	if name == "" {
		panic(fmt.Sprintf("%T does not point to a field of this %T", field, change))
	}
	return name
}

// jsonPath returns the JSON name of a field in the struct v, with dots between levels, or "" if v does not have the field.
func jsonPath(v reflect.Value, field any) string {
	for f, value := range v.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case !f.IsExported():
		case value.Addr().Interface() == field:
			return name
		case value.Kind() == reflect.Struct:
			if inner := jsonPath(value, field); inner != "" {
				return strings.TrimPrefix(name+"."+inner, ".")
			}
		}
	}
	return ""
}
