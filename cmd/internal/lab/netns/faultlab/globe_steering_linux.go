package faultlab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/judge"
	"github.com/rootd/rootd/transport/admin"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

const (
	sampleEvery = 2 * time.Second
	// pingMargin is how much longer than its best way the relayed ping may take.
	pingMargin = 8 * time.Millisecond
)

// use is a device as one cluster serves it.
type use struct {
	device  *device
	cluster string
}

// placement has the member to which each client sends its packets for a cluster. It is nil if the client has none, or does not answer.
type placement map[use]*member

// placement asks the clients, so it shows what they do and not what the members believe.
func (l *lab) placement(ctx context.Context) placement {
	all := placement{}
	for _, d := range l.devices {
		all[use{d, alice}], all[use{d, bob}] = nil, nil
		peers, _ := d.peers(ctx) // a client that does not answer has no member
		for _, peer := range peers {
			for _, path := range peer.Paths {
				if m := l.memberAt(path.endpoint().Addr()); m != nil && path.Preferred {
					all[use{d, m.Cluster}] = m
				}
			}
		}
	}
	return all
}

// users returns the devices that send to a member.
func (p placement) users(m *member) (devices []*device) {
	for u, at := range p {
		if at == m {
			devices = append(devices, u.device)
		}
	}
	return devices
}

// busiest returns the member of a cluster that has the most devices.
func (l *lab) busiest(p placement, cluster string) *member {
	return slices.MaxFunc(l.cluster(cluster), func(a, b *member) int { return len(p.users(a)) - len(p.users(b)) })
}

// farAway describes the relayed devices that are not near enough to their best member, and returns how many were judged.
func (l *lab) farAway(p placement) (far []string, judged int) {
	for u, m := range p {
		if !isRelayed(u.device) {
			continue
		}
		judged++
		name := u.device.Name
		if m == nil {
			far = append(far, fmt.Sprintf("%s at no member of %s", name, u.cluster))
			continue
		}
		best := l.distances.byDistance(name, l.cluster(u.cluster))[0]
		if excess := l.distances.roundTrip(name, m.Name) - l.distances.roundTrip(name, best.Name); excess > judge.NearEnough {
			far = append(far, fmt.Sprintf("%s at %s (+%d ms)", name, m.Name, excess.Milliseconds()))
		}
	}
	slices.Sort(far)
	return far, judged
}

// moves returns how many uses have another member than before.
func (p placement) moves(before placement) (count int) {
	for u, m := range p {
		if m != nil && before[u] != nil && m != before[u] {
			count++
		}
	}
	return count
}

// reportTimes returns the times after the start of the devices at which their placement is reported.
func reportTimes(watch time.Duration) []time.Duration {
	times := []time.Duration{10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, 20 * time.Minute}
	return append(slices.DeleteFunc(times, func(t time.Duration) bool { return t >= watch }), watch)
}

// watchSteering follows the devices from their start.
func (l *lab) watchSteering(ctx context.Context) error {
	began := time.Now()
	var last placement
	var far []string
	var judged, moves, lateMoves int
	allNearSince := "never"
	for _, due := range reportTimes(l.length(l.watchFor, time.Minute)) {
		for time.Since(began) < due {
			if err := faults.Sleep(ctx, min(sampleEvery, due-time.Since(began))); err != nil {
				return err
			}
			now := l.placement(ctx)
			moves += now.moves(last)
			if time.Since(began) > 2*time.Minute {
				lateMoves += now.moves(last)
			}
			wasFar := last == nil || len(far) > 0
			far, judged = l.farAway(now)
			switch {
			case len(far) > 0:
				allNearSince = "never"
			case wasFar:
				allNearSince = time.Since(began).Round(time.Second).String()
			}
			last = now
			fmt.Fprintf(l.diary, "%s far from their best member: %s\n", time.Now().Format(faults.ClockFormat), strings.Join(far, ", "))
		}
		l.find(judge.Near(l.part, due, judged-len(far), judged, l.positions == exactPositions))
	}
	l.note("all are that near from", allNearSince)
	if len(far) > 0 {
		l.Printf("far from their best member: %s", strings.Join(far, ", "))
	}
	l.note("moves of all devices; after the first 2m0s", fmt.Sprintf("%d; %d", moves, lateMoves))
	l.judgePing(l.device("tirana"))
	for _, cluster := range []string{alice, bob} {
		f, err := l.judgeLeader(ctx, cluster)
		if err != nil {
			return err
		}
		l.find(f)
	}
	return l.awaitDevices(ctx)
}

