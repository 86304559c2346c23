// Package handover replaces a running rootd by another process without closing a socket.
//
// The process that serves starts its successor, which inherits the sockets. The two then exchange named sections over a [Channel]. This
// package does not know what is in them.
//
// Service managers, containers and scripts know only the first process. So that one never ends while the member runs. When it has handed
// over, it executes itself again, which frees its memory, and becomes the supervisor ([Process.Supervise]). The supervisor passes signals to the
// process that serves, and its notifications to systemd. It starts a program again after a crash. If the supervisor dies, the process
// that serves exits at once.
//
// The supervisor stays at the version of the first process, so the environment variables and the messages here must never change their
// meaning. Only Linux is supported.
package handover

import "errors"

// ErrUnsupported is returned on other systems than Linux.
var ErrUnsupported = errors.New("only on Linux can rootd replace itself: use an inventory file")

// ErrNeedsRestart is wrapped when a new address overlaps with one that the predecessor holds.
var ErrNeedsRestart = errors.New("only a restart can apply this address")

// Exit is how a process that served has ended.
type Exit struct {
	Code    int    // -1: by a signal
	Orderly bool   // it stopped by itself, with or without an error; otherwise it crashed
	Text    string // such as "exit status 2" or "signal: killed"
}

// Policy decides what a supervisor runs.
type Policy interface {
	// Next returns the executable to start.
	Next() string
	// Ended reports whether to start again, after an exit that nobody has asked for.
	Ended(Exit) (again bool)
}

// Shared is a socket that a successor inherits.
type Shared struct {
	Name string `json:"name"` // kind and address
	FD   int    `json:"fd"`
}
