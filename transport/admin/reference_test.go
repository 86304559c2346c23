package admin

import (
	"cmp"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
)

// TestReference compares the table of docs/admin-api.md with the routes, and openapi_fields.txt with the types.
// UPDATE_DOCS=1 rewrites both.
func TestReference(t *testing.T) {
	const path, marker = "../../docs/admin-api.md", "<!-- generated from transport/admin -->\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(page), marker)
	compareGenerated(t, path, string(page), head+marker+reference())
	compareGenerated(t, "openapi_fields.txt", fieldComments, fieldCommentsOfSource(t))
}

func compareGenerated(t *testing.T, path, has, want string) {
	t.Helper()
	if os.Getenv("UPDATE_DOCS") != "" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if diff := gocmp.Diff(has, want); diff != "" {
		t.Errorf("%s differs from the code: run UPDATE_DOCS=1 go test ./transport/admin (-file +code)\n%s", path, diff)
	}
}

// reference returns a table of all routes.
func reference() string {
	sorted := slices.SortedFunc(slices.Values(routes), func(a, b *route) int {
		return cmp.Or(strings.Compare(a.path, b.path), strings.Compare(a.method, b.method))
	})
	var b strings.Builder
	b.WriteString("\n| request | body | answer | |\n|---|---|---|---|\n")
	for _, r := range sorted {
		var query []string
		body := ""
		if r.isBody() {
			body = "`" + typeName(r.request) + "`"
		} else if r.request.Kind() == reflect.Struct {
			for _, f := range reflect.VisibleFields(r.request) {
				if name := f.Tag.Get("query"); name != "" {
					value := strings.ToUpper(name)
					if f.Type.Kind() == reflect.Bool {
						value = "1"
					}
					query = append(query, name+"="+value)
				}
				body = cmp.Or(body, f.Tag.Get("body"))
			}
		}
		path := variable.ReplaceAllStringFunc(r.path, func(v string) string { return strings.ToUpper(v[1 : len(v)-1]) })
		if len(query) > 0 {
			path += "?" + strings.Join(query, "&")
		}
		fmt.Fprintf(&b, "| `%s %s` | %s | %s | %s |\n", r.method, path, body, r.answer, r.help)
	}
	return b.String()
}
