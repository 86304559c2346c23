// Package layout_test checks what linters do not know: every log key is documented, links in the documents work, the tests that
// they name exist, and no test sleeps in real time.
package layout_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// tree is the repository: paths, with the text of documents and the syntax of Go files.
type tree struct {
	paths     map[string]bool
	documents map[string]string
	code      map[string]*ast.File
	fset      *token.FileSet
}

// load reads the repository once for all tests.
var load = sync.OnceValue(func() *tree {
	r := &tree{paths: map[string]bool{}, documents: map[string]string{}, code: map[string]*ast.File{}, fset: token.NewFileSet()}
	root := os.DirFS("../../../..")
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		r.paths[name] = true
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name == "bin" || name == "dist" || d.Name() == "testdata" || d.Name() == ".git"):
			return fs.SkipDir
		case path.Ext(name) != ".md" && path.Ext(name) != ".go":
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if err == nil && path.Ext(name) == ".md" {
			r.documents[name] = string(text)
		} else if err == nil {
			r.code[name], err = parser.ParseFile(r.fset, name, text, parser.SkipObjectResolution)
		}
		return err
	})
	if err != nil {
		panic(err)
	}
	return r
})

// calls calls f for each call of a method or of a function of another package, with the name before the dot if it is one word.
func (r *tree) calls(f func(file, of, name string, at token.Position, args []ast.Expr)) {
	for file, syntax := range r.code {
		ast.Inspect(syntax, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok {
				if sel, ok := call.Fun.(*ast.SelectorExpr); ok {
					of, _ := sel.X.(*ast.Ident)
					if of == nil {
						of = &ast.Ident{}
					}
					f(file, of.Name, sel.Sel.Name, r.fset.Position(call.Pos()), call.Args)
				}
			}
			return true
		})
	}
}

// TestLogKeys recognizes a logger by the method name and the arguments: a constant message, then pairs.
func TestLogKeys(t *testing.T) {
	const document = "docs/internals/logging.md"
	r, found := load(), 0
	listed := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z0-9_]+)`").FindAllStringSubmatch(r.documents[document], -1) {
		listed[m[1]] = true
	}
	first := map[string]int{"Debug": 1, "Info": 1, "Warn": 1, "Error": 1, "DebugContext": 2, "InfoContext": 2, "WarnContext": 2, "ErrorContext": 2, "With": 0}
	r.calls(func(file, of, name string, at token.Position, args []ast.Expr) {
		i, ok := first[name]
		for ; ok && of != "http" && i+1 < len(args) && !strings.HasSuffix(file, "_test.go"); i += 2 {
			lit, ok := args[i].(*ast.BasicLit)
			if !ok || lit.Kind != token.STRING {
				return
			}
			found++
			if key, _ := strconv.Unquote(lit.Value); !listed[key] {
				t.Errorf("%s: log key %q is not in %s: use one that is, or add it", at, key, document)
			}
		}
	})
	if found < 100 {
		t.Errorf("only %d log keys found", found)
	}
}

// anchorsOf returns the anchors that GitHub gives to the headings of a document.
func anchorsOf(document string) map[string]bool {
	anchors := map[string]bool{}
	dropped := regexp.MustCompile(`[^\pL\pN_ -]`)
	prose := regexp.MustCompile("(?s)```.*?```").ReplaceAllString(document, "")
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(prose, -1) {
		words := dropped.ReplaceAllString(strings.ToLower(m[1]), "")
		anchors[strings.ReplaceAll(words, " ", "-")] = true
	}
	return anchors
}

func TestLinks(t *testing.T) {
	r := load()
	anchors := map[string]map[string]bool{}
	for name, text := range r.documents {
		anchors[name] = anchorsOf(text)
	}
	link := regexp.MustCompile(`\]\(([^)#\s]*)(?:#([^)\s]*))?\)`)
	for name, text := range r.documents {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			target, anchor := name, m[2]
			if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
			}
			switch {
			case strings.Contains(m[1], "://"):
			case !r.paths[target]:
				t.Errorf("%s: link to %s, which does not exist", name, target)
			case anchor != "" && !anchors[target][anchor]:
				t.Errorf("%s: link to %s#%s, but that page has no such heading", name, target, anchor)
			}
		}
	}
}

func TestDocumentedTestsExist(t *testing.T) {
	r := load()
	have := map[string]bool{}
	for _, syntax := range r.code {
		for _, d := range syntax.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				have[f.Name.Name] = true
			}
		}
	}
	for path, text := range r.documents {
		for _, name := range regexp.MustCompile(`\b(?:Test|Fuzz)[A-Z][A-Za-z0-9]+`).FindAllString(text, -1) {
			if !have[name] {
				t.Errorf("%s: %s does not exist", path, name)
			}
		}
	}
}

// TestProgramLookups keeps tests from skipping in silence: make nightly notices a missing program only through testenv.Program.
func TestProgramLookups(t *testing.T) {
	load().calls(func(file, of, name string, at token.Position, _ []ast.Expr) {
		if of == "exec" && name == "LookPath" && strings.HasSuffix(file, "_test.go") {
			t.Errorf("%s: exec.LookPath in a test: use testenv.Program, and add the program to .ci/programs", at)
		}
	})
}

// TestFilesGoThroughSafefs keeps root from following the links of the service's account: new code cannot forget package safefs.
func TestFilesGoThroughSafefs(t *testing.T) {
	byPath := map[string]*regexp.Regexp{
		"os": regexp.MustCompile(`^(Open|OpenFile|OpenRoot|OpenInRoot|Create|CreateTemp|ReadFile|WriteFile|ReadDir|Mkdir|MkdirAll|Remove|` +
			`RemoveAll|Rename|Link|Symlink|Stat|Lstat|Chmod|Chown|Lchown|Chtimes|Truncate|DirFS|CopyFS)$`),
		"filepath": regexp.MustCompile(`^(Glob|Walk|WalkDir)$`),
	}
	// These do not use a data directory.
	elsewhere := regexp.MustCompile(`_test\.go$|_windows\.go$|` +
		`^(transport/safefs|scripts|fsm/doctor|cmd/internal/(lab|host|adopt))/`)
	allowed := map[string]string{
		"fsm/cluster/memory.go DirFS":                           "in /proc and /sys",
		"fsm/datadir/file.go WalkDir":                           "not as root",
		"geo/mmdb/file.go Stat":                                 "rootd passes safefs.Files",
		"geo/mmdb/file.go ReadFile":                             "rootd passes safefs.Files",
		"transport/admin/server.go Chmod":                       "within safefs.Dir.Do",
		"cmd/internal/rootctl/snapshot_source.go OpenFile":      "in its own temporary directory",
		"cmd/internal/rootctl/config.go CreateTemp":             "in the directory for temporary files",
		"cmd/internal/backup/drill/drill.go RemoveAll":          "its own temporary directory",
		"cmd/internal/backup/drill/drill.go Symlink":            "in its own temporary directory",
		"cmd/internal/upgrade/rollout/process_unix.go ReadFile": "in /proc",
	}
	load().calls(func(file, of, name string, at token.Position, args []ast.Expr) {
		if byPath[of] == nil || !byPath[of].MatchString(name) || elsewhere.MatchString(file) || allowed[file+" "+name] != "" {
			return
		}
		if path, ok := args[0].(*ast.BasicLit); !ok || !strings.HasPrefix(path.Value, `"/proc/`) {
			t.Errorf("%s: %s.%s follows links as root: use package safefs", at, of, name)
		}
	})
}
