package world

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/wait"
)

// A member that stalls for a while does not count as farther away, so the Raft timeouts stay short. The test fails if they follow the
// smoothed round trip instead of the shortest one.
func TestOneThatStandsStillIsNotFar(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		time.Sleep(20 * time.Second) // round trips have been measured
		for range 2 {
			w.stall(w.hosts[2], 12*time.Second)
			time.Sleep(30 * time.Second)
		}
		for _, h := range w.hosts {
			if got := h.running().Cluster.Replica.Stats().Timing.Heartbeat; got > 2*time.Second {
				t.Errorf("%s waits %v for a heartbeat", h.name, got)
			}
		}
	})
}

// After a power cut, one member does not come back. The others notice that before its clients have given up.
func TestAMemberThatDoesNotComeBackIsDown(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		time.Sleep(time.Minute)
		for _, h := range w.hosts {
			h.kill()
		}
		time.Sleep(time.Minute)
		w.hosts[0].start()
		w.hosts[1].start()
		w.until("the third member is down", 25*time.Second, func() bool {
			s := w.hosts[0].running().Cluster.View().State()
			m, ok := s.Member(3)
			return ok && m.Status == fsm.StatusDown
		})
		w.hosts[2].start()
		w.settle()
	})
}

// Members that stop at the same time cannot hand off their clients, so they must not wait for handoffs.
func TestMembersThatStopTogetherDoNotWait(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		for _, h := range w.hosts {
			w.device(h, false).ask(askHello, nil)
		}
		time.Sleep(2 * time.Second)
		began := time.Now()
		var wg sync.WaitGroup
		for _, h := range w.hosts {
			wg.Go(h.stop)
		}
		wg.Wait()
		if d := time.Since(began); d > 8*time.Second {
			t.Errorf("stopping all members took %v", d)
		}
	})
}

// Peers exchange packets in any combination of members and address families. If two peers share an address family, each gets a
// RENDEZVOUS from its own member.
func TestPeersOfAnyTwoMembersMeet(t *testing.T) {
	inWorld(t, 1, 3, []int{amsterdam, newYork, singapore}, func(w *world) {
		var all []*device
		for _, h := range w.hosts {
			for range 2 { // of each family
				all = append(all, w.device(h, false), w.device(h, true))
			}
		}
		for range 5 {
			for _, d := range all {
				d.ask(askHello, nil)
			}
			time.Sleep(1500 * time.Millisecond)
		}
		pairs, met := 0, 0
		for _, a := range all {
			for _, b := range all {
				if a == b {
					continue
				}
				pairs++
				a.ask(askPass, b)
				time.Sleep(400 * time.Millisecond) // half the longest round trip
				a.mu.Lock()
				for _, q := range a.open {
					if q.kind == askPass {
						t.Errorf("%v of %s does not reach %v of %s", a.addr, a.at.name, b.addr, b.at.name)
					}
				}
				a.mu.Unlock()
			}
		}
		for _, a := range all {
			a.mu.Lock()
			for _, b := range all {
				at, ok := a.met[b.id.Address]
				if want := a != b && a.addr.Addr().Is4() == b.addr.Addr().Is4(); ok != want || ok && at != b.addr {
					t.Errorf("%v of %s was told that %v of %s is at %v", a.addr, a.at.name, b.addr, b.at.name, at)
				} else if ok {
					met++
				}
			}
			a.mu.Unlock()
		}
		w.logEvent("%d ordered pairs exchanged packets, %d were told of each other", pairs, met)
	})
}

// deaths accumulates the results of killing leaders.
type deaths struct {
	elected, logged []time.Duration
	asked, lost     int
	gap             time.Duration
}

// TestLeaderDies kills the leader repeatedly. Clients of the other members do not notice.
func TestLeaderDies(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	for _, c := range []struct {
		name   string
		cities []int
		within time.Duration // limit for a new leader; allows several election rounds
	}{
		{"LAN", []int{amsterdam, amsterdam, amsterdam}, 8 * time.Second},
		{"Europe", []int{amsterdam, frankfurt, paris}, 8 * time.Second},
		{"WAN", []int{amsterdam, newYork, sanFrancisco, singapore, saoPaulo}, 45 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, 1, len(c.cities), c.cities, func(w *world) {
				time.Sleep(12 * time.Minute) // until the Raft timeouts have adapted to the round trips
				w.observe(time.Second, 100*time.Millisecond)
				time.Sleep(20 * time.Second)
				var sum deaths
				for range *worldDeaths {
					w.killLeader(&sum)
				}
				if last := slices.Max(sum.elected); last > c.within {
					t.Errorf("a new leader after %v", last)
				}
				if slices.Sort(sum.elected); sum.elected[(len(sum.elected)-1)/2] > 5*time.Second {
					t.Errorf("new leaders after %v, want a median of 5s or less", sum.elected)
				}
				if sum.lost > 0 {
					t.Errorf("%d of %d answers of the other members lost", sum.lost, sum.asked)
				}
				w.logEvent("heartbeat %v; %d leaders died; a new one after %s; the next entry committed after %s; %d questions to the others, %d lost, longest pause between answers %v",
					w.leader().Cluster.Replica.Stats().Timing.Heartbeat, len(sum.elected), spread(sum.elected), spread(sum.logged), sum.asked, sum.lost, sum.gap)
				w.check()
			})
		})
	}
}

