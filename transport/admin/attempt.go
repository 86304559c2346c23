package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
)

// Committer is implemented by a [Source] whose changes go through a replicated log.
type Committer interface {
	// Confirm returns when this member has every change that was acknowledged before, so that it may decide from its own state. It waits
	// some seconds for a leader. Its error begins with what.
	Confirm(ctx context.Context, what string) error
	// Once calls run so that all requests with one key change something at most once, and returns the first reply to any of them. ctx has
	// an [Attempt].
	Once(ctx context.Context, what string, q *KeyedRequest, run RunFunc) (Reply, error)
}

// RunFunc makes a change and returns the reply.
type RunFunc func(context.Context) Reply

// KeyedRequest identifies a request with an idempotency key.
type KeyedRequest struct {
	Caller      string // keys of different callers are independent
	Credential  string // the ID of the caller's [Credential], because a new one can have the name of a revoked one; "": it has none
	Key         string
	Fingerprint []byte // a hash of everything else in the request
}

// Reply is the HTTP answer to a change.
type Reply struct {
	Status   int
	Body     []byte // JSON; may be empty
	Replayed bool   // an earlier request with the same key made the change
}

// Send writes the reply.
func (r Reply) Send(w http.ResponseWriter) {
	if len(r.Body) > 0 {
		w.Header().Set("Content-Type", "application/json")
	}
	if r.Replayed {
		w.Header().Set(replayedHeader, "true")
	}
	w.WriteHeader(r.Status)
	_, _ = w.Write(r.Body) // the client may have disconnected
}

// Attempt follows one request for a change from the API to the log. Only one goroutine may use it.
type Attempt struct {
	By, What string // the record that the log stores with the change; What "": none
	// FromRequest is true if What only repeats the request, in the words of one API or page. If the log can describe the change from its
	// states, that description takes the place of What. So a change has the same record, however it was requested.
	FromRequest bool
	// IsStep is true for the attempt of [WithStep].
	IsStep bool

	Made     bool // the log has the change
	Recorded bool // and its record
	// Repeated is true if an earlier request with the same key has made the change, and its answer is lost. The request then runs only to
	// get an answer: the log takes none of its commands.
	Repeated bool
	// Expected is the JSON of the value that [Expect] got, in this attempt or in the one that it repeats.
	Expected []byte

	target []byte // precedes that JSON: see rememberTarget
}

type attemptKey struct{}

// WithAttempt returns a context for the commands of a request. With nil, commands are only steps that prepare the change: they are not
// recorded, and do not use up its key.
func WithAttempt(ctx context.Context, a *Attempt) context.Context {
	return context.WithValue(ctx, attemptKey{}, a)
}

// WithStep returns a context for commands that come before the change of a request, and need a record of their own. They have the author
// of the request, but do not use up its key.
func WithStep(ctx context.Context, what string) context.Context {
	a := AttemptOf(ctx)
	if a == nil {
		return ctx
	}
	return WithAttempt(ctx, &Attempt{By: a.By, What: what, FromRequest: true, IsStep: true, Repeated: a.Repeated})
}

// AuthorOf returns who makes the change of a context, or "".
func AuthorOf(ctx context.Context) string {
	if a := AttemptOf(ctx); a != nil {
		return a.By
	}
	return ""
}

// AttemptOf returns the attempt of a context, or nil.
func AttemptOf(ctx context.Context) *Attempt {
	a, _ := ctx.Value(attemptKey{}).(*Attempt)
	return a
}

// Expect names the answer before a change is made. It is for answers that the state cannot give afterwards, such as a deleted record or a
// secret. If the real answer is lost, a retry with the same key gets this one. nil takes it back.
func Expect(ctx context.Context, answer any) {
	if a := AttemptOf(ctx); a != nil && !a.Repeated {
		var encoded []byte
		if answer != nil {
			encoded, _ = json.Marshal(answer) // answers are plain data
		}
		a.Expected = slices.Concat(a.target, encoded)
	}
}

// Expected returns what an earlier attempt has passed to [Expect], if this attempt repeats it.
func Expected[A any](ctx context.Context) (answer A, ok bool) {
	a := AttemptOf(ctx)
	ok = a != nil && a.Repeated && json.Unmarshal(a.Expected, &answer) == nil
	return answer, ok
}

// Failure returns the error of an attempt for the caller. It must not look like a refusal if the change was made.
func (a *Attempt) Failure(what string, err error) *Error {
	e := errorFor(what, err)
	if (a.Made || a.Repeated) && e.Outcome == "" {
		return e.withOutcome(OutcomeMade)
	}
	return e
}
