package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/transport/wait"
)

const (
	idleAfter   = retimedAfter + 65*time.Second // a log counts as idle after a minute
	idleWindow  = 15 * time.Second              // an idle cluster logs its health this often
	idleDevices = 10
)

// idleTwins is the number of equal processes whose mean is one sample. The CPU times of two idle processes of one program differ by up to
// a tenth, for all their lives. More rounds cannot average that out: one pair would often differ beyond [leastDifference] in every round.
const idleTwins = 5

// watched has the processes of one build in one role.
type watched struct {
	role, subject string
	pids          []int
}

// idle measures what members do while nobody asks anything of them. They hardly compete, so all run at the same time.
func (s *session) idle(ctx context.Context) error {
	var all []*rootd
	var starting errgroup.Group
	for _, b := range slices.Repeat(s.builds, idleTwins) {
		alone, withDevices, three := &rootd{build: b}, &rootd{build: b}, &rootd{build: b}
		all = append(all, alone, withDevices, three)
		starting.Go(func() error { return alone.start(ctx, s.dir, 1) })
		starting.Go(func() error { return three.start(ctx, s.dir, members) })
		starting.Go(func() error {
			if err := withDevices.start(ctx, s.dir, 1); err != nil {
				return err
			}
			_, err := withDevices.attachDevices(ctx, s.tool("rootswarm"), idleDevices)
			return err
		})
	}
	for _, r := range all {
		defer r.stop()
	}
	if err := starting.Wait(); err != nil {
		return err
	}
	wait.For(ctx, idleAfter)
	var processes []watched
	for _, r := range all {
		roles, err := r.roles(ctx)
		if err != nil {
			return err
		}
		processes = addTwins(processes, roles)
	}
	for range s.rounds {
		if err := s.watchIdle(ctx, processes); err != nil {
			return err
		}
	}
	return nil
}

// roles returns one member of each role.
func (r *rootd) roles(ctx context.Context) ([]watched, error) {
	pids := r.pids()
	switch {
	case len(r.swarms) > 0:
		return []watched{{fmt.Sprintf("alone with %d devices", idleDevices), r.name, pids[:1]}}, nil
	case len(pids) == 1:
		return []watched{{"alone", r.name, pids[:1]}}, nil
	}
	leader, err := r.leader(ctx)
	return []watched{{"follower", r.name, []int{pids[(leader+1)%len(pids)]}}, {"leader", r.name, []int{pids[leader]}}}, err
}

// addTwins adds processes to those of the same build and role.
func addTwins(all, more []watched) []watched {
	for _, w := range more {
		i := slices.IndexFunc(all, func(twins watched) bool { return twins.role == w.role && twins.subject == w.subject })
		if i < 0 {
			all = append(all, w)
		} else {
			all[i].pids = slices.Concat(all[i].pids, w.pids)
		}
	}
	return all
}

// meanUsage returns what each of the processes has used on average, without its memory.
func (w watched) meanUsage() (mean usage, err error) {
	n := len(w.pids)
	for _, pid := range w.pids {
		u, err := usageOf(pid)
		if err != nil {
			return mean, err
		}
		mean.cpu += u.cpu / time.Duration(n)
		mean.wakeUps += u.wakeUps / float64(n)
		mean.written += u.written / float64(n)
	}
	return mean, nil
}

func (s *session) watchIdle(ctx context.Context, processes []watched) (err error) {
	before := make([]usage, len(processes))
	for i, p := range processes {
		if before[i], err = p.meanUsage(); err != nil {
			return err
		}
	}
	if !wait.For(ctx, idleWindow) {
		return ctx.Err()
	}
	const day, seconds = float64(24 * time.Hour / idleWindow), float64(idleWindow / time.Second)
	for i, p := range processes {
		after, err := p.meanUsage()
		if err != nil {
			return err
		}
		add := func(unit string, sample float64) {
			s.table.add(figure{name: fmt.Sprintf("idle, %s: %s", p.role, unit), periodic: true}, p.subject, sample)
		}
		add("wake-ups a second", (after.wakeUps-before[i].wakeUps)/seconds)
		add("CPU, ms a second", (after.cpu-before[i].cpu).Seconds()*1000/seconds)
		add("disk, MB a day", (after.written-before[i].written)*day/1e6)
	}
	return nil
}
