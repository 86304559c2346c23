package admin

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// fieldCommentsOfSource returns what openapi_fields.txt should hold.
func fieldCommentsOfSource(t *testing.T) string {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok {
				lines = append(lines, commentLines(spec)...)
			}
		}
	}
	slices.Sort(lines)
	return "# Generated from the comments of fields: UPDATE_DOCS=1 go test ./transport/admin\n" + strings.Join(lines, "")
}

var docLink = regexp.MustCompile(`\[([A-Za-z][\w.]*)\]`)

// commentLines returns a line for each field of a struct that is in JSON and has a comment.
func commentLines(spec *ast.TypeSpec) (lines []string) {
	structure, ok := spec.Type.(*ast.StructType)
	if !ok {
		return nil
	}
	for _, f := range structure.Fields.List {
		comment := strings.Join(strings.Fields(f.Doc.Text()+f.Comment.Text()), " ")
		inJSON := f.Tag != nil && strings.Contains(f.Tag.Value, `json:"`) && len(f.Names) == 1
		if inJSON && comment != "" {
			lines = append(lines, spec.Name.Name+"."+f.Names[0].Name+" "+docLink.ReplaceAllString(comment, "$1")+"\n")
		}
	}
	return lines
}

func TestFieldsAreDescribed(t *testing.T) {
	var api struct {
		Components struct{ Schemas map[string]*schema }
	}
	if err := json.Unmarshal(OpenAPI(), &api); err != nil {
		t.Fatal(err)
	}
	if got := api.Components.Schemas["ConsoleLink"].Properties["url"].Description; got != "a secret" {
		t.Errorf("the URL of a link to the console is described as %q", got)
	}
	for name, s := range api.Components.Schemas {
		for field, p := range s.Properties {
			if p.Ref != "" && p.Description != "" {
				t.Errorf("%s.%s has a description beside its reference, where readers ignore it", name, field)
			}
		}
	}
}
