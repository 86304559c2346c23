package admin

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
)

// Operators is implemented by a [Source] that lets people and tools use the admin API from other machines, with a certificate.
type Operators interface {
	Operators(ctx context.Context) ([]Operator, error)
	// CreateOperator signs the certificate of an operator. It refuses requests from other machines, see [CallerOf].
	CreateOperator(ctx context.Context, r OperatorRequest) (*NewOperator, error)
	// RevokeOperator revokes all certificates with a name and returns them.
	RevokeOperator(ctx context.Context, name string) ([]Operator, error)
}

// Operator may use the admin API from other machines.
type Operator struct {
	Name     string    `json:"name"`
	Key      string    `json:"key"` // SHA-256 of the public key, hexadecimal
	Expires  time.Time `json:"expires"`
	ReadOnly bool      `json:"read_only"`
}

// OperatorRequest describes the certificate to sign.
type OperatorRequest struct {
	Name     string `json:"name"`
	Request  []byte `json:"request" limit:"4096"` // certificate request (DER) of the operator's key
	Life     int64  `json:"life_seconds"`         // 0 = a day
	ReadOnly bool   `json:"read_only"`
}

// NewOperator is a certificate that was just signed.
type NewOperator struct {
	Operator
	Chain     []byte   `json:"chain"`     // PEM
	CAs       []byte   `json:"cas"`       // PEM, to verify members
	Addresses []string `json:"addresses"` // of members
}

// Caller is the operator behind a request from another machine.
type Caller struct {
	Name       string
	ReadOnly   bool
	Credential Credential
}

type callerKey struct{}

// WithCaller returns a context for the requests of an operator, from another machine or from the web console.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the operator behind a request. It returns false for a request through the unix socket.
func CallerOf(ctx context.Context) (Caller, bool) {
	c, ok := ctx.Value(callerKey{}).(Caller)
	return c, ok
}

type connKey struct{}

// RunRemote is [Server.Run] for connections from other machines. For each request, identify returns the operator behind the
// connection, or false to refuse it.
func (s *Server) RunRemote(ctx context.Context, l net.Listener, identify func(net.Conn) (Caller, bool)) error {
	return s.serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, _ := r.Context().Value(connKey{}).(net.Conn)
		caller, ok := identify(c)
		what := r.Method + " " + r.URL.Path
		switch {
		case !ok:
			s.fail(w, &Error{Status: http.StatusForbidden, What: what, Why: "this certificate does not belong to an operator, or was revoked", Hint: "create one on a server: rootctl operator create"})
			return
		case caller.ReadOnly && !OnlyReads(r):
			s.fail(w, &Error{Status: http.StatusForbidden, What: what, Why: "operator " + caller.Name + " has read-only access", Hint: "create one with write access on a server: rootctl operator create, without --read-only"})
			return
		case !OnlyReads(r):
			s.log.Info("change requested by an operator", "name", caller.Name, "source", r.RemoteAddr, "request", what)
		}
		s.mux.ServeHTTP(w, r.WithContext(WithCaller(r.Context(), caller)))
	}), func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) })
}

var (
	operators      = plain("GET /v1/operators", "list operators", "Who may use this API from other machines", Operators.Operators).in("operators")
	createOperator = value("POST /v1/operators", "create operator", "Sign an operator's certificate; only on the unix socket",
		Operators.CreateOperator)
	revokeOperator = value("DELETE /v1/operators/{name}", "revoke operator {name}", "Revoke all certificates of an operator, and return them",
		Operators.RevokeOperator).in("operators")

	_ Operators = (*Client)(nil)
)

func (c *Client) Operators(ctx context.Context) ([]Operator, error) {
	return operators.do(ctx, c, &none{})
}

func (c *Client) CreateOperator(ctx context.Context, r OperatorRequest) (*NewOperator, error) {
	return createOperator.do(ctx, c, &r)
}

func (c *Client) RevokeOperator(ctx context.Context, name string) ([]Operator, error) {
	return revokeOperator.do(ctx, c, &name)
}

// NewRemoteClient returns a client for the member at an address. The function dial connects to it.
func NewRemoteClient(address string, dial func(context.Context) (net.Conn, error)) *Client {
	c := &Client{socket: address, remote: true}
	c.http.Transport = &http.Transport{
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		DisableCompression: true,
		MaxIdleConns:       2,
		IdleConnTimeout:    30 * time.Second,
	}
	return c
}

// unreachableRemote explains why a member on another machine does not answer.
func (c *Client) unreachableRemote(err error) error {
	e := &Error{What: "cannot reach the server at " + c.socket, Why: err.Error(), Hint: "check that it runs, and that TCP port " + portOf(c.socket) + " is open from here; or use another server"}
	if u, ok := err.(*url.Error); ok { //nolint:errorlint // it is always the outermost
		e.Why = u.Err.Error()
	}
	if p, ok := errors.AsType[*pki.Error](err); ok {
		e.Hint = cmp.Or(p.Hint, e.Hint)
	} else if errors.Is(err, mux.ErrNotServed) {
		e.Hint = "that server may run an older version of rootd"
	}
	return e
}

func portOf(address string) string {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return "of " + address
	}
	return port
}
