package faultlab

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/netns/cli"
)

// Name is the first argument of netns that selects this lab.
const Name = "faults"

const usage = `netns faults builds a small internet, deals faults to clusters of rootd, and judges by the pings and names that devices get.

Usage:
  netns faults [flags] [ZEROTIER-ONE...]    without real clients, the devices are models
  netns faults -merge DIRECTORY...          print one table for the results of earlier runs

Examples:
  bin/netns faults -seeds 1-10 -count 50 1.14/zerotier-one 1.16/zerotier-one
  bin/netns faults -bin old/bin -faults alice-dies,port-closed -count 4 -wait 20s 1.16/zerotier-one
  bin/netns faults -globe goals -short -positions wrong 1.14/zerotier-one 1.16/zerotier-one
  bin/netns faults -calm 1h 1.14/zerotier-one 1.16/zerotier-one
  bin/netns faults -nats 60s -root 1.14/zerotier-one 1.14/zerotier-one 1.16/zerotier-one
`

// options are the command line.
type options struct {
	bin      string
	clients  []string
	seeds    []uint64
	count    int
	deck     []faults.Fault
	only     string
	clusters int
	wait     time.Duration
	warmUp   time.Duration
	calm     time.Duration
	restarts int
	out      string
	json     bool
	merge    []string
	inside   bool
	model    string

	nats         time.Duration
	otherRoot    string // a zerotier-one in place of the cluster
	noPrediction bool

	parts      []string // of the globe; none: the lab is the small one
	short      bool
	positions  string
	watchFor   time.Duration
	weatherFor time.Duration
	next       string // the rootd of an upgrade
}

// Run runs the lab with the arguments that follow its name.
func Run(ctx context.Context, args []string) error {
	o, err := parse(args, os.Stdout)
	switch {
	case err != nil:
		return cli.UsageError(Name, err)
	case o.model != "":
		return runModel(ctx, o.model)
	case o.inside:
		return runSeed(ctx, o)
	case o.merge != nil:
		return report(os.Stdout, o.merge, o.json)
	}
	return runSeeds(ctx, o)
}

