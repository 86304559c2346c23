package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/transport/wait"
)

// restartPause is the time between a crash and the next start. It keeps a program that crashes at once from using a whole processor.
const restartPause = 100 * time.Millisecond

// Supervise watches the process that serves, and its successors, until one of them has ended for good. It starts one if there is none. When
// ctx ends, it sends SIGTERM. notify gets the states for the service manager.
func (p *Process) Supervise(ctx context.Context, policy Policy, notify func(state string)) (Exit, error) {
	if err := becomeReaper(); err != nil {
		return Exit{}, err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if p.legacy.Stopping {
		stop()
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	for c := (child{p.legacy.Serving, p.legacy.Control}); ; {
		var err error
		if c.pid == 0 {
			c.pid, c.control, err = p.spawn(policy.Next(), 0, nil)
		}
		exit := Exit{Code: 1}
		if err != nil {
			exit.Text = err.Error()
		} else if c, exit, err = c.watch(ctx, hangups, notify); err != nil {
			return exit, err
		}
		if c.pid != 0 {
			continue
		}
		reapOrphans()
		if ctx.Err() != nil || exit.Orderly && exit.Code == 0 || !policy.Ended(exit) || !wait.For(ctx, restartPause) {
			return exit, nil
		}
	}
}

// child is a process that serves.
type child struct{ pid, control int }

// watch returns when the child has exited, with its successor if it has named one.
func (c child) watch(ctx context.Context, hangups <-chan os.Signal, notify func(string)) (successor child, exit Exit, err error) {
	conn, err := unixConn(c.control)
	if err != nil {
		return child{}, exit, err
	}
	defer conn.Close()
	stop := c.passSignals(ctx, hangups)
	orderly := false
	for data, rights := make([]byte, 64<<10), make([]byte, unix.CmsgSpace(4)); ; {
		n, attached, _, _, err := conn.ReadMsgUnix(data, rights)
		if err != nil || n == 0 {
			break
		}
		var m message
		if json.Unmarshal(data[:n], &m) != nil {
			continue
		}
		if m.Notify != "" {
			notify(m.Notify)
		}
		if fd, ok := attachedDescriptor(rights[:attached]); ok {
			successor = child{m.Successor, fd}
		}
		orderly = orderly || m.Orderly
	}
	stop() // before the ID can be given to another process
	exit = reap(c.pid)
	exit.Orderly = orderly
	return successor, exit, nil
}

func (c child) passSignals(ctx context.Context, hangups <-chan os.Signal) (stop func()) {
	stopped, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for terminate := ctx.Done(); ; {
			select {
			case <-terminate:
				terminate = nil
				_ = unix.Kill(c.pid, unix.SIGTERM)
			case <-hangups:
				_ = unix.Kill(c.pid, unix.SIGHUP)
			case <-stopped:
				return
			}
		}
	}()
	return func() { close(stopped); <-done }
}

func attachedDescriptor(rights []byte) (fd int, ok bool) {
	messages, err := unix.ParseSocketControlMessage(rights)
	if err != nil || len(messages) != 1 {
		return 0, false
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return 0, false
	}
	return fds[0], true
}

// becomeReaper makes a successor the child of this process when its predecessor exits.
func becomeReaper() error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
}

// reap waits for the exit of a child.
func reap(pid int) Exit {
	for {
		var status unix.WaitStatus
		if _, err := unix.Wait4(pid, &status, 0, nil); err == nil {
			return exitOf(status)
		} else if !errors.Is(err, unix.EINTR) {
			return Exit{Code: 1, Text: "unknown exit: " + err.Error()}
		}
	}
}

// reapOrphans waits a moment for the children of a process that has crashed. A successor that had not taken over exits by itself, and
// has the ports until then.
func reapOrphans() {
	for until := time.Now().Add(exitWithin); time.Now().Before(until); <-time.After(5 * time.Millisecond) {
		if _, err := unix.Wait4(-1, nil, unix.WNOHANG, nil); errors.Is(err, unix.ECHILD) {
			return
		}
	}
}

func exitOf(status unix.WaitStatus) Exit {
	if status.Signaled() {
		return Exit{Code: -1, Text: "signal: " + status.Signal().String()}
	}
	return Exit{Code: status.ExitStatus(), Text: fmt.Sprintf("exit status %d", status.ExitStatus())}
}
