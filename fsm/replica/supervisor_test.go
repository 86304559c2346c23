package replica_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
)

// supervised runs f in a synctest bubble, with a supervisor on member 1 of two.
func supervised(t *testing.T, f func(c *memoryLog, s *replica.Supervisor)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(25 * 365 * 24 * time.Hour) // a bubble begins in 2000, before the log's epoch
		c := newMemoryLog(t)
		s := replica.NewSupervisor(replica.SupervisorOptions{
			View: c.fsm.View(), Log: c,
			Self: func() (fsm.HealthReport, bool) { return c.report(1), true },
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx) }()
		defer func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		}()
		f(c, s)
	})
}

func (c *memoryLog) report(id table.MemberID) fsm.HealthReport {
	m, _ := c.fsm.View().State().Member(id)
	return fsm.HealthReport{Member: id, Epoch: m.Epoch, Sessions: 7}
}

func (c *memoryLog) status(id table.MemberID) fsm.Status { return c.fsm.View().State().StatusOf(id) }

// reporting sends a report for member 2 every two seconds, for the duration d.
func (c *memoryLog) reporting(s *replica.Supervisor, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * time.Second) {
		s.Report(c.report(2))
	}
}

func TestReportsShareAnEntry(t *testing.T) {
	supervised(t, func(c *memoryLog, s *replica.Supervisor) {
		c.reporting(s, time.Minute)
		es := c.taken()
		if n := len(es); n < 11 || n > 12 {
			t.Errorf("%d entries in a minute", n)
		}
		for _, e := range es {
			if h, ok := e.Command.(*fsm.Health); !ok || len(h.Reports) != 2 {
				t.Errorf("%#v", e.Command)
			}
		}
		m, _ := c.fsm.View().State().Member(2)
		if c.status(1) != fsm.StatusUp || c.status(2) != fsm.StatusUp || m.Health.Sessions != 7 {
			t.Errorf("%s, %s, %+v", c.status(1), c.status(2), m)
		}
	})
}

func TestSilentMemberIsDeclaredDown(t *testing.T) {
	supervised(t, func(c *memoryLog, s *replica.Supervisor) {
		c.reporting(s, time.Minute)
		began := time.Now()
		var suspect time.Duration
		for c.status(2) != fsm.StatusDown {
			if time.Sleep(time.Second); suspect == 0 && c.status(2) == fsm.StatusSuspect {
				suspect = time.Since(began)
			}
			if time.Since(began) > time.Minute {
				t.Fatal("still not down")
			}
		}
		if down := time.Since(began); suspect < 9*time.Second || suspect > 16*time.Second || down < 29*time.Second || down > 36*time.Second {
			t.Errorf("suspect after %s, down after %s", suspect, down)
		}
		s.Report(fsm.HealthReport{Member: 2, Epoch: 1}) // from its previous incarnation
		time.Sleep(10 * time.Second)
		if c.status(2) != fsm.StatusDown {
			t.Errorf("a report of the previous incarnation revived it: %s", c.status(2))
		}
		c.must(&fsm.MemberUp{ID: 2, Name: "nyc"})
		c.reporting(s, 2*time.Minute)
		if c.status(2) != fsm.StatusUp {
			t.Errorf("%s after it came back", c.status(2))
		}
	})
}

// No reports arrive while the cluster has no leader. A new leader must not count that time as silence of the members.
func TestNewLeaderDeclaresNobodyDownTooSoon(t *testing.T) {
	supervised(t, func(c *memoryLog, s *replica.Supervisor) {
		c.reporting(s, time.Minute)
		c.set(func() { c.follows = true })
		s.Report(c.report(2)) // from a member that wrongly treats this one as the leader
		time.Sleep(10 * time.Minute)
		c.taken()
		c.set(func() { c.follows = false })
		time.Sleep(25 * time.Second)
		c.reporting(s, 2*time.Minute)
		for _, e := range c.taken() {
			if _, ok := e.Command.(*fsm.MemberDown); ok {
				t.Error("declared down")
			}
		}
		if c.status(2) != fsm.StatusUp {
			t.Errorf("%s", c.status(2))
		}
	})
}

