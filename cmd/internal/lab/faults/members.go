package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The faults of members.

// victim chooses a member that devices relay through, if there is one.
func (t *Trial) victim(members []*Member) *Member {
	first := t.random.IntN(len(members))
	for i := range members {
		m := members[(first+i)%len(members)]
		if len(t.users(m)) > 0 {
			return m
		}
	}
	return members[first]
}

func (t *Trial) setDown(down bool, members ...*Member) {
	t.Change(func() {
		for _, m := range members {
			m.State.Down = down
		}
	})
}

// Kill ends members at the same moment.
func (t *Trial) Kill(members ...*Member) error {
	t.setDown(true, members...)
	return t.o.Machines.Kill(members...)
}

// Start starts members.
func (t *Trial) Start(members ...*Member) (err error) {
	for _, m := range members {
		err = errors.Join(err, t.o.Machines.Start(m))
		t.setDown(false, m)
	}
	return err
}

// Killing returns the actions that kill members, and start them again.
func (t *Trial) Killing(what string, members ...*Member) (damage, repair Action) {
	return Action{What: what, Hold: Noticed, Do: func() error { return t.Kill(members...) }}, t.starting(what, members...)
}

func (t *Trial) starting(what string, members ...*Member) Action {
	return Action{What: what, Hold: Noticed, Do: func() error { return t.Start(members...) }}
}

func clusterDies(name string) plan {
	return func(_ context.Context, t *Trial) (damage, repair Action) { return t.Killing(name, t.cluster(name)...) }
}

func kill(_ context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.fleet())
	return t.Killing(m.Name, m)
}

func stop(_ context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.fleet())
	damage = Action{What: m.Name, Do: func() error {
		t.setDown(true, m)
		return t.o.Machines.Stop(m)
	}}
	return damage, t.starting(m.Name, m)
}

func pause(_ context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.fleet())
	hold := t.Between(2, 15)
	what := fmt.Sprintf("%s for %v", m.Name, hold)
	freeze := func(frozen bool) func() error {
		return func() error {
			t.setDown(frozen, m)
			return t.o.Machines.Freeze(m, frozen)
		}
	}
	return Action{What: what, Do: freeze(true), Hold: hold, Timed: true}, Action{What: what, Do: freeze(false)}
}

func blackHole(_ context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.fleet())
	return t.Toggle(m.Name, func(broken bool) {
		m.unplugged = broken
		m.State.Down = broken
	})
}

// memberAway is a provider that loses its uplink: a member and its devices keep only each other.
func memberAway(_ context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.cluster(Alice))
	away := names(m)
	for _, d := range t.users(m) {
		away = append(away, d.Name)
	}
	rest := names(t.fleet()...)
	for _, d := range t.Devices {
		rest = append(rest, d.Name)
	}
	rest = slices.DeleteFunc(rest, func(name string) bool { return slices.Contains(away, name) })
	damage, repair = t.Cutting(fmt.Sprint(away), away, rest)
	damage.Hold = 30 * time.Second
	damage.Timed = true
	return damage, repair
}

// Cutting returns the actions that cut all links between two sets of machines, and repair them.
func (t *Trial) Cutting(what string, these, those []string) (damage, repair Action) {
	return t.Toggle(what, func(broken bool) {
		for _, a := range these {
			for _, b := range those {
				t.World.Cut(a, b, broken)
			}
		}
	})
}

func portClosed(ipv4, ipv6 bool) plan {
	return func(_ context.Context, t *Trial) (damage, repair Action) {
		m := t.victim(t.fleet())
		return t.Toggle(m.Name, func(broken bool) {
			m.State.Closed4 = broken && ipv4
			m.State.Closed6 = broken && ipv6
		})
	}
}

// successorClosed closes the port at any moment from the start of the failover until the first keepalives have confirmed it.
func successorClosed(ctx context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.fleet())
	users := t.users(m)
	after := 3*time.Second + time.Duration(t.random.IntN(6000))*time.Millisecond
	others := slices.DeleteFunc(t.cluster(m.Cluster), func(other *Member) bool { return other == m })
	successor := pick(t, others)
	setClosed := func(closed bool) {
		t.Change(func() { successor.State.Closed4, successor.State.Closed6 = closed, closed })
	}
	what := fmt.Sprintf("%s, and its successor after %v", m.Name, after)
	damage = Action{What: what, Hold: Noticed, Do: func() error {
		if err := errors.Join(t.Kill(m), Sleep(ctx, after)); err != nil {
			return err
		}
		hasTaken := func(other *Member) bool {
			return slices.ContainsFunc(t.users(other), func(d *Device) bool { return slices.Contains(users, d) })
		}
		if i := slices.IndexFunc(others, hasTaken); i >= 0 && !hasTaken(successor) {
			successor = others[i]
		}
		t.Printf("the port of %s closes", successor.Name)
		setClosed(true)
		return nil
	}}
	return damage, Action{What: what, Hold: Noticed, Do: func() error {
		setClosed(false)
		return t.Start(m)
	}}
}

func partition(_ context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.fleet())
	others := slices.DeleteFunc(t.fleet(), func(other *Member) bool { return other == m })
	damage, repair = t.Cutting(m.Name, names(m), names(others...))
	damage.limit = t.cutOffWithRelay(m)
	return damage, repair
}

// cutOffWithRelay returns the limit of the device whose TCP relay is one of the members, or nil if there is none.
func (t *Trial) cutOffWithRelay(members ...*Member) *clientLimit {
	const why = "a client has one TCP relay (service/OneService.cpp:2592 of 1.14.1), and its partners relay all packets through one " +
		"member (Switch::_trySend in node/Switch.cpp), so a device is cut off together with its relay"
	for _, d := range t.Devices {
		if d.OnlyTCP && slices.Contains(names(members...), d.Relay) {
			began := time.Now()
			return &clientLimit{device: d, why: why, measured: func(now time.Time) time.Duration { return now.Sub(began) }}
		}
	}
	return nil
}

func clustersApart(_ context.Context, t *Trial) (damage, repair Action) {
	damage, repair = t.Cutting("alice and bob", names(t.cluster(Alice)...), names(t.cluster(Bob)...))
	damage.limit = t.cutOffWithRelay(t.fleet()...) // its partner may relay through the other cluster
	return damage, repair
}

func upgrade(ctx context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.fleet())
	return Action{What: m.Cluster, Do: func() error { return t.o.Machines.Upgrade(ctx, m) }}, Action{}
}

// endpointDropped leaves the old address on the machine. Clients stop using it because it is not in the planet.
func endpointDropped(ctx context.Context, t *Trial) (damage, repair Action) {
	m := t.victim(t.cluster(Bob))
	return Action{What: m.Name, Hold: Noticed, Do: func() error { return t.o.Machines.ReplaceEndpoint(ctx, m) }}, Action{}
}

func upstreamNewAddress(ctx context.Context, t *Trial) (damage, repair Action) {
	m := t.cluster(Home)[0]
	return Action{What: m.Name, Do: func() error { return t.o.Machines.Renumber(ctx, m.Name) }}, Action{}
}
