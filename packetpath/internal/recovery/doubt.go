package recovery

import "github.com/rootd/rootd/packetpath/internal/timing"

// TestedPath is what is known of a path that is in doubt.
type TestedPath struct {
	HeardMs, RTT int64
	Needed       int // unanswered ECHOs that show a failure, by the loss that the device has had
	// IsMoot is set if no verdict is needed or possible: the device is leaving, or the member may have lost the answer itself.
	IsMoot      bool
	IsOldClient bool // it answers one ECHO a second
	ManySilent  bool // see [Silence]
}

// TestOrder is the next step in the test of a path.
type TestOrder uint8

// The steps of a test. The zero value is to wait.
const (
	Echo   TestOrder = iota + 1 // send an ECHO that revives no path
	Passed                      // the device has answered
	Broken                      // it has not
)

// test finds out whether a path works.
type test struct {
	sinceMs int64 // 0: none runs
	dueMs   int64
	echoes  int
}

func (t *test) begin(now int64) {
	if t.sinceMs == 0 {
		*t = test{sinceMs: now, dueMs: now}
	}
}

func (t *test) advance(p *TestedPath, o *Orders, now int64) (order TestOrder) {
	switch {
	case t.sinceMs == 0:
		return 0
	case now < t.dueMs: // the answer may still come
	case t.echoes > 0 && p.HeardMs >= t.sinceMs:
		t.sinceMs = 0
		return Passed
	case p.IsMoot:
		t.sinceMs = 0
		return 0
	case t.echoes < p.Needed, p.ManySilent && now-t.sinceMs < Patience:
		t.echoes++
		order, t.dueMs = Echo, now+t.patience(p)
	default:
		t.sinceMs = 0
		return Broken
	}
	o.lookAt(t.dueMs)
	return order
}

// patience returns how long the answer to the last ECHO may take.
func (t *test) patience(p *TestedPath) int64 {
	least := int64(timing.EchoEvery)
	switch {
	case p.IsOldClient:
		least = timing.OldEchoEvery
	case p.ManySilent && t.echoes >= p.Needed: // a member that is short of CPU must not add to its load
		least = RetryAfter
	}
	return max(least, 2*p.RTT)
}