// Without a quorum, entries fail. Their reports must be kept for the next entry.
func TestReportsOutliveAFailedEntry(t *testing.T) {
	supervised(t, func(c *memoryLog, s *replica.Supervisor) {
		c.reporting(s, time.Minute)
		c.set(func() { c.fail = errors.New("no quorum") })
		c.reporting(s, 14*time.Second)
		c.taken()
		c.set(func() { c.fail = nil })
		time.Sleep(6 * time.Second)
		es := c.taken()
		if len(es) == 0 || len(es[0].Command.(*fsm.Health).Reports) != 2 {
			t.Errorf("%v", es)
		}
	})
}

func TestIdleClusterReportsSeldom(t *testing.T) {
	supervised(t, func(c *memoryLog, s *replica.Supervisor) {
		c.reporting(s, 2*time.Minute)
		c.taken()
		c.reporting(s, time.Hour)
		if n := len(c.taken()); n < 239 || n > 241 {
			t.Errorf("%d entries in an idle hour", n)
		}
		c.must(newPeer(1))
		c.taken()
		c.reporting(s, 6*time.Second)
		if len(c.taken()) == 0 {
			t.Error("no entry soon after a change")
		}
		c.reporting(s, time.Minute)
		if n := len(c.taken()); n > 5 {
			t.Errorf("%d entries in the minute after that", n)
		}
	})
}

// Fewer entries must neither delay the verdict on a member nor bring it forward, wherever between two of them it falls silent.
func TestSilenceInAnIdleCluster(t *testing.T) {
	for offset := time.Duration(0); offset < 20*time.Second; offset += 2 * time.Second {
		supervised(t, func(c *memoryLog, s *replica.Supervisor) {
			c.reporting(s, 2*time.Minute+offset)
			s.Report(c.report(2))
			began := time.Now()
			for status, least := range map[fsm.Status]time.Duration{fsm.StatusSuspect: 10 * time.Second, fsm.StatusDown: 30 * time.Second} {
				go func() {
					for c.status(2) != status && time.Since(began) < time.Minute {
						time.Sleep(100 * time.Millisecond)
					}
					if took := time.Since(began); took < least || took > least+5100*time.Millisecond {
						t.Errorf("silent from %v on: %s after %v", offset, status, took)
					}
				}()
			}
			time.Sleep(2 * time.Minute)
		})
	}
}

func TestNewsEndTheIdleness(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fsm.HealthReport)
		isNews bool
	}{
		"an endpoint is silent": {func(h *fsm.HealthReport) { h.Probes[0].Answered = 0 }, true},
		"a longer round trip":   {func(h *fsm.HealthReport) { h.Probes[0].RTT = 60_000 }, true},
		"load":                  {func(h *fsm.HealthReport) { h.Load = 300 }, true},
		"another session":       {func(h *fsm.HealthReport) { h.Sessions++ }, true},
		"noise":                 {func(h *fsm.HealthReport) { h.Load, h.RSS, h.Probes[0].RTT = 20, 1<<20, 21_000 }, false},
	} {
		supervised(t, func(log *memoryLog, s *replica.Supervisor) {
			report := func(d time.Duration, change func(*fsm.HealthReport)) {
				for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * time.Second) {
					h := log.report(2)
					h.Probes = []fsm.Probe{{Member: 1, Asked: 1, Answered: 1, RTT: 20_000}}
					change(&h)
					s.Report(h)
				}
			}
			unchanged := func(*fsm.HealthReport) {}
			report(2*time.Minute, unchanged)
			for log.taken(); len(log.taken()) == 0; {
				report(2*time.Second, unchanged)
			}
			report(6*time.Second, c.change)
			if isLogged := len(log.taken()) > 0; isLogged != c.isNews {
				t.Errorf("%s: logged within 6 s: %v", name, isLogged)
			}
		})
	}
}

func TestAMemberAloneReportsSeldom(t *testing.T) {
	supervised(t, func(c *memoryLog, _ *replica.Supervisor) {
		c.must(&fsm.MemberRemove{ID: 2, Force: true})
		c.taken()
		time.Sleep(time.Hour)
		if n := len(c.taken()); n < 59 || n > 61 {
			t.Errorf("%d entries in an hour", n)
		}
	})
}
