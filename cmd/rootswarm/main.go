// Rootswarm simulates many ZeroTier clients in one process. It serves as a load generator, in tests, and in the demo.
//
// Its exit code is 0 if all limits were kept, 1 if a limit was exceeded, and 2 if it could not run.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/rootd/rootd/cmd/internal/lab/swarm"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(swarm.Command(ctx, os.Args[1:], os.Stdout, os.Stderr))
}
