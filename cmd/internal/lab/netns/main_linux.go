package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/netns/cli"
	"github.com/rootd/rootd/cmd/internal/lab/netns/comparelab"
	"github.com/rootd/rootd/cmd/internal/lab/netns/faultlab"
	"github.com/rootd/rootd/cmd/internal/lab/netns/rulelab"
)

const usage = `netns runs rootd and real ZeroTier clients in network namespaces. It needs Linux, ip, nft and nsenter. No packet leaves it.

Usage:
  netns faults  [flags] [ZEROTIER-ONE...]   deal faults to clusters, and judge by the pings and names that devices get
  netns compare [flags] ZEROTIER-ONE...     put clients into many situations, with rootd and with zerotier-one as root
  netns rules   [flags] ZEROTIER-ONE...     compare what rootd says of random rules with what clients do

Example:
  bin/netns faults -seeds 1-2 1.14/zerotier-one 1.16/zerotier-one

netns LAB -help lists the flags of a lab.
Exit codes: 0 passed, 1 a check or the lab itself failed, 2 wrong usage, 77 this machine cannot run the lab.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return
	}
	fmt.Fprintln(os.Stderr, "netns:", err)
	switch {
	case errors.Is(err, cli.ErrUsage):
		os.Exit(2)
	case errors.Is(err, internet.ErrUnsupported):
		os.Exit(internet.ExitUnsupported)
	}
	os.Exit(1)
}

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("%w: name a lab; see netns -help", cli.ErrUsage)
	}
	switch args[0] {
	case faultlab.Name:
		return faultlab.Run(ctx, args[1:])
	case comparelab.Name:
		return comparelab.Run(ctx, args[1:])
	case rulelab.Name:
		return rulelab.Run(ctx, args[1:])
	case "-h", "-help", "--help", "help":
		_, err := fmt.Fprint(os.Stdout, usage)
		return err
	}
	return fmt.Errorf("%w: there is no lab %q; see netns -help", cli.ErrUsage, args[0])
}
