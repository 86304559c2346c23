package console

import (
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"net/url"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// takesJSON reports whether a method of the admin API takes a request that is the JSON body of a route.
func takesJSON(name string) bool {
	method, ok := reflect.TypeFor[*admin.Client]().MethodByName(name)
	if !ok {
		return false
	}
	last := method.Type.In(method.Type.NumIn() - 1)
	return slices.ContainsFunc(admin.Routes(), func(r admin.Route) bool {
		return r.Body != nil && (last == r.Body || last == reflect.PointerTo(r.Body))
	})
}

func TestActionsPassTheGate(t *testing.T) {
	names, _ := filepath.Glob("*.go")
	found := 0
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			checked := false
			for node := range ast.Preorder(declaration) {
				selector, ok := node.(*ast.SelectorExpr)
				if !ok {
					continue
				}
				method := selector.Sel.Name
				checked = checked || method == "check"
				if takesJSON(method) && method != "PreviewChange" { // a preview precedes a change in the same function
					found++
					if !checked {
						t.Errorf("%s calls %s without q.check before it", name, method)
					}
				}
			}
		}
	}
	if found == 0 {
		t.Error("no action was found")
	}
}

func TestFormsAndSearchesHaveLimits(t *testing.T) {
	source := &member{name: "home"}
	web, logins := serve(t, source)
	c := browser(t, web, logins, "")
	rules := url.Values{"do": {"save"}, "revision": {"0"}, "rules": {"accept; # \u202e"}}
	status, page := ask(t, c, http.MethodPost, web.URL+"/networks/"+home.String()+"/rules", rules)
	if status != http.StatusBadRequest || !strings.Contains(page, "has the control character") || len(source.changes) > 0 {
		t.Errorf("rules with a control character: status %d, %d changes\n%s", status, len(source.changes), page)
	}
	if status, _ := ask(t, c, http.MethodGet, web.URL+"/devices?search="+strings.Repeat("x", 10_000), nil); status != http.StatusBadRequest {
		t.Errorf("a long search: status %d", status)
	}
}
