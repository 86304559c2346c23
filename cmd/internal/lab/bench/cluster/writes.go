package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/transport/wait"
)

const (
	members     = 3
	manyWriters = 16
	turn        = 200 * time.Millisecond
	settle      = 100 * time.Millisecond // etcd writes its database this long after a put
)

// cluster is three running members of rootd or etcd.
type cluster interface {
	// leader returns the position of the leader among the members.
	leader(ctx context.Context) (int, error)
	// write sets the writer's own record through a member. It returns when the change is committed and applied there.
	write(ctx context.Context, member, writer int, value string) error
}

// writeSubject is a cluster, and the kinds of changes whose figures it gives.
type writeSubject struct {
	cluster
	name  string
	kinds []string
}

// load is a number of writers at one member. Each sends its next change when it has the answer to the last one.
type load struct {
	writers  int
	atLeader bool
}

func (l load) String() string {
	if l.atLeader {
		return fmt.Sprintf("%d at the leader", l.writers)
	}
	return fmt.Sprintf("%d at a follower", l.writers)
}

// writes compares changes through the admin API with puts into etcd.
func (s *session) writes(ctx context.Context) error {
	var subjects []writeSubject
	for _, b := range s.builds {
		r := &rootd{build: b}
		defer r.stop()
		if err := r.start(ctx, s.dir, members); err != nil {
			return fmt.Errorf("start %s: %w", b.dir, err)
		}
		renames, err := r.renames(ctx, s.tool("rootswarm"))
		if err != nil {
			return err
		}
		subjects = append(subjects, renames...)
	}
	return s.compareWrites(ctx, subjects, withoutKey, withKey, ofOnlineDevice)
}

// compareWrites measures some subjects under each load. etcd gives a figure for each of some kinds of changes.
func (s *session) compareWrites(ctx context.Context, subjects []writeSubject, kinds ...string) error {
	if binary, err := exec.LookPath("etcd"); err != nil {
		fmt.Fprintln(s.progress, "etcd is not in PATH: that comparison is skipped")
	} else {
		theirs := new(etcd)
		defer theirs.stop()
		if err := theirs.start(ctx, binary, filepath.Join(s.dir, "etcd")); err != nil {
			return fmt.Errorf("start etcd: %w", err)
		}
		subjects = append(subjects, writeSubject{theirs, "etcd", kinds})
	}
	wait.For(ctx, retimedAfter)
	for _, l := range []load{{1, true}, {1, false}, {manyWriters, true}, {manyWriters, false}} {
		if err := inTurns(s.rounds, subjects, func(subject writeSubject) error { return s.measureWrites(ctx, l, subject) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) measureWrites(ctx context.Context, l load, subject writeSubject) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	member, err := subject.leader(ctx)
	if err != nil {
		return fmt.Errorf("find the leader of %s: %w", subject.name, err)
	}
	if !l.atLeader {
		member = (member + 1) % members
	}
	if _, err := l.run(ctx, subject, member, turn/10); err != nil { // opens the connections
		return fmt.Errorf("write to %s: %w", subject.name, err)
	}
	began := time.Now()
	latencies, err := l.run(ctx, subject, member, turn)
	if err != nil {
		return fmt.Errorf("write to %s: %w", subject.name, err)
	}
	median, rate := latencies[len(latencies)/2], float64(len(latencies))/time.Since(began).Seconds()
	for _, kind := range subject.kinds {
		s.table.add(figure{name: fmt.Sprintf("%s, %v: p50, ms", kind, l)}, subject.name, median.Seconds()*1000)
		s.table.add(figure{name: fmt.Sprintf("%s, %v: a second", kind, l), higherIsBetter: true}, subject.name, rate)
	}
	wait.For(ctx, settle)
	return nil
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
