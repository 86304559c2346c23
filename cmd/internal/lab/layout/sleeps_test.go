package layout_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// TestSleeps allows time.Sleep only in files of tests that use virtual time.
func TestSleeps(t *testing.T) {
	r := load()
	packages := map[string]map[string]*ast.File{}
	for file, syntax := range r.code {
		key := path.Join(path.Dir(file), syntax.Name.Name)
		if packages[key] == nil {
			packages[key] = map[string]*ast.File{}
		}
		packages[key][file] = syntax
	}
	virtual := map[string]bool{}
	for _, files := range packages {
		maps.Copy(virtual, filesInVirtualTime(files))
	}
	r.calls(func(file, of, name string, at token.Position, _ []ast.Expr) {
		if of == "time" && name == "Sleep" && strings.HasSuffix(file, "_test.go") && !virtual[file] {
			t.Errorf("%s: time.Sleep in a test in real time: wait for a state with testenv.Waiter, or use testing/synctest", at)
		}
	})
}

// filesInVirtualTime returns the files of a package that use a bubble of testing/synctest. A file does so directly, through a helper that
// runs a function in a bubble, or through a type that such a helper passes to that function.
func filesInVirtualTime(files map[string]*ast.File) map[string]bool {
	names := map[string]bool{"synctest": true}
	for known := 0; known < len(names); {
		known = len(names)
		for _, syntax := range files {
			addVirtualNames(names, syntax)
		}
	}
	virtual := map[string]bool{}
	for file, syntax := range files {
		virtual[file] = usesAny(syntax, names)
	}
	return virtual
}

// addVirtualNames adds the helpers of a file that pass a function on to a known one, and the structs that hold a known type.
func addVirtualNames(names map[string]bool, syntax *ast.File) {
	ast.Inspect(syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.TypeSpec:
			if _, isStruct := n.Type.(*ast.StructType); isStruct && usesAny(n.Type, names) {
				names[n.Name.Name] = true
			}
		case *ast.FuncDecl:
			parameters := n.Type.Params.List
			if n.Recv != nil || n.Body == nil || len(parameters) == 0 || !usesAny(n.Body, names) {
				return false
			}
			if callback, ok := parameters[len(parameters)-1].Type.(*ast.FuncType); ok {
				names[n.Name.Name] = true
				maps.Copy(names, usedNames(callback))
			}
			return false
		}
		return true
	})
}

func usesAny(n ast.Node, names map[string]bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(usedNames(n))), func(name string) bool { return names[name] })
}

// usedNames returns the functions that some code calls, the types that it points to, and "synctest" if it uses that package.
func usedNames(root ast.Node) map[string]bool {
	used := map[string]bool{}
	add := func(e ast.Expr) {
		if name, ok := e.(*ast.Ident); ok {
			used[name.Name] = true
		}
	}
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			add(n.Fun)
		case *ast.StarExpr:
			add(n.X)
		case *ast.SelectorExpr:
			if name, ok := n.X.(*ast.Ident); ok && name.Name == "synctest" {
				used[name.Name] = true
			}
		}
		return true
	})
	return used
}

func TestFilesInVirtualTime(t *testing.T) {
	files, want := map[string]*ast.File{}, map[string]bool{}
	for code, virtual := range map[string]bool{
		"func inWorld(t *testing.T, f func(*world)) { synctest.Test(t, nil) }": true,
		"func inFleet(t *testing.T, f func(*fleet)) { inWorld(t, nil) }":       true,
		"func TestFleet(t *testing.T) { inFleet(t, nil) }":                     true,
		"func (w *world) rest() {}":                                            true,
		"type host struct{ w *world }":                                         true,
		"func (h *host) rest() {}":                                             true,
		"func TestSockets(t *testing.T) { world := listen(t); world.Close() }": false,
		"func withSockets(t *testing.T, f func(*socket)) { f(listen(t)) }":     false,
	} {
		syntax, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+code, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files[code], want[code] = syntax, virtual
	}
	for code, got := range filesInVirtualTime(files) {
		if got != want[code] {
			t.Errorf("%s: virtual time is %t, want %t", code, got, want[code])
		}
	}
}
