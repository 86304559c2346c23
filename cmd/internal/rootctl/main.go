// Package rootctl is the program rootctl. It creates the files of a root (data directories, identities, planets) and controls a running
// rootd over its unix socket.
//
// Results go to standard output as tables or JSON. Errors go to standard error as "rootctl: what: why", often with a "hint:" line. Exit
// codes: 0 success, 1 failed or refused, 2 wrong usage. Each command has a file, and does its input and output through an [env], so tests
// need no process. No command prints a secret. Files with secrets have mode 0600 and are never overwritten.
package rootctl

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/webport"
)

// Main runs rootctl with the command line of the process, and ends the process.
func Main() { mainWith(webport.ReadListeners) }

func mainWith(listeners func() webport.Listeners) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	m := Machine{Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Getenv: os.Getenv, Now: time.Now, WebListeners: listeners}
	code := Run(ctx, m, os.Args[1:])
	stop()
	os.Exit(code)
}
