package world

import (
	"slices"
	"testing"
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
