package admin

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestDescribedTypes walks the types of all routes. Their schemas are found by name, and derived from their fields.
func TestDescribedTypes(t *testing.T) {
	byName, seen := map[string]reflect.Type{}, map[reflect.Type]bool{}
	var walk func(reflect.Type)
	walk = func(of reflect.Type) {
		if of == nil || seen[of] || of.Kind() != reflect.Pointer && (schemas{}).custom(of) != nil {
			return
		}
		seen[of] = true
		switch of.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			walk(of.Elem())
		case reflect.Struct:
			if other := byName[of.Name()]; other != nil && of.Name() != "" {
				t.Errorf("%v and %v would share a schema: rename one", of, other)
			}
			byName[of.Name()] = of
			for f := range of.Fields() {
				walk(f.Type)
			}
		}
		if of.Kind() != reflect.Pointer && reflect.PointerTo(of).Implements(reflect.TypeFor[json.Marshaler]()) {
			t.Errorf("%v has its own JSON: describe it in schemas.custom", of)
		}
	}
	for _, r := range routes {
		walk(r.answerType)
		if r.isBody() {
			walk(r.request)
		}
	}
}

func TestOpenAPI(t *testing.T) {
	var doc struct {
		Paths      map[string]map[string]struct{ OperationID string }
		Components struct{ Schemas schemas }
	}
	if err := json.Unmarshal(OpenAPI(), &doc); err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{"": true}
	for _, r := range routes {
		id := doc.Paths[r.path][strings.ToLower(r.method)].OperationID
		if ids[id] {
			t.Errorf("%s %s is missing, or shares the name %q", r.method, r.path, id)
		}
		ids[id] = true
	}
	if !ids["getNetworksByIdDevices"] {
		t.Error("the names of operations have changed, and with them the code that users generate")
	}
	network, change := doc.Components.Schemas["Network"], doc.Components.Schemas["Change"]
	if !slices.Contains(network.Required, "name") || slices.Contains(network.Required, "warnings") || change.Required != nil {
		t.Errorf("a Network requires %q, and a Change %q", network.Required, change.Required)
	}
}
