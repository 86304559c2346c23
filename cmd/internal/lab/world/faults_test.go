package world

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/wait"
)

var (
	worldSeed   = flag.Uint64("world.seed", 1, "seed of the random worlds; 0: another one each time")
	worldQuiet  = flag.Duration("world.quiet", 40*time.Minute, "virtual time that a device spends in low-bandwidth mode")
	worldCalm   = flag.Duration("world.calm", 10*time.Minute, "virtual time in which nothing happens")
	worldDeaths = flag.Int("world.deaths", 2, "how many leaders die")
	worldTime   = flag.Duration("world.time", 3*time.Minute, "virtual time that each random world runs with faults")
)

// TestPromisesInTrouble injects random faults into complete members, some of them overlapping. Meanwhile devices send requests and
// entries are written. The test checks the guarantees of the design throughout.
func TestPromisesInTrouble(t *testing.T) {
	for _, c := range []struct {
		name   string
		cities []int
	}{
		{"3 members in one place", []int{amsterdam, amsterdam, amsterdam}},
		{"5 members on 4 continents", []int{amsterdam, newYork, sanFrancisco, singapore, saoPaulo}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if len(c.cities) > 3 {
				long(t)
			}
			seed := *worldSeed
			if seed == 0 {
				seed = uint64(time.Now().UnixNano())
			}
			t.Logf("seed %d", seed)
			length := *worldTime
			if testing.Short() {
				length /= 3
			}
			inWorld(t, seed, len(c.cities), c.cities, func(w *world) {
				w.observe(2*time.Second, 500*time.Millisecond)
				time.Sleep(30 * time.Second)
				f := &faultInjector{w, rand.New(rand.NewPCG(seed, 2))}
				for begun := time.Now(); time.Since(begun) < length && !t.Failed(); {
					f.inject()
					healed := time.Now()
					w.settle()
					w.logEvent("healthy after %.1fs", time.Since(healed).Seconds())
					time.Sleep(passGrace + time.Duration(f.Int64N(int64(20*time.Second))))
					w.settle()
					w.check()
				}
				w.logEvent(w.summary())
			})
		})
	}
}

// faultInjector applies random faults to a world.
type faultInjector struct {
	w *world
	*rand.Rand
}

func (f *faultInjector) member() *host { return f.w.hosts[f.IntN(len(f.w.hosts))] }

func (f *faultInjector) two() (a, b *host) {
	for a, b = f.member(), f.member(); a == b; b = f.member() {
	}
	return a, b
}

// duration returns a random duration up to most, biased towards short ones.
func (f *faultInjector) duration(most time.Duration) time.Duration {
	d := most
	for range f.IntN(8) {
		d /= 2
	}
	return time.Duration(f.Int64N(int64(d)) + 1)
}

// inject applies a random fault, and then undoes it.
func (f *faultInjector) inject() {
	w := f.w
	if f.IntN(4) == 0 {
		share := 0.01 + 0.2*f.Float64()
		w.logEvent("%.0f %% of packets are lost", 100*share)
		end := w.checker.fault(lossy, -1, -1)
		w.setLoss(share)
		defer func() { w.setLoss(0); end() }()
	}
	d := f.duration(100 * time.Second)
	switch f.IntN(10) {
	case 0:
		f.kill(f.member(), d)
	case 1:
		f.kill(w.leader().host, d)
	case 2:
		f.killAll(d)
	case 3:
		h := f.member()
		w.logEvent("%s is stopped for %v", h.name, d)
		h.stop()
		time.Sleep(d)
		h.start()
	case 4:
		h := f.member()
		w.logEvent("%s is cut off from the others for %v", h.name, d)
		f.cuts(d, func(a, b *host) bool { return a == h || b == h })
	case 5:
		a, b := f.two()
		w.logEvent("nothing passes from %s to %s for %v", a.name, b.name, d)
		f.cuts(d, func(x, y *host) bool { return x == a && y == b })
	case 6:
		a, b := f.two()
		w.logEvent("nothing passes between %s and %s for %v", a.name, b.name, d)
		f.cuts(d, func(x, y *host) bool { return x == a && y == b || x == b && y == a })
	case 7:
		w.logEvent("nothing passes between any two for %v", d)
		f.cuts(d, func(_, _ *host) bool { return true })
	case 8:
		h := f.member()
		d = min(d, 13*time.Second)
		w.logEvent("%s stalls for %v", h.name, d)
		end := w.checker.fault(stalled, h.number, -1)
		w.stall(h, d)
		end()
	case 9:
		f.loseLog(f.member(), d)
	}
}

// loseLog deletes a member's log, restarts the member, and readmits it as an operator would.
func (f *faultInjector) loseLog(h *host, d time.Duration) {
	w := f.w
	w.logEvent("%s loses its log, and is away for %v", h.name, d)
	h.kill()
	if err := os.RemoveAll(filepath.Join(h.dir, datadir.DirRaft)); err != nil {
		w.Fatal(err)
	}
	if o := f.member(); o != h && f.IntN(2) == 0 {
		w.logEvent("and %s is killed", o.name)
		o.kill()
		if len(w.hosts) > 3 {
			defer o.start()
		} else {
			time.Sleep(d)
			o.start()
		}
	}
	time.Sleep(d)
	ctx, stop := context.WithCancel(context.Background())
	var operator sync.WaitGroup
	operator.Go(func() {
		for lastErr := ""; wait.For(ctx, time.Second); {
			l := w.leads()
			if l == nil {
				continue
			}
			if _, err := l.Cluster.ReadmitMember(ctx, h.name); err != nil && err.Error() != lastErr {
				lastErr = err.Error()
				w.logEvent("%s", lastErr)
			}
		}
	})
	h.start()
	stop()
	operator.Wait()
}

func (f *faultInjector) kill(h *host, d time.Duration) {
	f.w.logEvent("%s is killed for %v", h.name, d)
	h.kill()
	if f.IntN(3) == 0 { // sometimes kill a second member, too
		if o := f.member(); o != h {
			time.Sleep(d / 3)
			f.w.logEvent("and %s", o.name)
			o.kill()
			defer o.start()
		}
	}
	time.Sleep(d)
	h.start()
}

// killAll simulates a power cut.
func (f *faultInjector) killAll(d time.Duration) {
	f.w.logEvent("all are killed, for up to %v", d)
	for _, h := range f.w.hosts {
		h.kill()
	}
	for _, i := range f.Perm(len(f.w.hosts)) {
		time.Sleep(time.Duration(f.Int64N(int64(d))) / time.Duration(len(f.w.hosts)))
		f.w.hosts[i].start()
	}
}

// cuts cuts all links for which what returns true, and restores them after d.
func (f *faultInjector) cuts(d time.Duration, what func(from, to *host) bool) {
	var ends []func()
	for _, a := range f.w.hosts {
		for _, b := range f.w.hosts {
			if a == b || !what(a, b) {
				continue
			}
			f.w.cut(a, b, true)
			ends = append(ends, f.w.checker.fault(cutOff, a.number, b.number), func() { f.w.cut(a, b, false) })
		}
	}
	time.Sleep(d)
	for _, end := range ends {
		end()
	}
}
