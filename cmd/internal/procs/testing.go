package procs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// TB is the part of [testing.TB] that this package needs.
type TB interface {
	Helper()
	Cleanup(func())
	Context() context.Context
	TempDir() string
	Failed() bool
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// StartTest starts the command and kills it at the end of the test. If the test failed, the output is logged.
func StartTest(t TB, c Command) *Process {
	t.Helper()
	p, err := Start(c)
	if err != nil {
		t.Fatalf("%v", err)
		return nil
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("output of %s:\n%s", p.name, p.Output())
		}
	})
	return p
}

// MemberTest returns a member with its own data directory, not started. It is killed at the end of the test. If the test failed, the
// output of its last run is logged.
func MemberTest(t TB, binary string, args ...string) *Member {
	t.Helper()
	m, err := NewMember(binary, t.TempDir())
	if err != nil {
		t.Fatalf("%v", err)
		return nil
	}
	m.Args = args
	t.Cleanup(func() {
		m.Kill()
		if t.Failed() && m.proc != nil {
			t.Logf("output of %s:\n%s", m.proc.name, m.proc.Output())
		}
	})
	return m
}

// Build compiles commands and returns a new directory that holds them. Each is named after the last element of its package path,
// which may be relative. Flags of go build may come first, as -flag=value. Tests share the files and must not write to them.
func Build(t TB, args ...string) string {
	t.Helper()
	dir := t.TempDir()
	run := []string{"run", "-exec=cp"} // go run caches what it has linked, go build does not
	for _, arg := range args {
		if strings.HasPrefix(arg, "-") {
			run = append(run, arg)
			continue
		}
		args := append(run, arg)
		p, _ := programs.LoadOrStore(strings.Join(args, " "), new(program))
		if err := p.(*program).place(t.Context(), args, dir); err != nil {
			t.Fatalf("build %s: %v", arg, err)
		}
	}
	return dir
}

// programs maps the arguments of a build to its *program. Even a cached build costs a second of CPU time.
var programs sync.Map

// program is a command that tests of this process have built.
type program struct {
	mu    sync.Mutex // guards files; held during a build
	files []string   // each is deleted when its test ends
}

// place puts the program into dir. It runs go with args unless another test still has the program.
func (p *program) place(ctx context.Context, args []string, dir string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	source, err := filepath.Abs(args[len(args)-1])
	if err != nil {
		return err
	}
	file := filepath.Join(dir, filepath.Base(source))
	if !slices.ContainsFunc(p.files, func(other string) bool { return os.Link(other, file) == nil }) {
		if out, err := exec.CommandContext(ctx, "go", append(args, dir)...).CombinedOutput(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
	}
	p.files = append(p.files, file)
	return nil
}
