//go:build unix

package main

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// ownSession protects a command from Ctrl-C at the terminal, and lets the next run identify the process.
func ownSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// leadsSession reports whether a process that was started with [ownSession] is still running.
func leadsSession(pid int) bool {
	session, err := unix.Getsid(pid)
	return err == nil && session == pid
}
