package world

import (
	"errors"
	"net/http"
	"sync/atomic"
)

// web passes the requests of members to the server that a test has set.
type web struct {
	server atomic.Pointer[http.RoundTripper]
}

func (w *web) RoundTrip(q *http.Request) (*http.Response, error) {
	server := w.server.Load()
	if server == nil { // the data of a release has a webhook
		return nil, errors.New("this world has no web server")
	}
	return (*server).RoundTrip(q)
}
