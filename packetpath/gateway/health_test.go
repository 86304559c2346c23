package gateway

import (
	"testing"
	"time"
)

func TestHoldDownGrows(t *testing.T) {
	var now int64
	h := Health{}.afterAnswer(now)
	holdDown := func(upFor time.Duration) time.Duration {
		now += upFor.Milliseconds()
		began := now
		for h = h.afterFailure(now).afterAnswer(now); h.State != Up; h = h.afterAnswer(now) {
			now += 1000
		}
		return time.Duration(now-began) * time.Millisecond
	}
	for _, minutes := range []int{1, 2, 4, 8, 16, 32, 32} {
		if got := holdDown(time.Minute); got != time.Duration(minutes)*time.Minute {
			t.Errorf("got a hold-down of %v, want %d minutes", got, minutes)
		}
	}
	if got := holdDown(time.Hour); got != time.Minute {
		t.Errorf("after a good hour, the hold-down is %v", got)
	}
}