// judgePing compares the last pings of a device with the shortest way through one member.
func (l *lab) judgePing(from *device) {
	to := l.device(from.Pings)
	through := func(m *member) time.Duration {
		lastMiles := 2 * from.IPv4.Delay(*to.IPv4)
		return lastMiles + l.distances.roundTrip(from.Name, m.Name) + l.distances.roundTrip(to.Name, m.Name)
	}
	best := through(l.members[0])
	for _, m := range l.members {
		best = min(best, through(m))
	}
	f := judge.Finding{What: fmt.Sprintf("median ping from %s to %s", from.Name, to.Name), Result: "no answer", Missed: true}
	f.Goal = fmt.Sprintf("%s; the best way has %s", milliseconds(best+pingMargin), milliseconds(best))
	if median, found := l.medianRoundTrip(from); found {
		f.Result = milliseconds(median)
		f.Missed = median > best+pingMargin
	}
	l.find(f)
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}

// voters returns the leader of a cluster and its other voters.
func (l *lab) voters(ctx context.Context, cluster string) (leader *member, others []*member, err error) {
	err = faults.Retry(ctx, 30*time.Second, func() error {
		list, err := l.memberList(ctx, cluster)
		if err != nil {
			return err
		}
		leader, others = l.member(list.Leader), nil
		if leader == nil {
			return fmt.Errorf("%s has no leader", cluster)
		}
		for _, m := range list.Members {
			if m.Role != admin.RoleNonvoter && m.Name != leader.Name {
				others = append(others, l.member(m.Name))
			}
		}
		return nil
	})
	return leader, others, err
}

// judgeLeader compares the time that the leader of a cluster waits for its quorum with the best choice of as many voters.
func (l *lab) judgeLeader(ctx context.Context, cluster string) (judge.Finding, error) {
	leader, others, err := l.voters(ctx, cluster)
	if err != nil {
		return judge.Finding{}, err
	}
	quorum := func(leader *member, candidates []*member) time.Duration {
		var roundTrips []time.Duration
		for _, m := range candidates {
			if m != leader {
				roundTrips = append(roundTrips, l.distances.roundTrip(leader.Name, m.Name))
			}
		}
		return judge.QuorumRoundTrip(roundTrips, len(others)+1)
	}
	present := quorum(leader, others)
	best, shortest := leader, present
	for _, m := range l.cluster(cluster) {
		if roundTrip := quorum(m, l.cluster(cluster)); roundTrip < shortest {
			best, shortest = m, roundTrip
		}
	}
	return judge.Finding{
		What:   fmt.Sprintf("leader of %s, and its round trip to a quorum of %d voters", cluster, len(others)+1),
		Result: leader.Name + ", " + milliseconds(present),
		Goal:   fmt.Sprintf("within %v of %s, %s", judge.NearEnough, best.Name, milliseconds(shortest)),
		Missed: present > shortest+judge.NearEnough,
	}, nil
}

// awaitLeaders waits until both clusters have placed their leaders, because that is an election, too. It gives up after two minutes.
func (l *lab) awaitLeaders(ctx context.Context) {
	_ = faults.Retry(ctx, 2*time.Minute, func() error { // the part "steering" reports a leader that stays at a bad place
		for _, cluster := range []string{alice, bob} {
			if f, err := l.judgeLeader(ctx, cluster); err != nil || f.Missed {
				return errors.Join(err, fmt.Errorf("%s: %s", f.What, f.Result))
			}
		}
		return nil
	})
}