func parse(args []string, help io.Writer) (o options, err error) {
	flags := flag.NewFlagSet(Name, flag.ContinueOnError)
	flags.StringVar(&o.bin, "bin", "bin", "`directory` with the rootd and rootctl to test")
	seeds := flags.String("seeds", "1", "seeds, such as 7 or 1-10 or 3,5; each has its own lab, and all run at once")
	flags.IntVar(&o.count, "count", 0, "faults for each seed (default one of each kind)")
	flags.StringVar(&o.only, "faults", "", "deal only these faults, separated by commas (default all)")
	flags.IntVar(&o.clusters, "clusters", 2, "1 or 2 clusters, of three members each")
	flags.DurationVar(&o.wait, "wait", 30*time.Second, "longest wait for devices after a fault; then the lab repairs it, and restarts their clients")
	flags.DurationVar(&o.warmUp, "warm-up", 15*time.Second, "time before the first fault")
	flags.DurationVar(&o.calm, "calm", 0, "deal no faults; for so long, count changes of the root, and packets to an idle client")
	flags.IntVar(&o.restarts, "restarts", 0, "deal no faults; restart a client so often beside a device that was shut out")
	flags.DurationVar(&o.nats, "nats", 0, "deal no faults; pairs behind all kinds of NATs ping for so long, and may find direct paths")
	flags.StringVar(&o.otherRoot, "root", "", "with -nats: this `zerotier-one` is the root and the controller, in place of rootd")
	flags.BoolVar(&o.noPrediction, "no-prediction", false, "with -nats: turn relay.prediction_ports off")
	globe := flags.String("globe", "", "deal no faults; run these `parts` with two clusters of six in twelve cities, separated by commas")
	flags.BoolVar(&o.short, "short", false, "with -globe: shorten each part, so that the goals take about three minutes")
	flags.StringVar(&o.positions, "positions", noPositions, "with -globe: what members know of the places of addresses: none, exact or wrong")
	flags.DurationVar(&o.watchFor, "watch", 5*time.Minute, "with -globe: length of the part steering")
	flags.DurationVar(&o.weatherFor, "weather", time.Hour, "with -globe: length of the part weather")
	flags.StringVar(&o.next, "next", "", "with -globe: the `rootd` of the part upgrade; it must differ from that in -bin")
	flags.StringVar(&o.out, "dir", "", "`directory` for results, logs and captures (default a temporary one, which stays only after a failure)")
	format := flags.String("o", "table", "table or json")
	merge := flags.Bool("merge", false, "read the results in the directories of earlier runs")
	flags.BoolVar(&o.inside, "inside", false, "used by the lab to start itself in its namespaces")
	flags.StringVar(&o.model, "model", "", "used by the lab to run a model of a client in this `directory`")
	if err := cli.Parse(flags, args, usage, help); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			printFaults(help)
		}
		return o, err
	}
	o.json = *format == "json"
	switch {
	case o.model != "":
		return o, nil
	case !o.json && *format != "table":
		return o, fmt.Errorf("-o is %q, but must be table or json", *format)
	case *merge && flags.NArg() == 0:
		return o, errors.New("-merge needs the directories of earlier runs")
	case *merge:
		o.merge = flags.Args()
		return o, nil
	case o.clusters != 1 && o.clusters != 2:
		return o, errors.New("-clusters must be 1 or 2")
	case o.count < 0 || o.restarts < 0 || o.calm < 0:
		return o, errors.New("-count, -restarts and -calm must be positive")
	case o.wait < 12*time.Second:
		return o, errors.New("-wait must be at least 12s, to show an outage of more than 10 s")
	case o.calm > 0 && o.restarts > 0:
		return o, errors.New("-calm and -restarts exclude each other")
	case o.restarts > 0 && flags.NArg() == 0:
		return o, errors.New("-restarts needs real clients")
	}
	if err := o.checkNATs(flags.NArg()); err != nil {
		return o, err
	}
	if err := o.checkGlobe(*globe); err != nil {
		return o, err
	}
	o.seeds, err = faults.ParseSeeds(*seeds, mostSeeds)
	if err != nil {
		return o, err
	}
	if err := o.findPrograms(flags.Args()); err != nil {
		return o, err
	}
	if o.calm == 0 && o.restarts == 0 && o.nats == 0 && !o.onGlobe() {
		o.deck, err = faults.Choose(o.only, o.lacks)
		o.count = cmp.Or(o.count, len(o.deck))
	}
	return o, err
}

// checkNATs checks the options of the grid of NATs, which has one cluster.
func (o *options) checkNATs(clients int) (err error) {
	switch {
	case o.nats == 0 && (o.otherRoot != "" || o.noPrediction):
		return errors.New("-root and -no-prediction need -nats")
	case o.nats == 0:
		return nil
	case o.nats < 30*time.Second:
		return errors.New("-nats must be at least 30s, the time of all attempts")
	case o.calm > 0 || o.restarts > 0:
		return errors.New("-nats, -calm and -restarts exclude each other")
	case clients == 0:
		return errors.New("-nats needs real clients")
	}
	o.clusters = 1
	if o.otherRoot == "" {
		return nil
	}
	if o.otherRoot, err = filepath.Abs(o.otherRoot); err != nil {
		return err
	}
	if _, err := exec.LookPath(o.otherRoot); err != nil {
		return fmt.Errorf("the root %s is not a program", o.otherRoot)
	}
	return nil
}

