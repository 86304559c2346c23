package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestLoopsWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, late := range []time.Duration{0, time.Nanosecond, 333 * time.Millisecond, 999 * time.Millisecond} {
			for _, period := range []time.Duration{100 * time.Millisecond, time.Second, 5 * time.Second} {
				time.Sleep(late)
				began := time.Now()
				Tick(t.Context(), period)
				if took := time.Since(began); took <= 0 || took > period || time.Now().UnixNano()%int64(period) != 0 {
					t.Errorf("a tick of %v came after %v, at %v", period, took, time.Now())
				}
			}
		}
	})
}

func TestTickAfter(t *testing.T) {
	const ms = time.Millisecond
	for wokenAfter, want := range map[time.Duration]time.Duration{0: 200 * ms, 450 * ms: 600 * ms, time.Hour: Rest} {
		synctest.Test(t, func(t *testing.T) {
			Tick(t.Context(), Rest)
			began := time.Now()
			woken, cancel := context.WithTimeout(t.Context(), wokenAfter)
			defer cancel()
			if !TickAfter(t.Context(), woken.Done(), 200*ms) || time.Since(began) != want {
				t.Errorf("woken after %v: it returned after %v, want %v", wokenAfter, time.Since(began), want)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) { // in real time, the call could meet its tick
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if TickAfter(ended, nil, Rest) {
			t.Error("it goes on after the end of its context")
		}
	})
}
