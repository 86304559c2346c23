// Writebench compares changes through rootd's admin API with puts into etcd. It starts three members of each on loopback, and loads
// them in turns. Without etcd in PATH it measures rootd alone. docs/performance.md has the method and the results.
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
	"slices"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

const (
	members     = 3
	manyWriters = 16
	startWithin = 2 * time.Minute
)

type options struct {
	bin    string
	rounds int
	turn   time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.bin, "bin", "bin", "directory with rootd and rootctl")
	flag.IntVar(&o.rounds, "rounds", 15, "turns of each cluster under each load")
	flag.DurationVar(&o.turn, "turn", 200*time.Millisecond, "length of a turn")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "writebench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options, out io.Writer) (err error) {
	if o.rounds < 1 || o.turn <= 0 {
		return errors.New("-rounds and -turn must be positive")
	}
	dir, err := os.MkdirTemp("", "writebench")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	starting, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()

	ours := new(rootd)
	defer ours.stop()
	if err := ours.start(starting, o.bin, filepath.Join(dir, "rootd")); err != nil {
		return fmt.Errorf("start rootd: %w", err)
	}
	clusters := []cluster{rename{rootd: ours}, rename{rootd: ours, joined: true}, rename{rootd: ours, joined: true, keyed: true}}
	if binary, err := exec.LookPath("etcd"); err != nil {
		fmt.Fprintln(out, "etcd is not in PATH: the comparison is skipped")
	} else {
		theirs := new(etcd)
		defer theirs.stop()
		if err := theirs.start(starting, binary, filepath.Join(dir, "etcd")); err != nil {
			return fmt.Errorf("start etcd: %w", err)
		}
		clusters = append(clusters, theirs)
	}

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "writers\tat\t\tp50, ms\tp99, ms\twrites/s\tCPU of members, ms/write\tof the client\t"+
		"p50 / etcd\tp99 / etcd\twrites / etcd")
	for _, l := range []load{{1, true}, {1, false}, {manyWriters, true}, {manyWriters, false}} {
		if err := compare(ctx, o, l, clusters, table); err != nil {
			return err
		}
	}
	return table.Flush()
}

// compare prints the medians of all rounds. A ratio is taken within each round, because the speed of a shared machine varies.
func compare(ctx context.Context, o options, l load, clusters []cluster, table io.Writer) error {
	const settle = 100 * time.Millisecond // etcd writes its database this long after a put
	results := make([][]figures, len(clusters))
	for round := range o.rounds {
		for i := range clusters {
			next := (i + round) % len(clusters)
			f, err := l.measure(ctx, clusters[next], o.turn)
			if err != nil {
				return fmt.Errorf("write to %v: %w", clusters[next], err)
			}
			results[next] = append(results[next], f)
			wait.For(ctx, settle)
		}
	}
	at := "follower"
	if l.atLeader {
		at = "leader"
	}
	last := len(clusters) - 1
	_, hasEtcd := clusters[last].(*etcd)
	for i, c := range clusters {
		m := medians(results[i])
		fmt.Fprintf(table, "%d\t%s\t%v\t%.2f\t%.2f\t%.0f\t%.2f\t%.2f\t",
			l.writers, at, c, m[p50], m[p99], m[rate], m[memberCPU], m[clientCPU])
		if hasEtcd && i != last {
			m = medians(ratios(results[i], results[last]))
			fmt.Fprintf(table, "%.2f\t%.2f\t%.2f", m[p50], m[p99], m[rate])
		} else {
			fmt.Fprint(table, "\t\t") // keeps the columns aligned
		}
		fmt.Fprintln(table)
	}
	return nil
}

func ratios(ours, theirs []figures) []figures {
	all := slices.Clone(ours)
	for round := range all {
		for i := range all[round] {
			all[round][i] /= theirs[round][i]
		}
	}
	return all
}

func medians(rounds []figures) (m figures) {
	for i := range m {
		var values []float64
		for _, f := range rounds {
			values = append(values, f[i])
		}
		slices.Sort(values)
		m[i] = values[len(values)/2]
	}
	return m
}
