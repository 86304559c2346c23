package comparelab

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"

	"github.com/rootd/rootd/cmd/internal/lab/netns/cli"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
)

// Name is the first argument of netns that selects this lab.
const Name = "compare"

const usage = `netns compare runs real clients against rootd, and against zerotier-one as root and controller. It prints a table, and fails
where rootd is worse.

Usage:
  netns compare [flags] ZEROTIER-ONE...    the clients; the last one that has a controller is also the other root

Examples:
  bin/netns compare 1.10/zerotier-one 1.14/zerotier-one 1.16/zerotier-one
  bin/netns compare -only 'ipv4-1400|sweep' -bin old/bin 1.14/zerotier-one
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

// Run runs the lab with the arguments that follow its name.
func Run(ctx context.Context, args []string) error {
	o, err := parse(args, os.Stdout)
	switch {
	case err != nil:
		return cli.UsageError(Name, err)
	case o.inside != "":
		return runWorld(ctx, &o)
	}
	return compareAll(ctx, &o)
}

func parse(args []string, help io.Writer) (o options, err error) {
	flags := flag.NewFlagSet(Name, flag.ContinueOnError)
	flags.StringVar(&o.bin, "bin", "bin", "`directory` with rootd, rootctl and rootswarm")
	flags.StringVar(&o.relay, "relay", "", "ZeroTier's `tcp-proxy`; without it, only rootd runs the situations with TCP")
	flags.StringVar(&o.identities, "identities", "cmd/internal/lab/demo/identities.txt", "`file` with secret identities")
	only := flags.String("only", "", "run only the situations whose names match this `regexp`")
	skip := flags.String("skip", "^$", "leave out the situations whose names match this `regexp`")
	flags.IntVar(&o.jobs, "jobs", 8, "situations at a time; one with many devices counts several times")
	flags.StringVar(&o.out, "dir", "", "new `directory` for logs and captures (default a temporary one, which stays only after a failure)")
	flags.StringVar(&o.inside, "inside", "", "used by the lab to start itself in its namespaces")
	if err := cli.Parse(flags, args, usage, help); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			printSituations(help)
		}
		return o, err
	}
	pattern, err := regexp.Compile(*only)
	if err != nil {
		return o, fmt.Errorf("-only: %w", err)
	}
	leftOut, err := regexp.Compile(*skip)
	if err != nil {
		return o, fmt.Errorf("-skip: %w", err)
	}
	for _, s := range situations() {
		if pattern.MatchString(s.name) && !leftOut.MatchString(s.name) {
			o.situations = append(o.situations, s)
		}
	}
	switch {
	case len(o.situations) == 0:
		return o, fmt.Errorf("no situation matches -only %q and not -skip %q", *only, *skip)
	case o.jobs < 1:
		return o, errors.New("-jobs must be positive")
	case flags.NArg() == 0 || flags.NArg() > mostClients:
		return o, fmt.Errorf("name 1 to %d zerotier-one programs", mostClients)
	}
	return o, o.findPrograms(flags.Args())
}

func printSituations(w io.Writer) {
	fmt.Fprint(w, "\nSituations:\n")
	for _, s := range situations() {
		fmt.Fprintf(w, "  %-24s %s\n", s.name, s.about)
	}
}

func (o *options) findPrograms(clients []string) (err error) {
	o.bin, err = cli.Bin(o.bin, "rootd", "rootctl", "rootswarm")
	if err != nil {
		return err
	}
	o.clients, err = cli.Clients(clients)
	if err != nil {
		return err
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
		found, err := zerotier.HasController(client)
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
	args := []string{Name, "-inside", root, "-only", "^" + s.name + "$", "-dir", dir}
	args = append(args, "-bin", o.bin, "-relay", o.relay, "-identities", o.identities)
	return append(args, o.clients...)
}