// Followers that have lost the leader start no election while it has a quorum.
func TestMinorityStartsNoElection(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, 1, 5, []int{amsterdam, newYork, sanFrancisco, singapore, saoPaulo}, func(w *world) {
		time.Sleep(90 * time.Second) // until the Raft timeouts have adapted to the round trips
		leader := w.leader()
		term := leader.Cluster.Replica.Stats().Term
		followers := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == leader.host })
		for _, cut := range []bool{true, false} {
			for _, h := range followers[:2] {
				w.cut(leader.host, h, cut)
				w.cut(h, leader.host, cut)
			}
			time.Sleep(20 * time.Second)
		}
		if now := w.leader().Cluster.Replica.Stats().Term; now != term {
			t.Errorf("the term rose from %d to %d", term, now)
		}
	})
}

// TestSnapshotDuringElection: a backup that begins just after the death of the leader waits for the next one.
func TestSnapshotDuringElection(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, 1, 3, []int{amsterdam, frankfurt, paris}, func(w *world) {
		old := w.leader().host
		other := w.hosts[(slices.Index(w.hosts, old)+1)%3].running()
		old.kill()
		var out bytes.Buffer
		if err := other.API().Snapshot(w.Context(), false, &out); err != nil {
			w.Fatal(err)
		}
		_, _ = out.ReadBytes('\n') // skip the header line
		state, err := fsm.NewReader(&out)
		if err == nil {
			err = state.Peers(func(*table.Record) error { return nil })
		}
		if err != nil {
			w.Errorf("the state is incomplete: %v", err)
		}
	})
}

// killLeader kills the leader, adds the effects to sum, and restarts the member.
func (w *world) killLeader(sum *deaths) {
	w.Helper()
	old := w.leader().host
	before := w.countOf(old)
	for _, d := range w.all {
		d.mu.Lock()
		d.gap = 0
		d.mu.Unlock()
	}
	began := time.Now()
	old.kill()
	w.until("there is a new leader", time.Minute, func() bool { l := w.leads(); return l != nil && l.host != old })
	sum.elected = append(sum.elected, time.Since(began))
	w.checker.mu.Lock()
	known := len(w.checker.ledger)
	w.checker.mu.Unlock()
	w.until("an entry is committed", time.Minute, func() bool {
		w.checker.mu.Lock()
		defer w.checker.mu.Unlock()
		return len(w.checker.ledger) > known
	})
	sum.logged = append(sum.logged, time.Since(began))
	time.Sleep(5 * time.Second)
	after := w.countOf(old)
	sum.asked += after.asked - before.asked
	sum.lost += after.lost - before.lost
	for _, d := range w.all {
		if d.at != old {
			d.mu.Lock()
			sum.gap = max(sum.gap, d.gap)
			d.mu.Unlock()
		}
	}
	old.start()
	w.settle()
	time.Sleep(passGrace)
	w.settle()
}

type count struct{ asked, lost int }

// countOf counts the requests to all members but one, and how many were lost.
func (w *world) countOf(but *host) (c count) {
	w.checker.mu.Lock()
	defer w.checker.mu.Unlock()
	for k := range askPass {
		for i, n := range w.checker.asked[k] {
			if i != but.number {
				c.asked += n
			}
		}
	}
	for _, q := range w.checker.lost {
		if q.kind != askPass && q.from != but.number {
			c.lost++
		}
	}
	return c
}

