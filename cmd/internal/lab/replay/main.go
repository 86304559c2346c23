// Command replay runs whole members and devices through a story or the faults of a seed, in virtual time, so that the run repeats exactly.
// docs/internals/testing.md describes it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
)

const usage = `replay runs two clusters and their devices through a story or the faults of a seed, in virtual time. Its last line is a
digest of the run. The same commit, seed and flags give the same digest. Start it with make, which passes SEED, DEVICE and STORY as
-seeds, -device and -stories.

Examples:
  make stories                                           all stories
  make stories STORY=faults/kill SEED=1-10               one story, a folder such as limits, or a file
  make replay SEED=7                                     each kind of fault once
  make replay SEED=7 DEVICE=strict1                      with the trace of one device
  make replay SEED=7 ARGS="-shrink -write short.txt"     a short history that still fails, as a story
  make replay SEED=1-200 ARGS="-count 5 -twice"          also check that seeds repeat
  make replay ARGS="-crowd 50000 -faults kill"
  make replay ARGS="-crowd 5000 -events all"             six and six members through deaths, upgrades and a restore
  make replay SEED=1-20 ARGS="-test TestRescueFarAway"   another test of whole members

Exit codes: 0 all rules held, 1 a rule was broken, two runs differ or a run failed, 2 wrong usage.
`

// options are the command line.
type options struct {
	scenario.Scenario // its seed is that of the run in hand

	seeds        []uint64
	test         string
	short        bool
	packets      bool
	twice        bool
	stories      string // for a run, the name of its story
	mustFail     bool   // of the run in hand
	storyTimeout time.Duration
	write        string
	shrink       bool
	otherSeeds   int
	jobs         int
	json         bool
	goCommand    string
	profile      string
}

var errUsage = errors.New("wrong usage")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	passed, err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp):
		return
	case errors.Is(err, errUsage):
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(2)
	case err != nil:
		fmt.Fprintln(os.Stderr, "replay:", err)
		os.Exit(1)
	case !passed: // the output has said why
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) (passed bool, err error) {
	o, err := parse(args, stdout)
	if errors.Is(err, flag.ErrHelp) {
		return false, err
	}
	if err != nil {
		return false, fmt.Errorf("%w: %w; see make replay ARGS=-help", errUsage, err)
	}
	w, err := findWorld(ctx, o.goCommand)
	if err != nil {
		return false, err
	}
	stories, err := o.chooseStories(w.stories())
	if err != nil {
		return false, fmt.Errorf("%w: %w", errUsage, err)
	}
	fmt.Fprintln(stderr, "building the world; the first time, that takes minutes")
	defer w.remove()
	if err := w.build(ctx, o.goCommand); err != nil {
		return false, err
	}
	switch {
	case o.shrink:
		return false, shrinkSeed(ctx, w, o, stdout)
	case len(stories) > 0:
		return runStories(ctx, w, o, stories, stdout, stderr)
	}
	results, err := runAll(ctx, w, o.forEachSeed(), stdout, stderr)
	if err != nil {
		return false, err
	}
	if err := o.writeStory(results[0], stderr); err != nil {
		return false, err
	}
	return report(stdout, o, results)
}

// flags returns the flags of the options. Its lists are read by [parse].
func (o *options) flags() (flags *flag.FlagSet, seeds, keep, format *string) {
	s := &o.Scenario
	*s = scenario.Default()
	flags = flag.NewFlagSet("replay", flag.ContinueOnError)
	seeds = flags.String("seeds", "1", "seeds, such as 7 or 1-10 or 3,5")
	flags.StringVar(&s.Device, "device", "", "trace the device with this `name` or address")
	flags.StringVar(&o.stories, "stories", "", "run these `stories`, separated by commas: all, a name, a folder of them, or a file")
	flags.DurationVar(&o.storyTimeout, "story-timeout", 10*time.Minute, "real time after which the run of a story fails; 0: none")
	flags.StringVar(&o.write, "write", "", "write the faults of the seed to this `file`, as a story")
	flags.IntVar(&s.Count, "count", 0, "faults for each seed (default each kind once)")
	flags.StringVar(&s.Faults, "faults", "", "deal only these faults, separated by commas (default all)")
	keep = flags.String("keep", "", "deal only the faults with these `numbers`, such as 3,7")
	flags.DurationVar(&s.Wait, "wait", s.Wait, "longest wait for devices after a fault; then their clients are restarted")
	flags.IntVar(&s.Users, "users", s.Users, "users of the gateway")
	flags.IntVar(&s.Desks, "desks", s.Desks, "devices in the office, besides its file server")
	flags.IntVar(&s.Crowd, "crowd", 0, "further devices, which do what idle clients do")
	flags.Float64Var(&s.InNetworks, "in-networks", s.InNetworks, "share of the crowd that is in networks")
	flags.Float64Var(&s.Cores, "cores", s.Cores, "cores of each member; each comes with 2 GiB")
	flags.StringVar(&s.Events, "events", "", "in place of the faults, run six and six members and the crowd through these `events`: "+
		"all, none, or some of "+strings.Join(scenario.AllEvents(), ","))
	flags.BoolVar(&s.HalfCores, "half-cores", false, "with -events: leave the members only the cores that the busiest one uses when idle")
	flags.DurationVar(&s.Mesh, "mesh", 0,
		"with -events: each device of the crowd sends a request to a stranger once in this `time`, such as 15s")
	flags.StringVar(&o.test, "test", "", "run the tests of whole members that match this `regexp`, in place of the faults")
	flags.BoolVar(&o.short, "short", false, "with -test: run the short form of the tests")
	flags.Func("without", "send no resets for these `reasons`, separated by commas, to see what they are needed for", func(list string) error {
		s.Without = splitList(list)
		return nil
	})
	flags.BoolVar(&o.packets, "packets", false, "print a line for each packet, to find where two runs part")
	flags.BoolVar(&o.twice, "twice", false, "run each seed again, with another pace of the collector and with a trace, and compare")
	flags.BoolVar(&o.shrink, "shrink", false, "drop faults while the seed still fails, and print the command for the rest")
	flags.IntVar(&o.otherSeeds, "other-seeds", 50, "with -shrink: seeds on which the last three faults are tried, if more remain")
	flags.IntVar(&o.jobs, "jobs", runtime.NumCPU(), "runs at a time")
	format = flags.String("o", "table", "table or json")
	flags.StringVar(&o.goCommand, "go", "go", "the go `command`")
	flags.StringVar(&o.profile, "cpuprofile", "", "write a CPU profile of the run to this `file`")
	return flags, seeds, keep, format
}

