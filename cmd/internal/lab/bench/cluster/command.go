// Package cluster measures real members on loopback: packets, changes, idleness, floods and large files. With -base it measures a second
// build in turns with the first, and fails if the first is worse beyond the noise. Changes are also compared with etcd, if it is in PATH.
package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const startWithin = 2 * time.Minute

// benchmarks are what -only can name.
var benchmarks = map[string]func(*session, context.Context) error{
	"packets": (*session).packets,
	"writes":  (*session).writes,
	"large":   (*session).large,
	"idle":    (*session).idle,
	"flood":   (*session).flood,
	"apply":   (*session).apply,
}

// build is a directory with rootd and rootctl.
type build struct{ name, dir string }

func (b build) program(name string) string { return filepath.Join(b.dir, name) }

// session is one run of the program.
type session struct {
	builds   []build // this one first; its directory also has the programs that make the load
	rounds   int
	wanted   []string // figures; a benchmark may leave out the others. nil: all
	dir      string   // for the files of the benchmark that runs
	progress io.Writer
	table    table
}

// Name is the first argument of bench that selects these benchmarks.
const Name = "cluster"

// Run runs the benchmarks with the arguments that follow their name.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	s := &session{progress: stderr}
	flags := flag.NewFlagSet("bench "+Name, flag.ContinueOnError)
	flags.SetOutput(stderr)
	bin := flags.String("bin", "bin", "`directory` of make build")
	base := flags.String("base", "", "`directory` of another build to compare with")
	only := flags.String("only", "packets,writes,idle", "`benchmarks` to run, of packets, writes, large, idle, flood and apply")
	flags.IntVar(&s.rounds, "rounds", 9, "turns of each build; with fewer than 4, a verdict is not reliable")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if s.rounds < 1 {
		return errors.New("-rounds must be positive")
	}
	if s.builds = []build{{this, *bin}}; *base != "" {
		s.builds = append(s.builds, build{baseline, *base})
	}
	names := strings.Split(*only, ",")
	if i := slices.IndexFunc(names, func(name string) bool { return benchmarks[name] == nil }); i >= 0 {
		return fmt.Errorf("-only: there is no benchmark %q; -help lists them", names[i])
	}
	var failures []error
	for _, name := range names {
		if err := s.measure(ctx, name, benchmarks[name]); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", name, err))
		}
	}
	return errors.Join(append(failures, s.table.print(stdout), s.table.verdict())...)
}

// measure runs a benchmark. It measures suspect figures again with twice as many rounds, and those that are then undecided with four times
// as many.
func (s *session) measure(ctx context.Context, name string, benchmark func(*session, context.Context) error) error {
	fmt.Fprintf(s.progress, "measuring %s\n", name)
	s.table.running = name
	if err := s.run(ctx, benchmark); err != nil {
		return err
	}
	if err := s.measureAgain(ctx, benchmark, s.table.suspects(name), 2*s.rounds); err != nil {
		return err
	}
	undecided := s.table.undecided(name)
	if err := s.measureAgain(ctx, benchmark, undecided, 4*s.rounds); err != nil {
		return err
	}
	s.table.judgeByRatio(undecided)
	return nil
}

// measureAgain replaces the samples of some figures with those of new processes.
func (s *session) measureAgain(ctx context.Context, benchmark func(*session, context.Context) error, figures []string, rounds int) error {
	if len(figures) == 0 {
		return nil
	}
	fmt.Fprintf(s.progress, "measuring again, because this build may be worse in:\n  %s\n", strings.Join(figures, "\n  "))
	again := &session{builds: s.builds, rounds: rounds, wanted: figures, progress: s.progress, table: table{running: s.table.running}}
	if err := again.run(ctx, benchmark); err != nil {
		return err
	}
	s.table.replace(figures, &again.table)
	return nil
}

func (s *session) run(ctx context.Context, benchmark func(*session, context.Context) error) (err error) {
	s.dir, err = os.MkdirTemp("", "bench")
	if err != nil {
		return err
	}
	return errors.Join(benchmark(s, ctx), os.RemoveAll(s.dir))
}

// tool returns the path of a program that makes load. It is the same for all builds.
func (s *session) tool(name string) string { return s.builds[0].program(name) }

// inTurns calls measure for each subject in each round. The order changes, so that none always follows the same one.
func inTurns[S any](rounds int, subjects []S, measure func(S) error) error {
	for round := range rounds {
		for i := range subjects {
			if err := measure(subjects[(i+round)%len(subjects)]); err != nil {
				return err
			}
		}
	}
	return nil
}
