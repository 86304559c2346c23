package internet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ErrUnsupported is wrapped if the machine lacks a program or a right that a lab needs.
var ErrUnsupported = errors.New("this machine cannot run the lab")

// ExitUnsupported is the exit code for [ErrUnsupported]. Test harnesses know a skipped test by it.
const ExitUnsupported = 77

// CheckPrograms returns an error if a program is missing that this package runs.
func CheckPrograms() error {
	for _, program := range []string{"ip", "nft", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w: %s is missing; install iproute2, nftables and util-linux", ErrUnsupported, program)
		}
	}
	return nil
}

// TimerSlack is inherited by all processes of a lab. Otherwise the Go runtime of each wakes thousands of times a second.
const TimerSlack = time.Millisecond

// RunLab runs this program again with other arguments, as [Isolate] describes. That process must call [EnterLab] first.
func RunLab(ctx context.Context, stderr io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Args[0] = os.Args[0]
	cmd.Stderr = stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it writes the results that it has
	// An operator's settings must not lead rootctl to a real cluster.
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "ROOTD_") {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1") // idle threads would spin, and take the time of other labs
	Isolate(cmd)
	cmd.SysProcAttr.Setsid = true // Linux shares the CPU among sessions first, so a busy lab does not stall the others
	// The kernel ends the child with the thread that started it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(TimerSlack), 0, 0, 0); err != nil {
		return fmt.Errorf("set the timer slack: %w", err)
	}
	if err := cmd.Start(); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("%w: cannot create namespaces: %w; run it as root", ErrUnsupported, err)
	}
	err := cmd.Wait()
	if cmd.ProcessState.ExitCode() == ExitUnsupported {
		return ErrUnsupported
	}
	return err
}

// EnterLab enters the namespaces, and builds one home to see that the kernel allows all that a lab needs.
func EnterLab(ctx context.Context) error {
	if err := Enter(); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	site, err := new(Internet).AddSite(ctx, "trial", Place{}, Place{})
	if err == nil {
		_, err = AddHome(ctx, site, Strict, true, true)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	return nil
}
