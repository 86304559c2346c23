package wait

import (
	"context"
	"sync"
)

// Signal wakes the goroutines that wait for a state. The zero value is ready, and any goroutine may use it.
type Signal struct {
	mu   sync.Mutex
	next chan struct{} // nil while no goroutine waits
}

// Notify wakes all waiting goroutines. Call it after the state has changed. It never waits.
func (s *Signal) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil {
		close(s.next)
		s.next = nil
	}
}

// Next returns a channel that the next Notify closes. Call it before reading the state, so that no change is missed.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil {
		s.next = make(chan struct{})
	}
	return s.next
}

// Until calls done now and after each Notify, until it returns true. It returns false if ctx ended before that.
func (s *Signal) Until(ctx context.Context, done func() bool) bool {
	for {
		changed := s.Next()
		if done() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
