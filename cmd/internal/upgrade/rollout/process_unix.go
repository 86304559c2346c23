//go:build unix

package rollout

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownSession protects a command from Ctrl-C at the terminal, and lets the next run identify the process.
func ownSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// leadsSession reports whether a process that was started with [ownSession] is still running.
func leadsSession(pid int) bool {
	session, err := unix.Getsid(pid)
	return err == nil && session == pid && !hasEnded(pid)
}

// hasEnded reports whether a process of this machine is certainly gone. That includes one whose parent has not waited for it yet.
func hasEnded(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // only Linux has it
	return errors.Is(unix.Kill(pid, 0), unix.ESRCH) || bytes.Contains(stat, []byte(") Z "))
}
