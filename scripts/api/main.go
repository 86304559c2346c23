// Command api prints the exported Go API of the module in a directory. scripts/api.sh stores the output as promised.txt.
//
// apidiff has a file format of its own, but that is binary and repeats all dependencies for each package: 1.8 MB for this module.
// Go declarations are a tenth of that, and a reviewer can read how they change.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
)

const module = "github.com/rootd/rootd/"

func main() {
	isLiteral := flag.Bool("literal", false, "declare internal types in their own packages, not in place of their exported aliases")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: api [-literal] DIRECTORY")
		os.Exit(2)
	}
	packages, err := loadPublicPackages(flag.Arg(0))
	if err == nil {
		var public publicNames
		if !*isLiteral {
			public = findPublicNames(packages)
		}
		_, err = io.WriteString(os.Stdout, declarations(packages, public))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
}

// loadPublicPackages compiles the module in dir, and returns the packages that other modules can import.
func loadPublicPackages(dir string) ([]*types.Package, error) {
	list := exec.Command("go", "list", "-export", "-f", "{{if .GoFiles}}{{.Name}} {{.ImportPath}} {{.Export}}{{end}}", "./...")
	list.Dir, list.Stderr = dir, os.Stderr
	listed, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("cannot compile the module in %s: %w", dir, err)
	}
	var paths []string
	exportFiles := map[string]string{}
	for line := range bytes.Lines(listed) {
		name, rest, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
		path, file, _ := strings.Cut(rest, " ")
		if name != "main" && !isInternal(path) {
			paths = append(paths, path)
			exportFiles[path] = file
		}
	}

	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
	var packages []*types.Package
	for _, path := range paths {
		pkg, err := compiled.Import(path)
		if err != nil {
			return nil, fmt.Errorf("cannot read the compiled package %s: %w", path, err)
		}
		packages = append(packages, pkg)
	}
	return packages, nil
}
