package webhook

import (
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/wait"
)

const (
	firstRetry, longestRetry = 5 * time.Second, 10 * time.Minute
	giveUpAfter              = 6 * time.Hour // unless the hook has another time
	latestGiveUp             = 7 * 24 * time.Hour
)

// backoff is when something that has failed gets its next try.
type backoff struct {
	at    time.Time
	pause time.Duration
}

// after returns the backoff after another failure. The jitter keeps many clusters from calling a recovering server at once.
func (b backoff) after(now time.Time, atLeast time.Duration) backoff {
	pause := wait.Backoff{First: firstRetry, Max: longestRetry}.Next(b.pause)
	jitter := rand.N(pause / 10) //nolint:gosec // not a secret
	return backoff{now.Add(max(pause, atLeast) + jitter), pause}
}

// schedule has the retries of one hook. While its server is down or busy, all events wait, and keep their order. An event that the server
// refuses waits alone.
type schedule struct {
	server  backoff
	refused map[string]backoff // by the ID of the event
	noted   bool               // a failure is in the log
}

// next returns the oldest event of a hook that is due, or nil.
func (s *schedule) next(events []records.Event, hook string, now time.Time) *records.Event {
	maps.DeleteFunc(s.refused, func(id string, _ backoff) bool {
		return !slices.ContainsFunc(events, func(e records.Event) bool { return e.ID == id && slices.Contains(e.For, hook) })
	})
	if now.Before(s.server.at) {
		return nil
	}
	for i := range events {
		if e := &events[i]; slices.Contains(e.For, hook) && !now.Before(s.refused[e.ID].at) {
			return e
		}
	}
	return nil
}

func (s *schedule) taken(e *records.Event) {
	s.server = backoff{}
	delete(s.refused, e.ID)
}

func (s *schedule) failed(e *records.Event, failure error, now time.Time) {
	r, answered := errors.AsType[*refusal](failure)
	switch {
	case !answered:
		s.server = s.server.after(now, 0)
	case r.concernsAll():
		s.server = s.server.after(now, r.retryAfter)
	default:
		if s.refused == nil {
			s.refused = map[string]backoff{}
		}
		s.server, s.refused[e.ID] = backoff{}, s.refused[e.ID].after(now, 0)
	}
}

// concernsAll reports whether the server would refuse any other event, too.
func (r *refusal) concernsAll() bool {
	return r.retryAfter > 0 || slices.Contains([]int{
		http.StatusGone, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout,
	}, r.status)
}

func isGone(failure error) bool {
	r, answered := errors.AsType[*refusal](failure)
	return answered && r.status == http.StatusGone
}
