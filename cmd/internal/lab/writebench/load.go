package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// cluster is three running members of rootd or etcd.
type cluster interface {
	fmt.Stringer
	// leader returns the position of the leader among the members.
	leader(ctx context.Context) (int, error)
	// write sets the writer's own record through a member. It returns when the change is committed and applied there.
	write(ctx context.Context, member, writer int, value string) error
	pids() []int
}

// load is a number of writers at one member. Each sends its next change when it has the answer to the last one.
type load struct {
	writers  int
	atLeader bool
}

// figures are the result of one turn.
type figures [5]float64

const (
	p50       = iota // ms
	p99              // ms
	rate             // writes per second
	memberCPU        // ms per write, of all members
	clientCPU        // ms per write, of this program
)

func (l load) measure(ctx context.Context, c cluster, turn time.Duration) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, turn+time.Minute)
	defer cancel()
	member, err := c.leader(ctx)
	if err != nil {
		return figures{}, err
	}
	if !l.atLeader {
		member = (member + 1) % members
	}
	if _, err := l.run(ctx, c, member, turn/10); err != nil { // opens the connections
		return figures{}, err
	}
	began, membersBefore, clientBefore := time.Now(), cpu(c.pids()...), cpu(os.Getpid())
	latencies, err := l.run(ctx, c, member, turn)
	if err != nil {
		return figures{}, err
	}
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	n := len(latencies)
	return figures{
		p50: ms(latencies[n/2]), p99: ms(latencies[n*99/100]), rate: float64(n) / time.Since(began).Seconds(),
		memberCPU: ms(cpu(c.pids()...)-membersBefore) / float64(n), clientCPU: ms(cpu(os.Getpid())-clientBefore) / float64(n),
	}, nil
}

// run returns the sorted latencies of all writes. Each writer writes at least once.
func (l load) run(ctx context.Context, c cluster, member int, length time.Duration) ([]time.Duration, error) {
	end := time.Now().Add(length)
	byWriter := make([][]time.Duration, l.writers)
	group, ctx := errgroup.WithContext(ctx)
	for writer := range byWriter {
		group.Go(func() error {
			for len(byWriter[writer]) == 0 || time.Now().Before(end) {
				began := time.Now()
				if err := c.write(ctx, member, writer, fmt.Sprintf("w%d-%d", writer, began.UnixNano())); err != nil {
					return err
				}
				byWriter[writer] = append(byWriter[writer], time.Since(began))
			}
			return nil
		})
	}
	err := group.Wait()
	return slices.Sorted(slices.Values(slices.Concat(byWriter...))), err
}

// cpu returns the CPU time of the processes, or 0 on systems other than Linux.
func cpu(pids ...int) (sum time.Duration) {
	for _, pid := range pids {
		used, _ := procs.CPU(pid)
		sum += used
	}
	return sum
}
