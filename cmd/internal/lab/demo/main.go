// Command demo is what `make run` starts: a root of three members on this machine, a swarm of simulated clients, and a live table.
// The clients are assigned to twenty cities by their addresses, and the members to three of them. Tables show how the root moves
// each client to the nearest member.
//
// It starts bin/rootd, joins the others with bin/rootctl as an operator would, and runs bin/rootswarm. On Ctrl-C, after the
// duration, or after an error it stops everything and deletes the data. With -kill-every it is a soak test: members are killed in
// turn and must come back with everything that they knew.
//
// The table goes to standard output, everything else to standard error. The exit code is 0 only if there was no error.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := command(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "demo:", err)
		stop()
		os.Exit(1)
	}
}

// command is main with replaceable arguments and output, for tests.
func command(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	d := demo{stdout: stdout, stderr: stderr}
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find rootd beside the demo: %w", err)
	}
	flags := flag.NewFlagSet("demo", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&d.bin, "bin", filepath.Dir(self), "`directory` of rootd and rootswarm")
	flags.IntVar(&d.size, "members", 3, "number of members of the root")
	flags.IntVar(&d.clients, "clients", 200, "number of simulated clients")
	flags.DurationVar(&d.duration, "duration", 0, "end after this long; 0: at Ctrl-C")
	flags.BoolVar(&d.relay, "relay", false, "the clients cannot reach each other: the root relays all traffic")
	flags.DurationVar(&d.killEvery, "kill-every", 0, "kill a member this often and start it again; 0: never")
	if err := flags.Parse(args); err != nil {
		return err
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case d.size < 1 || d.size > 9:
		return fmt.Errorf("-members %d: from 1 to 9", d.size)
	case d.clients < 2:
		return fmt.Errorf("-clients %d: need at least 2", d.clients)
	case d.duration < 0 || d.duration > 0 && d.duration < minDuration:
		return fmt.Errorf("-duration %v: at least %v, or 0 to run until Ctrl-C", d.duration, minDuration)
	}
	return d.run(ctx)
}

// minDuration gives the clients time to arrive and to exchange packets.
const minDuration = 5 * time.Second
