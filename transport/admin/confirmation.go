package admin

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"
)

// A confirmation of the state costs a round trip to the quorum. After one, the state shows every change that was acknowledged before it
// began, and a member's state never goes back. So one confirmation is enough for all parts of a request, and for all requests of a
// command that go to the same process.

// confirmedHeader is in the answer to a request whose state was confirmed. It names the server, and a client may send it back.
const confirmedHeader = "Rootd-Confirmed"

// confirmedFor is how long a confirmation is reused. Without a limit, a long request or command would not notice the loss of the quorum.
const confirmedFor = 2 * time.Second

// confirmation has the time at which the state was last confirmed. Any goroutine may use it.
type confirmation struct {
	at     atomic.Pointer[time.Time]
	waited atomic.Int64 // see [WaitedForQuorum]
}

func (c *confirmation) holds() bool {
	at := c.at.Load()
	return at != nil && time.Since(*at) < confirmedFor
}

type confirmationKey struct{}

// confirmationOf returns the confirmation of a request, or a new one that has no effect.
func confirmationOf(ctx context.Context) *confirmation {
	if c, ok := ctx.Value(confirmationKey{}).(*confirmation); ok {
		return c
	}
	return new(confirmation)
}

// ShareConfirmation returns a request whose parts share one confirmation: see [ConfirmOnce]. Each layer that serves it may call this.
func ShareConfirmation(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), confirmationKey{}, confirmationOf(r.Context())))
}

// ConfirmOnce calls confirm, unless that has just succeeded for the same request. A source calls it in [Syncer.Staleness] and
// [Committer.Confirm].
func ConfirmOnce(ctx context.Context, confirm func(context.Context) error) error {
	c := confirmationOf(ctx)
	if c.holds() {
		return nil
	}
	began := time.Now()
	err := confirm(ctx)
	c.waited.Add(int64(time.Since(began)))
	if err == nil {
		c.at.Store(new(time.Now()))
	}
	return err
}

// WaitedForQuorum returns how long a request has spent in [ConfirmOnce]. Work that must answer in a fixed time has that much less.
func WaitedForQuorum(ctx context.Context) time.Duration {
	return time.Duration(confirmationOf(ctx).waited.Load())
}

// shareConfirmation lets a request begin with the server's last confirmation, if its client has had a confirmed answer from this server.
func (s *Server) shareConfirmation(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		req = ShareConfirmation(req)
		if req.Header.Get(confirmedHeader) == s.id && s.confirmed.holds() {
			confirmationOf(req.Context()).at.Store(s.confirmed.at.Load())
		}
		next(w, req)
	}
}

// offerConfirmation marks the answer to a request whose state was confirmed.
func (s *Server) offerConfirmation(w http.ResponseWriter, req *http.Request) {
	if c := confirmationOf(req.Context()); c.holds() {
		s.confirmed.at.Store(c.at.Load())
		w.Header().Set(confirmedHeader, s.id)
	}
}
