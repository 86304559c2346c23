package world

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// awaitEnforcement waits until the changes of the network have settled, as a command does.
func (l *lan) awaitEnforcement(at *host) *admin.Enforcement {
	l.Helper()
	began := time.Now()
	e, err := admin.AwaitEnforcement(l.ctx, at.running().Networks, l.id, func(*admin.Enforcement) bool {
		return time.Since(began) < time.Minute
	})
	if err != nil || !e.Settled {
		l.Fatalf("the changes have not settled: %+v, %v", e, err)
	}
	return e
}

// TestEnforcementTellsWhatHolds: a block holds when it is reported to, and a silent device and a dead server are named.
func TestEnforcementTellsWhatHolds(t *testing.T) {
	inLAN(t, 3, func(l *lan) {
		leader, follower := l.leader().host, l.follower()
		all := l.joinMany(9)
		in, out := all[:6], all[6:]
		l.changeAt(leader, out[0].authorized(false))
		e := l.awaitEnforcement(follower)
		if !e.Holds || e.Online != len(all) || slices.ContainsFunc(in, func(d *laptop) bool { return d.accepts(out[0]) }) {
			l.Errorf("with all devices online: %+v", e)
		}

		silent := in[0]
		silent.setOff(true)
		l.changeAt(leader, out[1].authorized(false))
		e = l.awaitEnforcement(follower)
		if e.Holds || !e.HasGaps() || len(e.Devices) != 1 || e.Devices[0].Address != silent.id.Address {
			l.Errorf("with the silent device %s: %+v", silent.id.Address, e)
		}
		silent.setOff(false)

		follower.kill()
		l.changeAt(leader, out[2].authorized(false))
		e = l.awaitEnforcement(leader)
		if e.Holds || len(e.Unchecked) != 1 || !strings.Contains(e.Unchecked[0], follower.name) {
			l.Errorf("with the dead server %s: %+v", follower.name, e)
		}
		for _, d := range in {
			isNamed := slices.ContainsFunc(e.Devices, func(u admin.UnreachedDevice) bool { return u.Address == d.id.Address })
			if isNamed != (d.at == follower) || !e.HasGaps() {
				l.Errorf("device %s of server %s, with the dead server %s: %+v", d.id.Address, d.at.name, follower.name, e)
			}
		}
	})
}

// The time that a device has spent at another member is no silence.
func TestEnforcementWaitsForADeviceThatHasComeBack(t *testing.T) {
	withTwoSystems(t, func(l *lan, _, printer *system) {
		home, other := l.hosts[1], l.hosts[2]
		printer.use(other)
		time.Sleep(5 * time.Second)
		l.setRules("drop dport 631;\naccept;")
		time.Sleep(5 * time.Second) // longer than a device may take to confirm
		printer.use(home)
		time.Sleep(time.Second)
		if e := l.awaitEnforcement(other); !e.Holds || e.Online != 2 {
			l.Errorf("the enforcement is %+v", e)
		}
	})
}

// TestStatusWithoutQuorum: the survivor reports what it hears, and advises no command that needs a quorum.
func TestStatusWithoutQuorum(t *testing.T) {
	inLAN(t, 3, func(l *lan) {
		l.settle()
		survivor := l.hosts[2].running()
		statuses := func() (all []string) {
			members, err := survivor.API().Members(l.ctx)
			l.must(err)
			for _, m := range members.Members {
				all = append(all, m.Status)
			}
			return all
		}
		l.hosts[0].kill()
		l.hosts[1].kill()
		l.until("the dead servers are down", time.Minute, func() bool {
			time.Sleep(time.Second)
			return slices.Equal(statuses(), []string{admin.StatusDown, admin.StatusDown, admin.StatusUp})
		})
		var texts string
		for _, p := range survivor.Problems() {
			texts += p.Text + "\n"
		}
		if !strings.Contains(texts, "hears only "+l.hosts[2].name) || strings.Contains(texts, "server remove") {
			l.Errorf("the problems are:\n%s", texts)
		}
	})
}

// A block must not fail because of a dead server that has no device of the network.
func TestDeadServerWithoutDevicesIsNoGap(t *testing.T) {
	inLAN(t, 3, func(l *lan) {
		leader := l.leader().host
		all := l.joinAt(leader, leader)
		l.follower().kill()
		l.changeAt(leader, all[1].authorized(false))
		if e := l.awaitEnforcement(leader); e.HasGaps() || len(e.Unchecked) != 1 {
			l.Errorf("the enforcement is %+v", e)
		}
	})
}
