package records

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

func (*Collection[T]) valueType() reflect.Type { return reflect.TypeFor[T]() }

// The log keeps a record as it is, so no hash shows that this version has stopped reading one of its fields.
func TestPromisedRecords(t *testing.T) {
	var present []string
	for name, c := range collections {
		present = append(present, name)
		present = append(present, jsonPaths(name+" ", c.(interface{ valueType() reflect.Type }).valueType())...)
	}
	testenv.CheckPromises(t, "records", present, nil)
}

// jsonPaths returns the paths in the JSON of a type.
func jsonPaths(path string, t reflect.Type) (all []string) {
	pointer := reflect.PointerTo(t)
	if pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) || pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		return nil
	}
	switch t.Kind() {
	case reflect.Pointer:
		return jsonPaths(path, t.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		return jsonPaths(path+"[]", t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if field.Anonymous && name == "" {
				all = append(all, jsonPaths(path, field.Type)...)
			} else if field.IsExported() && name != "-" {
				inner := path + "." + cmp.Or(name, field.Name)
				all = append(append(all, inner), jsonPaths(inner, field.Type)...)
			}
		}
	default: // it has no fields
	}
	return all
}
