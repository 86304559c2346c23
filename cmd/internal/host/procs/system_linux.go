package procs

import (
	"fmt"
	"net"
	"sync"
	"syscall"
)

// ownGroup gives a process a group of its own. The kernel kills it when the thread that started it ends.
func ownGroup(asSession bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: !asSession, Setsid: asSession, Pdeathsig: syscall.SIGKILL}
}

// reserved keeps the listeners below, which end with the process.
var reserved sync.Map

// reserve reports whether no other process has the port. An abstract unix socket stands for it: it leaves no file, and each network
// namespace has its own, as with ports.
func reserve(port uint16) bool {
	l, err := net.Listen("unix", fmt.Sprintf("@rootd-port-%d", port))
	if err != nil {
		return false
	}
	reserved.Store(port, l)
	return true
}
