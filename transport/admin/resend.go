package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

type idempotencyKey struct{}

// WithIdempotencyKey returns a context in which a [Client] sends one change with this key, for example to several members in turn.
// Without it, the client chooses a key for each change.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, idempotencyKey{}, key)
}

func setIdempotencyKey(req *http.Request) {
	if key, ok := req.Context().Value(idempotencyKey{}).(string); ok && req.Method != http.MethodGet {
		// Under its canonical name, net/http would repeat the request by itself, also to a rootd that ignores the key.
		req.Header[strings.ToLower(IdempotencyHeader)] = []string{key}
	}
}

const (
	// resendWithin is how long a client tries to learn the outcome of a change after its connection broke. A restart takes less.
	resendWithin = 5 * time.Second
	resendEvery  = 250 * time.Millisecond

	keysLevel = 4 // the feature level from which a cluster remembers idempotency keys
)

// change sends a change with an idempotency key. If the answer is lost, it sends the change again, or reports that the outcome is unknown.
func (c *Client) change(ctx context.Context, repeatable bool, send func(context.Context) error) error {
	if ctx.Value(idempotencyKey{}) == nil {
		ctx = WithIdempotencyKey(ctx, rand.Text())
	}
	var connected atomic.Bool
	err := send(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}))
	lost, ok := errors.AsType[*Error](err)
	if !ok || lost.Status != 0 || !connected.Load() {
		return err
	}
	if repeatable && c.remembersKeys(ctx) {
		err = send(ctx)
		if !Elsewhere(err) {
			return err
		}
	}
	return lost.withOutcome(OutcomeUnknown)
}

// remembersKeys waits until rootd answers again, and reports whether it is safe to repeat a change.
func (c *Client) remembersKeys(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, resendWithin)
	defer cancel()
	for {
		settings, err := c.Settings(ctx)
		if !Elsewhere(err) {
			return slices.ContainsFunc(settings, func(s Setting) bool {
				level, _ := strconv.Atoi(s.Value) // other settings need not be numbers
				return s.Key == "feature_level" && level >= keysLevel
			})
		}
		if !wait.For(ctx, resendEvery) {
			return false
		}
	}
}
