package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/rootd/rootd/cmd/internal/lab/bench/cluster"
	"github.com/rootd/rootd/cmd/internal/lab/bench/packets"
)

const usage = `bench measures rootd. It needs Linux, a C compiler and two idle cores.

Usage:
  bench cluster [flags]   packets, changes, idleness, floods and large files; with -base, it fails if this build is worse
  bench packets [flags]   the packet path in detail: kinds of packets, the real mix, a failover, relays in the driver

Example:
  bin/bench cluster -only packets,writes -base old/bin

bench cluster -help and bench packets -help list the flags.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("name cluster or packets; see bench -help")
	}
	switch args[0] {
	case cluster.Name:
		return cluster.Run(ctx, args[1:], os.Stdout, os.Stderr)
	case packets.Name:
		return packets.Run(ctx, args[1:], os.Stdout, os.Stderr)
	case "-h", "-help", "--help", "help":
		_, err := fmt.Fprint(os.Stdout, usage)
		return err
	}
	return fmt.Errorf("there are no benchmarks %q; see bench -help", args[0])
}
