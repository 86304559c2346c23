package world

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

const year = 365 * 24 * time.Hour

var clockErrors = []time.Duration{2 * year, -50 * year, -8 * time.Hour, 8 * time.Hour}

// setClocks gives machines a clock that is ahead by some time, while their members run or between a kill and a start.
func (l *lan) setClocks(hosts []*host, ahead time.Duration, restart bool) {
	l.logEvent("%d clocks are ahead by %v, restart %v", len(hosts), ahead, restart)
	for _, h := range hosts {
		if restart {
			h.kill()
		}
		h.clockError.Store(ahead.Milliseconds())
	}
	for _, h := range hosts {
		if restart {
			h.start()
		}
	}
}

// acceptWithin waits until all devices accept each other.
func (l *lan) acceptWithin(limit time.Duration, in []*laptop) {
	l.Helper()
	l.until("all devices accept each other", limit, func() bool {
		return !slices.ContainsFunc(in, func(a *laptop) bool {
			return slices.ContainsFunc(in, func(b *laptop) bool { return a != b && !a.accepts(b) })
		})
	})
}

// timeIsRight checks the date at each member, and that of the log.
func (w *world) timeIsRight() {
	w.Helper()
	for _, h := range w.hosts {
		view := h.running().Cluster.View()
		off, logged := time.Until(view.Clock().Now()), time.UnixMilli(view.State().Time)
		if off.Abs() > 3*time.Second || time.Until(logged) > 3*time.Second {
			w.Fatalf("at %s, the cluster's time is off by %v, and the log's time is %v", h.name, off, logged)
		}
	}
}

// joinAndLeave lets a machine join with a new token, and removes it again.
func (w *world) joinAndLeave() {
	w.Helper()
	h := w.hostAt(len(w.hosts) + 1)
	h.dir = filepath.Join(w.memory(), "0")
	w.join(h)
	members := w.leader().Cluster.View().State().Members
	if _, err := w.leader().Cluster.Log.Propose(w.Context(), &fsm.MemberRemove{ID: members[len(members)-1].ID}); err != nil {
		w.Fatal(err)
	}
}

func (h *host) clockProblems() []string {
	all := problem.Texts(h.running().Cluster.ListProblems())
	return slices.DeleteFunc(all, func(p string) bool { return !strings.Contains(p, "clock") })
}

func (w *world) follower() *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h != w.leader().host })]
}

// TestWrongClocksLeaveNothing: clocks are wrong for a while, with and without restarts. Devices keep accepting each other, one that is shut
// out meanwhile stays out, and afterwards the dates are right and a machine can join. A minority of clocks never moves the cluster's time.
func TestWrongClocksLeaveNothing(t *testing.T) {
	for name, choose := range map[string]func(*lan) []*host{
		"follower": func(l *lan) []*host { return []*host{l.follower()} },
		"leader":   func(l *lan) []*host { return []*host{l.leader().host} },
		"all":      func(l *lan) []*host { return l.hosts },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "leader" {
				long(t)
			}
			inPrivateNetwork(t, 3, func(l *lan) {
				in, out := l.joinAt(l.hosts...), l.joinAt(l.hosts[0])
				errors := clockErrors
				if testing.Short() {
					errors = errors[:1]
				}
				for _, ahead := range errors {
					for _, restart := range []bool{false, true} {
						l.wrongForAWhile(choose(l), ahead, restart, in, out[0])
					}
				}
			})
		})
	}
}

func (l *lan) wrongForAWhile(wrong []*host, ahead time.Duration, restart bool, in []*laptop, out *laptop) {
	l.setClocks(wrong, ahead, restart)
	all := len(wrong) == len(l.hosts)
	if all && restart { // members cannot tell this from a long outage, so certificates jump
		time.Sleep(time.Minute)
	}
	l.keepsFor(70*time.Second, in, nil, nil)
	l.changeAt(wrong[0], out.authorized(false))
	l.refusedSoon(in, []*laptop{out})
	if !all {
		l.timeIsRight()
		for _, h := range l.hosts {
			if got := h.clockProblems(); len(got) != 1 || !strings.Contains(got[0], "member "+wrong[0].name+" ") {
				l.Errorf("%s reports %q, want the clock of %s", h.name, got, wrong[0].name)
			}
		}
	}

	l.setClocks(wrong, 0, restart)
	if all && restart && ahead < 0 { // the same jump forward: devices do not get their new certificates in the same instant
		l.keepsFor(time.Minute, nil, in, []*laptop{out})
	}
	l.keepsFor(20*time.Second, in, in, []*laptop{out})
	l.settle()
	l.timeIsRight()
	l.joinAndLeave()
	l.changeAt(wrong[0], out.authorized(true))
	l.acceptWithin(40*time.Second, l.laptops) // after a restart, the device is reached from its next HELLO on
	for _, h := range l.hosts {
		if got := h.clockProblems(); len(got) > 0 {
			l.Errorf("all clocks are right, and %s reports %q", h.name, got)
		}
	}
}

