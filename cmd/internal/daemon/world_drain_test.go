package daemon

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A member visits each client every five seconds, so a second visit may come after peers.drain_at_stop.
func TestDrainHandsOffEachClientAtTheFirstVisit(t *testing.T) {
	const clients, oneVisit = 40, 7 * time.Second // with the time for the handoff and the stop
	inFleet(t, 1, []int{0, 0}, []int{0}, clients, func(f *twoRoots) {
		f.set("steering", "off")
		time.Sleep(2 * time.Minute) // after the start of a member, each visit decides again
		// The regular decisions about these clients are spread over their period of a minute.
		for range clients {
			f.simClient("1.14", 0, true)
			time.Sleep(time.Minute / clients)
		}
		time.Sleep(time.Minute)

		h, began := f.busiest(), time.Now()
		h.stop()
		if took := time.Since(began); took > oneVisit {
			t.Errorf("the stop took %v, want at most %v", took, oneVisit)
		}
		if slices.ContainsFunc(f.clients, func(g *simClient) bool { return f.owner(g.route(f.world)) == h }) {
			t.Error("a client still uses the member that has stopped")
		}
	})
}

func TestStopWaitsForADrainThatMakesProgress(t *testing.T) {
	const clients = 60
	inFleet(t, 1, []int{0, 0}, []int{0}, clients, func(f *twoRoots) {
		f.set("steering", "off")
		f.set("steering_moves_per_second", "1")
		time.Sleep(2 * time.Minute)
		for range clients {
			f.simClient("1.14", 0, true)
		}
		time.Sleep(time.Minute)

		h, began := f.busiest(), time.Now()
		h.stop()
		if took := time.Since(began); took < 15*time.Second {
			t.Errorf("the stop took only %v", took)
		}
		if slices.ContainsFunc(f.clients, func(g *simClient) bool { return f.owner(g.route(f.world)) == h }) {
			t.Error("a client still uses the member that has stopped")
		}
	})
}

// The drain takes ten minutes, and then the stop hangs.
func TestDrainExtendsTheTimeOfAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, draining, began := &Config{Peers: PeersConfig{DrainAtStop: 10 * time.Second}}, make(chan struct{}, 1), time.Now()
		var last string
		m := &member{draining: draining, notify: &notifier{send: func(state string) error { last = state; return nil }}}
		go func() {
			for left := 600; left > 0; left-- {
				time.Sleep(time.Second)
				m.reportDrain(left, 600)
			}
		}()
		stopped, stop := context.WithCancel(t.Context())
		stop()
		err := awaitStop(stopped, cfg, nil, draining)
		synctest.Wait()
		if took := time.Since(began); err == nil || took != 10*time.Minute+cfg.Peers.DrainAtStop+stopWithin {
			t.Errorf("after %v: %v", took, err)
		}
		if want := "EXTEND_TIMEOUT_USEC=30000000\nSTATUS=stopping: 1 of 600 devices are left to hand off"; last != want {
			t.Errorf("the service manager got %q, want %q", last, want)
		}
	})
}
