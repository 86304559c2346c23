package procs_test

import (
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
