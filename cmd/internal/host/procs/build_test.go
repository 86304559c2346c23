package procs_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

func TestBuildOutlivesTheTestThatBuilt(t *testing.T) {
	path := os.Getenv("PATH")
	for _, name := range []string{"with the compiler", "without it"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("PATH", path)
			path = ""
			dir := procs.Build(t, "-ldflags=-X=main.greeting=hello", "./testdata/greet")
			if got, err := exec.CommandContext(t.Context(), filepath.Join(dir, "greet")).CombinedOutput(); err != nil || string(got) != "hello" {
				t.Errorf("the program printed %q, %v; want hello", got, err)
			}
		})
	}
}

// Both builds have one kept file, so the second one begins with a stale program.
func TestBuildDoesNotTrustAKeptFile(t *testing.T) {
	kept := t.TempDir()
	t.Setenv("ROOTD_TEST_BUILDS", kept)
	for _, greeting := range []string{"first", "second"} {
		source := filepath.Join(t.TempDir(), "main.go")
		overlay := filepath.Join(t.TempDir(), "overlay.json")
		err := errors.Join(
			os.WriteFile(source, fmt.Appendf(nil, "package main\nfunc main() { print(%q) }\n", greeting), 0o600),
			os.WriteFile(overlay, fmt.Appendf(nil, `{"Replace": {"testdata/greet/main.go": %q}}`, source), 0o600),
		)
		if err != nil {
			t.Fatal(err)
		}
		dir := procs.Build(t, "-overlay="+overlay, "./testdata/greet")
		if got, err := exec.CommandContext(t.Context(), filepath.Join(dir, "greet")).CombinedOutput(); err != nil || string(got) != greeting {
			t.Errorf("the program printed %q, %v; want %s", got, err, greeting)
		}
		if files, err := os.ReadDir(kept); err != nil || len(files) != 1 {
			t.Errorf("kept files: %v, %v; want one", files, err)
		}
	}
}
