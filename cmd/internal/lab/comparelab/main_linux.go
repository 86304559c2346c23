package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
)

const usage = `comparelab runs real clients against rootd, and against zerotier-one as root and controller. It prints a table, and fails
where rootd is worse. It needs Linux, ip, nft and nsenter. No packet leaves it.

Usage:
  comparelab [flags] ZEROTIER-ONE...    the clients; the last one that has a controller is also the other root

Examples:
  bin/comparelab 1.10/zerotier-one 1.14/zerotier-one 1.16/zerotier-one
  bin/comparelab -only 'ipv4-1400|sweep' -bin old/bin 1.14/zerotier-one

Exit codes: 0 rootd is nowhere worse, 1 it is worse or the lab failed, 2 wrong usage, 77 this machine cannot run the lab.
`

// options are the command line.
type options struct {
	bin, identities, out string
	clients              []string
	controller, relay    string // "": there is none
	situations           []situation
	jobs                 int
	inside               string // the kind of root of the one world that this process is
}

var errUsage = errors.New("wrong usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if !errors.Is(err, flag.ErrHelp) {
		exit(err)
	}
}

func exit(err error) {
	if err == nil {
		os.Exit(0)
	}
	fmt.Fprintln(os.Stderr, "comparelab:", err)
	switch {
	case errors.Is(err, errUsage):
		os.Exit(2)
	case errors.Is(err, internet.ErrUnsupported):
		os.Exit(internet.ExitUnsupported)
	}
	os.Exit(1)
}

func run(ctx context.Context, args []string) error {
	o, err := parse(args, os.Stdout)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return err
	case err != nil:
		return fmt.Errorf("%w: %w; see comparelab -help", errUsage, err)
	case o.inside != "":
		return runWorld(ctx, &o)
	}
	return compareAll(ctx, &o)
}

func parse(args []string, help io.Writer) (o options, err error) {
	flags := flag.NewFlagSet("comparelab", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.bin, "bin", "bin", "`directory` with rootd, rootctl and rootswarm")
	flags.StringVar(&o.relay, "relay", "", "ZeroTier's `tcp-proxy`; without it, only rootd runs the situations with TCP")
	flags.StringVar(&o.identities, "identities", "cmd/internal/lab/demo/identities.txt", "`file` with secret identities")
	only := flags.String("only", "", "run only the situations whose names match this `regexp`")
	flags.IntVar(&o.jobs, "jobs", 8, "situations at a time; one with many devices counts several times")
	flags.StringVar(&o.out, "dir", "", "new `directory` for logs and captures (default a temporary one, which stays only after a failure)")
	flags.StringVar(&o.inside, "inside", "", "used by the lab to start itself in its namespaces")
	if err := flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			printHelp(help, flags)
		}
		return o, err
	}
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return o, fmt.Errorf("-only: %w", err)
	}
	for _, s := range situations() {
		if pattern.MatchString(s.name) {
			o.situations = append(o.situations, s)
		}
	}
	switch {
	case len(o.situations) == 0:
		return o, fmt.Errorf("no situation matches %q", *only)
	case o.jobs < 1:
		return o, errors.New("-jobs must be positive")
	case flags.NArg() == 0 || flags.NArg() > mostClients:
		return o, fmt.Errorf("name 1 to %d zerotier-one programs", mostClients)
	}
	o.clients = flags.Args()
	return o, o.findPrograms()
}

func printHelp(w io.Writer, flags *flag.FlagSet) {
	fmt.Fprint(w, usage, "\nFlags:\n")
	flags.SetOutput(w)
	flags.PrintDefaults()
	fmt.Fprint(w, "\nSituations:\n")
	for _, s := range situations() {
		fmt.Fprintf(w, "  %-24s %s\n", s.name, s.about)
	}
}

func (o *options) findPrograms() error {
	for _, name := range []string{"rootd", "rootctl", "rootswarm"} {
		if _, err := exec.LookPath(filepath.Join(o.bin, name)); err != nil {
			return fmt.Errorf("%s has no %s: run make build, or give -bin", o.bin, name)
		}
	}
	if _, err := os.Stat(o.identities); err != nil {
		return fmt.Errorf("%w: run it in the top directory of the repository, or give -identities", err)
	}
	if o.relay != "" {
		if _, err := exec.LookPath(o.relay); err != nil {
			return fmt.Errorf("the relay %s is not a program", o.relay)
		}
	}
	for _, client := range o.clients {
		path, err := exec.LookPath(client)
		if err != nil {
			return fmt.Errorf("the client %s is not a program; flags must come before the clients", client)
		}
		found, err := zerotier.HasController(path)
		if err != nil {
			return err
		}
		if found {
			o.controller = client
		}
	}
	return nil
}

// args returns the command line of one world.
func (o *options) args(s *situation, root, dir string) []string {
	args := []string{"-inside", root, "-only", "^" + s.name + "$", "-dir", dir}
	args = append(args, "-bin", o.bin, "-relay", o.relay, "-identities", o.identities)
	return append(args, o.clients...)
}
