//go:build unix && !linux

package procs

import "syscall"

// ownGroup gives a process a group of its own. This system cannot tie it to its parent.
func ownGroup(bool) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
