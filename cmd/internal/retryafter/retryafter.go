// Package retryafter reads the header Retry-After of HTTP servers.
package retryafter

import (
	"net/http"
	"strconv"
	"time"
)

// Pause returns the pause that a response asks for, or 0. The limit keeps a wrong header from stopping a client for good.
func Pause(h http.Header, now time.Time, limit time.Duration) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && seconds > 0 { // Discord sends fractions
		return time.Duration(min(seconds, limit.Seconds()) * float64(time.Second))
	}
	at, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	if date, err := http.ParseTime(h.Get("Date")); err == nil { // the clocks may differ
		now = date
	}
	return min(max(at.Sub(now), 0), limit)
}