func spread(all []time.Duration) string {
	slices.Sort(all)
	r := func(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
	return fmt.Sprintf("%v to %v, median %v", r(all[0]), r(all[len(all)-1]), r(all[len(all)/2]))
}

// TestNoQuorumForTenMinutes leaves one of three members alone. It keeps serving from its last state. The peers that it sees meanwhile
// reach the log soon after the others are back.
func TestNoQuorumForTenMinutes(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	inWorld(t, 1, 3, nil, func(w *world) {
		w.observe(time.Second, 500*time.Millisecond)
		time.Sleep(time.Minute)
		alone := w.hosts[2]
		w.hosts[0].kill()
		w.hosts[1].kill()
		time.Sleep(time.Second)
		before := w.countAt(alone)
		var late []*device
		for range 20 { // peers that are unknown to the cluster
			d := w.device(alone, len(late)%2 == 1)
			late = append(late, d)
		}
		ctx, cancel := context.WithCancel(w.Context())
		var wg sync.WaitGroup
		for _, d := range late {
			wg.Go(func() {
				for ok := true; ok; ok = wait.For(ctx, 30*time.Second) {
					d.ask(askHello, nil)
				}
			})
		}
		time.Sleep(10 * time.Minute)
		after := w.countAt(alone)
		for k := range after {
			asked, lost := after[k].asked-before[k].asked, after[k].lost-before[k].lost
			w.logEvent("%s: %d of %d answered without a quorum", kindName(k), asked-lost, asked)
			if lost > 0 || asked == 0 {
				t.Errorf("%s: %d of %d lost", kindName(k), lost, asked)
			}
		}
		began := time.Now()
		w.hosts[0].start()
		w.hosts[1].start()
		leader := w.leader()
		w.logEvent("%s leads after %v", leader.Cluster.Name(), time.Since(began))
		for _, h := range w.hosts {
			for _, d := range late {
				w.until(fmt.Sprintf("%s knows %v", h.name, d.id.Address), time.Minute, func() bool {
					var rec table.Record
					return h.running().Cluster.View().State().Peer(d.id.Address, &rec) && rec.Key == d.id.Key && cmp.Or(rec.V4Member, rec.V6Member) != 0
				})
			}
		}
		w.logEvent("all %d new peers are attached in the log of all members after %v", len(late), time.Since(began))
		cancel()
		wg.Wait()
		w.settle()
		time.Sleep(passGrace)
		w.check()
		w.logEvent(w.summary())
	})
}

// countAt counts the requests to one member by kind, and how many were lost.
func (w *world) countAt(h *host) (c [askPass]count) {
	w.checker.mu.Lock()
	defer w.checker.mu.Unlock()
	for k := range c {
		c[k].asked = w.checker.asked[k][h.number]
	}
	for _, q := range w.checker.lost {
		if q.kind != askPass && q.from == h.number {
			c[q.kind].lost++
		}
	}
	return c
}

// TestCalm runs distant members with 1 % packet loss between them and no other fault. No election may happen.
func TestCalm(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	for _, c := range []struct {
		name   string
		cities []int
	}{
		{"3 members in Europe", []int{amsterdam, frankfurt, paris}},
		{"5 members on 4 continents", []int{amsterdam, newYork, sanFrancisco, singapore, saoPaulo}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, 1, len(c.cities), c.cities, func(w *world) {
				w.setLoss(0.01)
				time.Sleep(15 * time.Minute) // until the Raft timeouts have adapted to the round trips
				ctx, cancel := context.WithCancel(w.Context())
				w.closers = append(w.closers, cancel)
				w.ending.Go(func() { w.watch(ctx) })
				leader, term, real := w.leader(), w.leader().Cluster.Replica.Stats().Term, now()
				for begun := time.Now(); time.Since(begun) < *worldCalm; time.Sleep(time.Minute) {
					if l := w.leader(); l != leader || l.Cluster.Replica.Stats().Term != term {
						t.Fatalf("after %v %s leads in term %d; it was %s in %d", time.Since(begun), l.Cluster.Name(), l.Cluster.Replica.Stats().Term, leader.Cluster.Name(), term)
					}
				}
				w.settle()
				w.check()
				w.logEvent("%s led in term %d all the time, heartbeat %v; %v of virtual time in %v", leader.Cluster.Name(), term,
					leader.Cluster.Replica.Stats().Timing.Heartbeat, *worldCalm, (now() - real).Round(time.Second))
			})
		})
	}
}

// All members are off until their certificates have expired. The member with the CA's key renews its own certificate when it starts, and
// the other certificates as soon as those members connect.
func TestCertificatesExpire(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		for _, h := range w.hosts {
			h.stop()
		}
		for _, h := range w.hosts[1:] {
			if err := os.Remove(filepath.Join(h.dir, datadir.FileCAKey)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(40 * 24 * time.Hour)
		w.hosts[1].start()
		w.hosts[2].start()
		time.Sleep(time.Minute)
		if l := w.leads(); l != nil {
			t.Fatalf("%s leads: the certificates have not expired", l.host.name)
		}
		began := time.Now()
		w.hosts[0].start()
		w.until("there is a leader", 30*time.Second, func() bool { return w.leads() != nil })
		w.logEvent("a leader %v after the member with the CA's key", time.Since(began))
		w.settle()
	})
}
