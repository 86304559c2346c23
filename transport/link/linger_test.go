package link_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/transport/link"
)

func TestNotificationLingers(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		cannotPack bool
		pause      time.Duration // since the notification before
		count      int
		length     int
		relayAfter time.Duration

		beforeRelay, datagrams int
	}{
		"it leaves with a packet of another sender": {pause: 10 * ms, count: 1, length: 30, relayAfter: 4 * ms, datagrams: 1},
		"so do several":                 {pause: 10 * ms, count: 8, length: 32, relayAfter: 4 * ms, datagrams: 1},
		"no packet comes in time":       {pause: 10 * ms, count: 3, length: 30, relayAfter: 5 * ms, beforeRelay: 3, datagrams: 2},
		"the link is not busy":          {pause: 50 * ms, count: 1, length: 30, beforeRelay: 1, datagrams: 2},
		"there is no room for the last": {pause: 10 * ms, count: 9, length: 30, beforeRelay: 1, datagrams: 2},
		"it is too long":                {pause: 10 * ms, count: 1, length: 33, beforeRelay: 1, datagrams: 2},
		"below the feature level":       {cannotPack: true, pause: 10 * ms, count: 1, length: 30, beforeRelay: 1, datagrams: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWired(t, 16)
				w.packs = !c.cannotPack
				notifier, relayer := w.a.NewSender(), w.a.NewSender()
				notify := func(count int) {
					for range count {
						if err := notifier.NotifySoon(2, 9, make([]byte, c.length)); err != nil {
							t.Fatal(err)
						}
					}
					notifier.Flush()
				}
				datagrams, heard := 0, 0
				deliverAfter := func(d time.Duration) {
					synctest.Sleep(d)
					datagrams += w.out.n
					w.deliver()
				}
				notify(1)
				deliverAfter(c.pause)

				datagrams = 0
				w.hear = func(kind byte, body []byte) {
					if heard++; kind != 9 || len(body) != c.length {
						t.Errorf("a notification of kind %d with %d bytes", kind, len(body))
					}
				}
				notify(c.count)
				deliverAfter(c.relayAfter)
				if heard != c.beforeRelay {
					t.Errorf("%d notifications have come before the packet, want %d", heard, c.beforeRelay)
				}
				if err := relayer.Send(2, 7, make([]byte, 100)); err != nil {
					t.Fatal(err)
				}
				relayer.Flush()
				deliverAfter(time.Second)
				if heard != c.count || w.inbound != 1 || datagrams != c.datagrams {
					t.Errorf("%d notifications and %d packets in %d datagrams, want %d and 1 in %d", heard, w.inbound, datagrams, c.count, c.datagrams)
				}
			})
		})
	}
}

func TestLingeringAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWired(t, 16)
		w.packs = true
		heard := 0
		w.hear = func(byte, []byte) { heard++ }
		s, body, packet := w.a.NewSender(), make([]byte, 30), make([]byte, 100)
		const runs = 100
		allocations := testing.AllocsPerRun(runs, func() {
			if err := errors.Join(s.NotifySoon(2, 9, body), s.Send(2, 7, packet)); err != nil {
				t.Fatal(err)
			}
			s.Flush()
			w.deliver()
		})
		if allocations != 0 || heard != runs+1 {
			t.Errorf("%v allocations, and %d notifications have come, want %d", allocations, heard, runs+1)
		}
	})
}

// Senders and the timer compete for the notifications that wait.
func TestEachLingeringNotificationArrivesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{Packs: func() bool { return true }})
		defer m.stop()
		const senders, steps = 4, 200
		var want []string
		var running sync.WaitGroup
		for sender := range senders {
			for step := range steps {
				want = append(want, fmt.Sprintf("1 9 %d/%d", sender, step))
			}
			running.Go(func() {
				random, s := rand.New(rand.NewPCG(uint64(sender), 1)), a.NewSender()
				for step := range steps {
					err := s.NotifySoon(2, 9, fmt.Appendf(nil, "%d/%d", sender, step))
					if random.IntN(3) == 0 {
						err = errors.Join(err, s.Send(2, 7, make([]byte, 100)))
					}
					if err != nil {
						t.Error(err)
					}
					s.Flush()
					time.Sleep(time.Duration(random.IntN(8)) * time.Millisecond)
				}
			})
		}
		running.Wait()
		synctest.Sleep(5 * time.Millisecond)
		if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(b.notified))); diff != "" {
			t.Errorf("(-sent +arrived):\n%s", diff)
		}
	})
}
