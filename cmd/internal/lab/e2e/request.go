package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
)

// api is one of the two HTTP APIs of a member.
type api string

const (
	adminAPI    api = "admin"
	frontEndAPI api = "front end"
)

// jsonObject is the body of a request, or a part of it.
type jsonObject = map[string]any

// request is an HTTP request. The checker does not use rootd's own client for it, which might retry or hide a part of the answer.
type request struct {
	api          api
	method, path string
	body         any                          // nil, text, or a value for JSON
	parse        func([]byte) (record, error) // reads the object from a 2xx answer; nil: the answer does not show it
}

// response is an HTTP response.
type response struct {
	status int
	stale  bool // the member cannot confirm that its state is current
	body   []byte
}

func (r response) succeeded() bool { return r.status/100 == 2 }
func (r response) refused() bool   { return r.status/100 == 4 }

// reason returns the message in the error of either API.
func (r response) reason() string {
	var body struct{ Why, Description string }
	_ = json.Unmarshal(r.body, &body) // some errors have no body
	return body.Why + body.Description
}

// namedOutcome returns what a server error of the admin API states about the change.
func (r response) namedOutcome() outcome {
	var body struct{ Outcome string }
	_ = json.Unmarshal(r.body, &body) // an error without a body names no outcome
	switch body.Outcome {
	case "":
		return failed
	case "made":
		return done
	}
	return unknown
}

// endpoint is the two APIs of one member.
type endpoint struct {
	member     string
	token      string
	transports map[api]*http.Transport
}

// errNotSent marks a request that cannot have reached the member.
var errNotSent = errors.New("not sent")

func newEndpoint(member, socket, frontEnd, token string) *endpoint {
	transport := func(network, address string) *http.Transport {
		dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, errors.Join(errNotSent, err)
			}
			return conn, nil
		}
		return &http.Transport{DialContext: dial, MaxIdleConnsPerHost: clientCount}
	}
	transports := map[api]*http.Transport{adminAPI: transport("unix", socket), frontEndAPI: transport("tcp", frontEnd)}
	return &endpoint{member: member, token: token, transports: transports}
}

func (e *endpoint) close() {
	for _, t := range e.transports {
		t.CloseIdleConnections()
	}
}

// send sends a request, with an idempotency key unless that is empty. After an error the response is zero.
func (e *endpoint) send(ctx context.Context, q *request, key string) (response, error) {
	var body []byte
	var err error
	if text, ok := q.body.(string); ok {
		body = []byte(text)
	} else if q.body != nil {
		if body, err = json.Marshal(q.body); err != nil {
			return response{}, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, q.method, "http://localhost"+q.path, bytes.NewReader(body))
	if err != nil {
		return response{}, err
	}
	if q.api == frontEndAPI {
		req.Header.Set("X-ZT1-Auth", e.token)
	}
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	resp, err := e.transports[q.api].RoundTrip(req)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil {
		return response{}, err
	}
	return response{status: resp.StatusCode, stale: len(resp.Header.Values("Rootd-Stale")) > 0, body: body}, nil
}
