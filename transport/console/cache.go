package console

import (
	"context"
	"sync"
	"time"
)

// cached holds the result of a slow call, such as a scan of all peers. Pages get the last result and do not wait for a new one.
type cached[T any] struct {
	ask        func(context.Context) (T, error)
	background context.Context // of the server

	mu      sync.Mutex // guards the following fields
	value   T
	at      time.Time // of the last answer
	took    time.Duration
	pending chan struct{} // closed when the running call returns; nil: none is running
}

const (
	freshFor = 3 * time.Second
	firstFor = 2 * time.Second // how long a page waits for the first answer
	oldAfter = 20 * time.Second
)

// get returns a result that is some seconds old, or the zero value if there is none yet. Slower calls are cached longer.
func (c *cached[T]) get(ctx context.Context) T {
	c.mu.Lock()
	if c.pending == nil && time.Since(c.at) > freshFor+20*c.took && c.background.Err() == nil {
		c.pending = make(chan struct{})
		go c.renew(c.pending)
	}
	first, pending := c.at.IsZero(), c.pending
	c.mu.Unlock()
	if first {
		select {
		case <-pending:
		case <-time.After(firstFor):
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.value
}

// recent is like get, but never returns a result from before the last pause in its use.
func (c *cached[T]) recent(ctx context.Context) T {
	c.mu.Lock()
	if c.pending == nil && time.Since(c.at) > oldAfter+20*c.took {
		var none T
		c.value, c.at = none, time.Time{}
	}
	c.mu.Unlock()
	return c.get(ctx)
}

func (c *cached[T]) renew(done chan struct{}) {
	defer close(done)
	began := time.Now()
	v, err := c.ask(c.background)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending = nil; err == nil {
		c.value = v
	}
	c.at = time.Now()
	c.took = c.at.Sub(began)
}
