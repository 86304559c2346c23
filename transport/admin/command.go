package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
)

// A command of rootctl needs several routes: it finds a network by its name, then a device, previews the change, and makes it. These steps
// are written once, against a [Client]. A member runs them within one request, with a client that calls its source directly. If the member
// is too old for that, rootctl runs the same steps itself, with one request for each.
//
// The routes of commands are closed to rights that are limited to some networks, and changes need the role everything (guard.go). So
// the steps need no further check of the rights.

// command is a route that runs such steps.
type command[Q, A any] struct {
	call[Q, A]
	steps func(*Client, context.Context, *Q) (A, error)
}

// maxCommand is the size limit of a command in bytes. An older member reads no more than twice as much before it closes the connection,
// and its refusal would then look like a lost answer.
const maxCommand = 128 << 10

// declareCommand adds a route that runs steps in the member. It has no name for errors, because each step has its own.
func declareCommand[Q, A any](pattern, help string, steps func(*Client, context.Context, *Q) (A, error)) command[Q, A] {
	r := newRoute(pattern, "", help, reflect.TypeFor[Networks](), reflect.TypeFor[Q]())
	r.maxBody = maxCommand
	r.answerWith(reflect.TypeFor[A](), func(ctx context.Context, source, q any) (any, error) {
		return steps(&Client{source: source}, ctx, q.(*Q))
	})
	return command[Q, A]{call[Q, A]{r}, steps}
}

// run has the member run the steps if it can, and otherwise runs them here.
func (c command[Q, A]) run(ctx context.Context, to *Client, q *Q) (A, error) {
	if c.route.takes(q) {
		if answer, err := c.do(ctx, to, q); !isNoRoute(err) {
			return answer, err
		}
	}
	return c.steps(to, ctx, q)
}

// takes reports whether a request keeps the limits of the route. If it does not, the routes of its steps take it, or refuse it in their own
// terms.
func (r *route) takes(q any) bool {
	encoded, err := json.Marshal(q)
	return err == nil && len(encoded) <= maxCommand && CheckValue(q, nil) == nil
}

const whyNoRoute = "no such route"

func noRoute(method, path string) *Error {
	return &Error{
		Status: http.StatusNotFound, What: method + " " + path, Why: whyNoRoute,
		Hint: "rootctl and rootd may be of different versions: compare rootctl version",
	}
}

// isNoRoute reports whether a member has refused a request without looking at it.
func isNoRoute(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Status == http.StatusNotFound && e.Why == whyNoRoute
}

// callSource is [route.do] for a step that runs in the member. The step has the limits, the errors and the audit record of its route.
func (r *route) callSource(ctx context.Context, source, q, answer any) error {
	if !r.isAnsweredBy(source) {
		return noRoute(r.method, r.path)
	}
	what := r.title(func(name string) string { return pathValue(q, name) })
	if err := CheckRequest(ctx, source, q); err != nil {
		return errorFor(what, err)
	}
	p, mayPreview := q.(previewer)
	if r.method == http.MethodGet || mayPreview && p.preview() {
		ctx = WithAttempt(ctx, &Attempt{By: AuthorOf(ctx)}) // the attempt of the request belongs to its change
	} else {
		AttemptOf(ctx).What = recordOf(what, q)
	}
	v, err := r.call(ctx, source, q)
	if err != nil {
		return errorFor(what, err)
	}
	reflect.ValueOf(answer).Elem().Set(reflect.ValueOf(v))
	return nil
}

// pathValue returns the text of a variable in the path of a request.
func pathValue(q any, name string) string {
	v := reflect.ValueOf(q).Elem()
	if v.Kind() != reflect.Struct {
		return fmt.Sprint(v.Interface())
	}
	for field, value := range v.Fields() {
		if field.Tag.Get("path") == name {
			return fmt.Sprint(value.Interface())
		}
	}
	return ""
}

// rememberTarget stores what the names of a command stand for together with its idempotency key, as a line before the value of [Expect]. A
// repetition whose answer is lost needs that, because the change may have taken the names away.
func rememberTarget(ctx context.Context, t *commandTarget) {
	if a := AttemptOf(ctx); a != nil && !a.Repeated {
		line, _ := json.Marshal(t) // plain data
		a.target = slices.Concat(line, []byte("\n"))
		a.Expected = a.target
	}
}

// recallTarget returns what an earlier attempt has passed to [rememberTarget], or nil.
func recallTarget(ctx context.Context) *commandTarget {
	a, t := AttemptOf(ctx), new(commandTarget)
	if a == nil || !a.Repeated {
		return nil
	}
	line, expected, found := bytes.Cut(a.Expected, []byte("\n"))
	if !found || json.Unmarshal(line, t) != nil {
		return nil
	}
	a.Expected = expected
	return t
}
