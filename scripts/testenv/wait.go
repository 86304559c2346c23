package testenv

import "time"

// Waiter polls for a state, in real time or in a bubble of testing/synctest.
type Waiter struct {
	Limit time.Duration // after which it gives up
	Pause time.Duration // between two tries
}

// Eventually waits for a state in the test's own process. The limit is far longer than such a state takes on a busy machine.
func Eventually(t TB, what string, met func() bool) {
	t.Helper()
	Waiter{Limit: time.Minute, Pause: 2 * time.Millisecond}.Until(t, what, met)
}

// Poll calls met until it returns true. It returns false if the limit passes first.
func (w Waiter) Poll(met func() bool) bool {
	end := time.Now().Add(w.Limit)
	for !met() {
		if time.Now().After(end) {
			return false
		}
		<-time.After(w.Pause)
	}
	return true
}

// Until calls met until it returns true. It ends the test if the limit passes first.
func (w Waiter) Until(t TB, what string, met func() bool) {
	t.Helper()
	if !w.Poll(met) {
		t.Fatalf("timed out after %v: %s", w.Limit, what)
	}
}

// NoError calls try until it returns nil. It ends the test with the last error if the limit passes first.
func (w Waiter) NoError(t TB, try func() error) {
	t.Helper()
	var err error
	succeeds := func() bool {
		err = try()
		return err == nil
	}
	if !w.Poll(succeeds) {
		t.Fatalf("timed out after %v: %v", w.Limit, err)
	}
}
