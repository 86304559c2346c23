package testenv

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
)

const (
	// insideVariable is set in the copy of a test that runs in namespaces.
	insideVariable = "ROOTD_TEST_INSIDE_NAMESPACE"
	// namespacesVariable is set where namespaces must be available, as in CI.
	namespacesVariable = "ROOTD_TEST_NAMESPACES"
)

// RepeatableTB is a [NamedTB] that can run in another process.
type RepeatableTB interface {
	NamedTB
	Context() context.Context
	Logf(format string, args ...any)
}

// InNamespaces runs the current test again in new namespaces, and takes over the result. kinds are flags such as
// [syscall.CLONE_NEWNET], and flags are those of the test program. It returns true in that copy, and false in the original, which must
// then return. Without such namespaces the test is skipped, or fails if ROOTD_TEST_NAMESPACES is set.
func InNamespaces(t RepeatableTB, kinds uintptr, flags ...string) (isInside bool) {
	t.Helper()
	if os.Getenv(insideVariable) != "" {
		return true
	}
	if err := TryNamespaces(t.Context(), kinds); err != nil {
		end := t.Skipf
		if os.Getenv(namespacesVariable) != "" {
			end = t.Fatalf
		}
		end("cannot run this test: this machine does not allow namespaces: %v", err)
	}
	out, err := runInNamespaces(t.Context(), kinds, os.Args[0], append([]string{"-test.run=^" + t.Name() + "$", "-test.v"}, flags...)...)
	switch {
	case err != nil:
		t.Fatalf("in the namespaces: %v\n%s", err, out)
	case strings.Contains(out, "--- SKIP: "+t.Name()+" "):
		t.Skipf("in the namespaces:\n%s", out)
	}
	t.Logf("in the namespaces:\n%s", out)
	return false
}

// TryNamespaces returns an error if this process may not create such namespaces.
func TryNamespaces(ctx context.Context, kinds uintptr) error {
	_, err := runInNamespaces(ctx, kinds, "true")
	return err
}

func runInNamespaces(ctx context.Context, kinds uintptr, program string, args ...string) (output string, err error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), insideVariable+"=1")
	// With Unshareflags, Go also keeps new mounts from appearing outside.
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: kinds, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() != 0 { // become root in a new user namespace
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	runtime.LockOSThread() // Pdeathsig fires when this thread ends, and other tests end threads
	defer runtime.UnlockOSThread()
	out, err := cmd.CombinedOutput()
	return string(out), err
}