// mostSeeds keeps a typing error from filling the memory.
const mostSeeds = 100_000

func parse(args []string, help io.Writer) (o options, err error) {
	flags, seeds, keep, format := o.flags()
	flags.SetOutput(io.Discard)
	if err := flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			printHelp(help, flags)
		}
		return o, err
	}
	o.seeds, err = faults.ParseSeeds(*seeds, mostSeeds)
	if err != nil {
		return o, err
	}
	for _, text := range splitList(*keep) {
		number, err := strconv.Atoi(text)
		if err != nil {
			return o, fmt.Errorf("-keep has %q, which is not the number of a fault", text)
		}
		o.Keep = append(o.Keep, number)
	}
	o.Seed, o.json = o.seeds[0], *format == "json"
	o.Device = strings.ToLower(strings.TrimSpace(o.Device))
	switch {
	case flags.NArg() > 0:
		return o, fmt.Errorf("%q is not a flag", flags.Arg(0))
	case !o.json && *format != "table":
		return o, fmt.Errorf("-o is %q, but must be table or json", *format)
	case o.otherSeeds < 0:
		return o, errors.New("-other-seeds must not be negative")
	case o.jobs < 1:
		return o, errors.New("-jobs must be at least 1")
	case len(o.seeds) > 1 && (o.shrink || o.Device != "" || o.profile != "" || o.write != ""):
		return o, errors.New("-shrink, -device, -write and -cpuprofile need one seed")
	case o.write != "" && (o.test != "" || o.Events != ""):
		return o, errors.New("-write excludes -test and -events")
	case o.stories != "" && (o.shrink || o.write != "" || o.test != "" || len(scenarioArgs(o.Scenario)) > 0):
		return o, errors.New("a story has its own machines and faults, so -stories excludes -shrink, -write, -test and the flags that choose them")
	case o.shrink && (o.twice || o.json || o.Device != "" || o.Events != ""):
		return o, errors.New("-shrink excludes -twice, -device, -events and -o json")
	case o.short && o.test == "":
		return o, errors.New("-short needs -test")
	case o.test != "" && (o.shrink || o.Device != "" || len(scenarioArgs(o.Scenario)) > 0):
		return o, errors.New("-test excludes -shrink, -device and the flags that choose faults and devices")
	}
	return o, o.Check()
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

func printHelp(w io.Writer, flags *flag.FlagSet) {
	fmt.Fprint(w, usage, "\nFlags:\n")
	flags.SetOutput(w)
	flags.PrintDefaults()
	fmt.Fprint(w, "\nFaults:\n")
	all := scenario.Default()
	deck, _ := all.Deck() // it names no fault, so none is unknown
	for _, f := range deck {
		fmt.Fprintf(w, "  %-18s %s\n", f.Name, f.About)
	}
}

// scenarioArgs returns the flags that change a run.
func scenarioArgs(s scenario.Scenario) (args []string) {
	usual := scenario.Default()
	add := func(name string, value, byDefault any) {
		if value != byDefault {
			args = append(args, name, fmt.Sprint(value))
		}
	}
	add("-faults", strings.ReplaceAll(s.Faults, " ", ""), "")
	add("-count", s.Count, 0)
	add("-keep", strings.ReplaceAll(strings.Trim(fmt.Sprint(s.Keep), "[]"), " ", ","), "")
	add("-wait", s.Wait, usual.Wait)
	add("-users", s.Users, usual.Users)
	add("-desks", s.Desks, usual.Desks)
	add("-crowd", s.Crowd, 0)
	add("-in-networks", s.InNetworks, usual.InNetworks)
	add("-cores", s.Cores, usual.Cores)
	add("-events", strings.ReplaceAll(s.Events, " ", ""), "")
	add("-mesh", s.Mesh, usual.Mesh)
	if s.HalfCores {
		args = append(args, "-half-cores")
	}
	return args
}

// command returns the command that repeats a run.
func (o *options) command() string {
	args := scenarioArgs(o.Scenario)
	if o.test != "" {
		args = append(args, "-test", "'"+strings.ReplaceAll(o.test, "$", `\$\$`)+"'") // for make, within the quotes of ARGS
	}
	if len(o.Without) > 0 {
		args = append(args, "-without", strings.Join(o.Without, ","))
	}
	if o.short {
		args = append(args, "-short")
	}
	command := fmt.Sprint("make replay SEED=", o.Seed)
	if o.stories != "" {
		command = fmt.Sprintf("make stories STORY=%s SEED=%d", o.stories, o.Seed)
	}
	if len(args) == 0 {
		return command
	}
	return fmt.Sprintf(`%s ARGS="%s"`, command, strings.Join(args, " "))
}
