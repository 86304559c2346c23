package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// injector causes a fault around one member, and repairs it after the given time.
type injector func(ctx context.Context, c *cluster, victim *member, length time.Duration) error

var injectors = map[string]injector{
	"isolate":      partition(func(f flow, victim string) bool { return f.touches(victim) }, keepConnections),
	"deafen":       partition(func(f flow, victim string) bool { return f.to == victim }, resetConnections),
	"mute":         partition(func(f flow, victim string) bool { return f.from == victim }, keepConnections),
	"lose-answers": loseAnswers,
	"kill":         killOne,
	"kill-all":     killAll,
	"pause":        pause,
	"transfer":     transferLeadership,
	"replace":      replace,
}

// Faults returns the names of all faults.
func Faults() []string { return slices.Sorted(maps.Keys(injectors)) }

// Elections take two to four seconds, so some faults end before there is a new leader, and some after.
const shortestFault, longestFault = 500 * time.Millisecond, 4500 * time.Millisecond

// fault is one step of a plan.
type fault struct {
	name        string
	inject      injector
	afterLeader int // the victim's place, counted from the leader
	length      time.Duration
}

// planFaults shuffles the faults, and chooses their victims and lengths. The leader is the victim of every second one.
func planFaults(r *rand.Rand, names []string, outage time.Duration) ([]fault, error) {
	var plan []fault
	for _, name := range names {
		inject, ok := injectors[name]
		if !ok {
			return nil, fmt.Errorf("unknown fault %q, want one of %v", name, Faults())
		}
		length := shortestFault + time.Duration(r.Int64N(int64(longestFault-shortestFault)))
		f := fault{name: name, inject: inject, length: length}
		if name == "lose-answers" || r.IntN(2) == 0 {
			f.afterLeader = 1 + r.IntN(clusterSize-1)
		}
		plan = append(plan, f)
	}
	if outage > 0 {
		everything := func(flow, string) bool { return true }
		plan = append(plan, fault{name: "outage", inject: partition(everything, keepConnections), length: outage})
	}
	r.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	return plan, nil
}

func (f *fault) chooseVictim(ctx context.Context, c *cluster) (victim *member, role string, err error) {
	leader, err := c.leader(ctx)
	switch {
	case err != nil:
		return nil, "", err
	case f.afterLeader == 0:
		return leader, "leader", nil
	}
	return c.after(leader, f.afterLeader), "follower", nil
}

// ending is what happens to the data that waits in TCP connections when a partition ends.
type ending bool

const (
	keepConnections  ending = false // it arrives late
	resetConnections ending = true  // it is lost
)

func partition(blocks func(f flow, victim string) bool, end ending) injector {
	return func(ctx context.Context, c *cluster, victim *member, length time.Duration) error {
		c.network.block(func(f flow) bool { return blocks(f, victim.name) })
		wait.For(ctx, length)
		if end == resetConnections {
			c.network.reset(victim.name)
		}
		c.network.block(nil)
		return nil
	}
}

// loseAnswers lets the calls of a follower arrive, and loses their answers. Replication continues, so other clients go on changing
// what these calls have changed. The victim is never the leader, because it does not forward changes.
func loseAnswers(ctx context.Context, c *cluster, victim *member, length time.Duration) error {
	answersTo := func(f flow, victim string) bool { return f.answer && f.to == victim }
	return partition(answersTo, resetConnections)(ctx, c, victim, length/2)
}

func killOne(ctx context.Context, c *cluster, victim *member, length time.Duration) error {
	victim.kill()
	wait.For(ctx, length/2) // the start takes time, too
	return c.start(victim)
}

func killAll(_ context.Context, c *cluster, victim *member, _ time.Duration) (err error) {
	for places := range clusterSize {
		c.after(victim, places).kill()
	}
	for _, m := range c.members {
		err = errors.Join(err, c.start(m))
	}
	return err
}

func pause(ctx context.Context, _ *cluster, victim *member, length time.Duration) error {
	if err := victim.Process().Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	wait.For(ctx, length)
	return victim.Process().Signal(syscall.SIGCONT)
}

func transferLeadership(ctx context.Context, _ *cluster, victim *member, _ time.Duration) error {
	return eventually(ctx, "transfer the leadership", func(ctx context.Context) error {
		_, err := victim.admin.TransferLeadership(ctx, "")
		return err
	})
}

// replace kills a member for good, and puts a new one in its place.
func replace(ctx context.Context, c *cluster, victim *member, _ time.Duration) error {
	via := c.after(victim, 1)
	victim.kill()
	if err := c.remove(ctx, victim, via); err != nil {
		return err
	}
	if err := c.join(ctx, victim.place, via); err != nil {
		return err
	}
	return c.promote(ctx, c.members[victim.place], via)
}
