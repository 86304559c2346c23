package rootctl

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	watchEvery = 100 * time.Millisecond
	watchWait  = 300 * time.Millisecond // for an answer
	watchDeaf  = 5 * time.Second        // a longer silence means down; a busy machine causes shorter ones
)

// watcher probes members as clients do: it keeps sending HELLOs to each endpoint. A member is down if its port is closed or it does not
// answer for watchDeaf. Two members must never be down at once.
type watcher struct {
	mu      sync.Mutex // guards the following
	down    map[string]time.Time
	hellos  int
	answers int
	downs   int
	longest time.Duration
	both    []string // one message for each time that two members were down
}

// watch probes members until stop is called. stop returns a summary.
func watch(t *testing.T, root vl1.Identity, members []*procs.Member) (stop func() string) {
	t.Helper()
	ids, err := identities()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	w := &watcher{down: map[string]time.Time{}}
	var wg sync.WaitGroup
	for i, m := range members {
		name, at := m.Args[1], m.UDP.String()
		self := devicetest.New(t, ids[i%len(ids)], root)
		self.Version = devicetest.Version{Protocol: 11}
		// The first answer waits for identity validation, which has a low priority.
		testenv.Waiter{Limit: time.Minute, Pause: watchEvery}.Poll(func() bool { return w.hello(self, at) == nil })
		wg.Go(func() { w.look(ctx, self, name, at) })
	}
	var once sync.Once
	stop = func() string {
		cancel()
		wg.Wait()
		once.Do(func() {
			for _, what := range w.both {
				t.Error(what)
			}
		})
		return fmt.Sprintf("%d HELLOs, %d answers, members were down %d times, for %s at most, never two at once", w.hellos, w.answers, w.downs, w.longest.Round(time.Millisecond))
	}
	t.Cleanup(func() { stop() })
	return stop
}

func (w *watcher) look(ctx context.Context, self *devicetest.Device, name, at string) {
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	last := time.Now() // time of the last answer
	for {
		asked := time.Now()
		err := w.hello(self, at)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			last = asked
		}
		w.saw(name, asked, err == nil, errors.Is(err, syscall.ECONNREFUSED) || time.Since(last) > watchDeaf)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// saw records the result of a HELLO. One timeout proves nothing: a root answers only one HELLO per second and client.
func (w *watcher) saw(name string, asked time.Time, answered, down bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hellos++
	since, was := w.down[name]
	switch {
	case answered:
		w.answers++
		if was {
			w.longest = max(w.longest, time.Since(since))
			delete(w.down, name)
		}
	case down && !was:
		w.down[name] = asked
		w.downs++
		if len(w.down) > 1 {
			var all []string
			for m, since := range w.down {
				all = append(all, fmt.Sprintf("%s since %s", m, since.Format("15:04:05.000")))
			}
			w.both = append(w.both, "two members are down: "+strings.Join(all, ", "))
		}
	}
}

// hello sends one HELLO and waits for the answer.
func (w *watcher) hello(self *devicetest.Device, at string) error {
	conn, err := net.Dial("udp", at)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.Write(self.Hello(netip.AddrPort{})); err != nil {
		return err
	}
	_ = conn.SetReadDeadline(time.Now().Add(watchWait))
	_, err = conn.Read(make([]byte, vl1.MaxPacket))
	return err
}