// checkGlobe chooses the parts of the globe, and checks their options.
func (o *options) checkGlobe(list string) (err error) {
	switch {
	case list == "" && (o.short || o.positions != noPositions || o.next != ""):
		return errors.New("-short, -positions and -next need -globe")
	case list == "":
		return nil
	case o.calm > 0 || o.restarts > 0 || o.nats > 0 || o.only != "" || o.clusters != 2:
		return errors.New("-globe excludes -calm, -restarts, -nats, -faults and -clusters")
	case !slices.Contains([]string{noPositions, exactPositions, wrongPositions}, o.positions):
		return fmt.Errorf("-positions is %q, but must be none, exact or wrong", o.positions)
	case o.watchFor < 30*time.Second || o.weatherFor < 30*time.Second:
		return errors.New("-watch and -weather must be at least 30s")
	}
	o.parts, err = chooseParts(list)
	switch {
	case err != nil:
		return err
	case o.runs("joins") && o.runs("steering"):
		return errors.New("the parts joins and steering exclude each other, because both begin with new devices")
	case o.runs("upgrade") != (o.next != ""):
		return errors.New("the part upgrade and -next need each other")
	case o.next == "":
		return nil
	}
	o.next, err = filepath.Abs(o.next)
	if err != nil {
		return err
	}
	if _, err := exec.LookPath(o.next); err != nil {
		return fmt.Errorf("-next %s is not a program", o.next)
	}
	return nil
}

func printFaults(w io.Writer) {
	fmt.Fprint(w, "\nFaults:\n")
	for _, f := range faults.All() {
		fmt.Fprintf(w, "  %-21s %s\n", f.Name, f.About)
	}
	fmt.Fprint(w, "\nParts of the globe:\n")
	for _, p := range parts {
		fmt.Fprintf(w, "  %-21s %s\n", p.name, p.about)
	}
	for _, name := range slices.Sorted(maps.Keys(partGroups)) {
		fmt.Fprintf(w, "  %-21s %s\n", name, partGroups[name])
	}
}

// mostSeeds keeps a typing error from starting thousands of processes.
const mostSeeds = 64

func (o *options) findPrograms(clients []string) (err error) {
	o.bin, err = cli.Bin(o.bin, "rootd", "rootctl")
	if err != nil {
		return err
	}
	o.clients, err = cli.Clients(clients)
	return err
}

// lacks returns what this lab lacks of some needs, or "".
func (o *options) lacks(n faults.Need) string {
	switch {
	case n&faults.NeedsBob != 0 && o.clusters < 2:
		return "two clusters"
	case n&(faults.NeedsWholeClients|faults.NeedsIsland) != 0 && len(o.clients) == 0:
		return "real clients"
	case n&faults.NeedsGateway != 0:
		return "a gateway with many users, which only make replay has"
	}
	return ""
}

// args returns the command line that runs one seed with these options.
func (o *options) args(seed uint64) []string {
	args := []string{"-bin", o.bin, "-seeds", fmt.Sprint(seed), "-clusters", fmt.Sprint(o.clusters)}
	args = append(args, "-wait", o.wait.String(), "-warm-up", o.warmUp.String())
	switch {
	case o.onGlobe():
		args = append(args, "-globe", strings.Join(o.parts, ","), "-positions", o.positions)
		args = append(args, "-watch", o.watchFor.String(), "-weather", o.weatherFor.String())
		if o.short {
			args = append(args, "-short")
		}
		if o.next != "" {
			args = append(args, "-next", o.next)
		}
	case o.nats > 0:
		args = append(args, "-nats", o.nats.String())
		if o.otherRoot != "" {
			args = append(args, "-root", o.otherRoot)
		}
		if o.noPrediction {
			args = append(args, "-no-prediction")
		}
	case o.calm > 0:
		args = append(args, "-calm", o.calm.String())
	case o.restarts > 0:
		args = append(args, "-restarts", fmt.Sprint(o.restarts))
	default:
		args = append(args, "-count", fmt.Sprint(o.count))
		if o.only != "" {
			args = append(args, "-faults", o.only)
		}
	}
	return append(args, o.clients...)
}