// TestWrongClockWhileCutOff: a member starts alone with a clock that is ahead, and must trust it. Its devices get certificates from the
// future. All devices accept each other when the member is back, and one that was shut out meanwhile stays out.
func TestWrongClockWhileCutOff(t *testing.T) {
	inPrivateNetwork(t, 3, func(l *lan) {
		alone := l.hosts[2]
		in, out := l.joinAt(l.hosts...), l.joinAt(alone)
		l.isolate(alone, true)
		l.setClocks([]*host{alone}, 8*time.Hour, true)
		l.changeAt(l.hosts[0], out[0].authorized(false))
		l.refusedSoon(in[:2], out)
		l.keepsFor(90*time.Second, in[:2], in[:2], out)
		if in[0].accepts(in[2]) {
			t.Fatal("the member that is cut off did not use its wrong clock")
		}
		l.setClocks([]*host{alone}, 0, true) // it forgets what it has signed
		l.isolate(alone, false)
		l.keepsFor(40*time.Second, nil, in[:2], out)
		l.keepsFor(2*time.Minute, in, in, out)
		l.timeIsRight()
	})
}

// TestTimePassesWhileAllAreOff: tokens expire during an outage, although the cluster's clock stands still.
func TestTimePassesWhileAllAreOff(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		if _, err := w.leader().Cluster.CreateToken(w.Context(), admin.TokenRequest{Note: "old"}); err != nil {
			t.Fatal(err)
		}
		for _, h := range w.hosts {
			h.kill()
		}
		time.Sleep(25 * time.Hour)
		w.hosts[0].clockError.Store(-50 * year.Milliseconds())
		for _, h := range w.hosts {
			h.start()
		}
		time.Sleep(15 * time.Second)
		w.settle()
		w.timeIsRight()
		state := w.leader().Cluster.View().State()
		if i := slices.IndexFunc(state.Tokens, func(k fsm.Token) bool { return k.Name == "old" }); state.Tokens[i].Expires > state.Time {
			t.Error("a token for a day is valid after 25 hours")
		}
		if state.Offsets != (fsm.Offsets{}) {
			t.Errorf("an outage counts as a correction of the clock: %+v", state.Offsets)
		}
	})
}

// TestLowBandwidthMode: a device that asks only every 64 minutes stays in its network and online, also when it changes to another member.
// It learns of a revocation at once, and is shut out at once.
func TestLowBandwidthMode(t *testing.T) {
	long(t)
	inPrivateNetwork(t, 3, func(l *lan) {
		window, span := network.DefaultWindow, *worldQuiet
		l.change(&fsm.Network{Set: network.NetworkWindow, To: network.Network{ID: l.id, Window: window}})
		all := l.joinAt(l.hosts[0], l.hosts[1], l.hosts[0])
		quiet, ordinary, other := all[0], all[1], all[2]
		quiet.mu.Lock()
		quiet.lowBandwidth = true
		quiet.mu.Unlock()
		for part := range 2 {
			quiet.use(l.hosts[2*part])
			for began := time.Now(); time.Since(began) < span/2; {
				l.keepsFor(20*time.Second, all, nil, nil)
				if err := l.online(quiet); err != nil && time.Since(began) > 90*time.Second {
					t.Fatalf("after %v: %v", time.Since(began), err)
				}
			}
		}
		quiet.mu.Lock()
		if most := int(span/(window/6)) + 3; quiet.renewed > most {
			t.Errorf("the device got %d configurations, want at most %d", quiet.renewed, most)
		}
		quiet.mu.Unlock()

		quiet.deafFor(150 * time.Second)
		l.until("the device is online again", 2*time.Minute, func() bool { time.Sleep(time.Second); return l.online(quiet) == nil })
		l.acceptWithin(5*time.Second, all)

		l.changeAt(l.hosts[1], other.authorized(false))
		l.refusedSoon([]*laptop{quiet}, []*laptop{other})
		quiet.mu.Lock()
		quiet.membership.Forget() // as after eight minutes without a packet from the other device
		quiet.mu.Unlock()
		l.until("the revocation is repeated", 90*time.Second, func() bool { return !quiet.accepts(other) })
		l.changeAt(l.hosts[1], quiet.authorized(false))
		l.refusedSoon([]*laptop{ordinary}, []*laptop{quiet})
		l.keepsFor(3*time.Minute, nil, []*laptop{ordinary}, []*laptop{quiet})
	})
}

// deafFor makes a device lose all that the controller sends for a while.
func (l *laptop) deafFor(d time.Duration) {
	l.mu.Lock()
	l.joined = nil
	l.mu.Unlock()
	time.Sleep(d)
	l.mu.Lock()
	l.joined = l
	l.mu.Unlock()
}

// online returns an error unless the list of devices shows one as online.
func (l *lan) online(d *laptop) error {
	return l.hosts[1].running().API().Devices(l.ctx, l.id, d.id.Address.String(), func(listed *admin.Device) error {
		if !listed.Online {
			return fmt.Errorf("device %s is listed as offline, seen %v", listed.Address, listed.Seen)
		}
		return nil
	})
}
