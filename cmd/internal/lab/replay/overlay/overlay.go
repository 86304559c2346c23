// Package overlay builds tests in which a testing/synctest bubble repeats exactly.
//
// It derives a changed runtime from the source of the installed Go, and passes it to the go command with -overlay. Only the programs that
// [Go.BuildTest] builds have it. Their random numbers are predictable, so they must never be released.
package overlay

import (
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// SeedVariable names the environment variable from which the changed runtime takes its seed.
const SeedVariable = "ROOTD_REPLAY_SEED"

// Environment returns the variables that a program with the changed runtime needs.
func Environment(seed uint64) []string {
	return []string{fmt.Sprintf("%s=%d", SeedVariable, seed), "GOMAXPROCS=1"}
}

// Go is the installed go command with the changed runtime.
type Go struct {
	root    string
	overlay string // the file that lists the changed files
}

// Prepare writes the changed files into dir. command is the go command, such as "go".
func Prepare(ctx context.Context, command, dir string) (*Go, error) {
	root, err := findRoot(ctx, command, dir)
	if err != nil {
		return nil, err
	}
	source := filepath.Join(root, "src")
	files, err := derive(source, edits())
	if err != nil {
		return nil, fmt.Errorf("the Go in %s differs from the one that replays were made for: %w; "+
			"use the toolchain of go.mod, or adapt cmd/internal/lab/replay/overlay/edits.go", root, err)
	}
	replaced := map[string]string{}
	for name, text := range files {
		file := filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			return nil, err
		}
		replaced[filepath.Join(source, name)] = file
	}
	list, err := json.Marshal(map[string]any{"Replace": replaced})
	if err != nil {
		return nil, err
	}
	g := &Go{root: root, overlay: filepath.Join(dir, "overlay.json")}
	return g, os.WriteFile(g.overlay, list, 0o600)
}

// findRoot returns GOROOT. The go command refuses an overlay for files in the module cache, where a downloaded toolchain lies.
// Such a toolchain gets a second path, by a link in dir.
func findRoot(ctx context.Context, command, dir string) (string, error) {
	out, err := exec.CommandContext(ctx, command, "env", "-json", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return "", fmt.Errorf("run %s env: %w", command, err)
	}
	var env struct{ GOROOT, GOMODCACHE string }
	if err := json.Unmarshal(out, &env); err != nil {
		return "", fmt.Errorf("read the output of %s env: %w", command, err)
	}
	if !strings.HasPrefix(env.GOROOT, env.GOMODCACHE+string(filepath.Separator)) {
		return env.GOROOT, nil
	}
	link := filepath.Join(dir, "goroot")
	return link, os.Symlink(env.GOROOT, link)
}

// BuildTest compiles the tests of a package into a program, with the build tag replay.
func (g *Go) BuildTest(ctx context.Context, pkg, program string) error {
	args := []string{"test", "-c", "-vet=off", "-ldflags=-w", "-tags=replay", "-overlay", g.overlay, "-o", program, pkg}
	cmd := exec.CommandContext(ctx, filepath.Join(g.root, "bin", "go"), args...)
	cmd.Env = append(os.Environ(), "GOROOT="+g.root, "GOTOOLCHAIN=local", "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the tests of %s: %w\n%s", pkg, err, out)
	}
	return nil
}

// edit is one change to a file below GOROOT/src. It fails if its place is missing.
type edit struct {
	file  string
	apply func(source string) (string, error)
}

// derive returns the added and the edited files.
func derive(source string, edits []edit) (map[string]string, error) {
	files := added()
	for _, e := range edits {
		text, isRead := files[e.file]
		if !isRead {
			original, err := os.ReadFile(filepath.Join(source, e.file))
			if err != nil {
				return nil, err
			}
			text = string(original)
		}
		edited, err := e.apply(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", e.file, err)
		}
		files[e.file] = edited
	}
	return files, nil
}

// begin puts statements at the beginning of a function. They stand on the line of the brace, so stack traces keep their line numbers.
func begin(file, function, statements string) edit {
	return edit{file, func(source string) (string, error) {
		positions := token.NewFileSet()
		syntax, err := parser.ParseFile(positions, file, source, parser.SkipObjectResolution)
		if err != nil {
			return "", err
		}
		for _, declaration := range syntax.Decls {
			f, isFunction := declaration.(*ast.FuncDecl)
			if isFunction && f.Recv == nil && f.Body != nil && f.Name.Name == function {
				at := positions.Position(f.Body.Lbrace).Offset + 1
				return source[:at] + " " + statements + ";" + source[at:], nil
			}
		}
		return "", fmt.Errorf("there is no function %s", function)
	}}
}

// replace replaces a text wherever it stands in a file.
func replace(file, old, with string) edit {
	return edit{file, func(source string) (string, error) {
		if !strings.Contains(source, old) {
			return "", fmt.Errorf("there is no %q", old)
		}
		return strings.ReplaceAll(source, old, with), nil
	}}
}
