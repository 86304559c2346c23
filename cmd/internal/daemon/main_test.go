package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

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
