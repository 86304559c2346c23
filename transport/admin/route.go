package admin

import (
	"bytes"
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/internal/limits"
)

// A route is declared once, as a package variable beside the interface that answers it: [declare] gives the server its handler,
// the client its call and docs/admin-api.md its row. Q is the request. Its fields are parts of the URL, with the tags path:"NAME"
// and query:"NAME", and at most one is the body, with the tag body:"...", which describes it. A Q whose fields have json tags is
// the body itself. A Q that is not a struct is the variable in the path. The tag limit:"..." replaces the default limit of a
// field: see gate.go. A is the answer, in JSON.
//
// Generic code is compiled again for each route, so it only converts types, and leaves the work to [route].
type call[Q, A any] struct{ route *route }

// route is the part of a [call] that does not depend on its types.
type route struct {
	method, path string
	what, help   string        // what names the request in errors: "remove member {member}"
	source       reflect.Type  // S of [declare]
	request      reflect.Type  // Q
	shape        *limits.Shape // the limits of the fields of Q
	answer       string        // Markdown
	answerType   reflect.Type  // A; nil: the route is a [stream]
	list         string        // the answer is an object with this one field, so that others can be added
	maxBody      int64         // size limit in bytes
	long         bool          // the body is an archive, which may take any time
	access       stateAccess   // of a change

	// call returns the answer of a source to a *Q. It is nil for a [stream].
	call func(ctx context.Context, source, q any) (any, error)
	// serve answers a request. q points to an empty Q.
	serve func(s *Server, q any, w http.ResponseWriter, req *http.Request)
}

// stateAccess is what the answer to a change depends on.
type stateAccess uint8

const (
	confirmedState stateAccess = iota // the source reads its state first, so the server makes sure that it is current
	decidedInLog                      // the log makes all decisions, which saves a round trip to the leader
	ownState                          // the change does not touch the log, and works without a quorum
)

// routes holds every route that was declared.
var routes []*route

// defaultMaxBody is the size limit of a body in bytes, unless the route sets another.
const defaultMaxBody = 4 << 10

// declare adds a route that S answers. The pattern is one of [http.ServeMux].
func declare[S, Q, A any](pattern, what, help string, answer func(S, context.Context, *Q) (A, error)) call[Q, A] {
	r := newRoute(pattern, what, help, reflect.TypeFor[S](), reflect.TypeFor[Q]())
	r.answerWith(reflect.TypeFor[A](), func(ctx context.Context, source, q any) (any, error) {
		if v, ok := Expected[A](ctx); ok {
			return v, nil
		}
		return answer(source.(S), ctx, q.(*Q))
	})
	return call[Q, A]{r}
}

// none is the request of a route without parameters.
type none struct{}

// plain is [declare] for a method without parameters.
func plain[S, A any](pattern, what, help string, answer func(S, context.Context) (A, error)) call[none, A] {
	return declare(pattern, what, help, func(s S, ctx context.Context, _ *none) (A, error) { return answer(s, ctx) })
}

// value is [declare] for a method that takes its only parameter by value.
func value[S, Q, A any](pattern, what, help string, answer func(S, context.Context, Q) (A, error)) call[Q, A] {
	return declare(pattern, what, help, func(s S, ctx context.Context, q *Q) (A, error) { return answer(s, ctx, *q) })
}

// serveFunc answers the request q. It returns an error only if it has not written anything yet.
type serveFunc[S, Q any] func(s *Server, source S, q *Q, w http.ResponseWriter, req *http.Request) error

// stream adds a GET route whose answer is too large for memory.
func stream[S, Q any](pattern, what, help, answer string, serve serveFunc[S, Q]) call[Q, io.ReadCloser] {
	r := newRoute(pattern, what, help, reflect.TypeFor[S](), reflect.TypeFor[Q]())
	r.answer = answer
	r.serveGet(func(s *Server, q any, w http.ResponseWriter, req *http.Request) error {
		return serve(s, s.source.(S), q.(*Q), w, req)
	})
	return call[Q, io.ReadCloser]{r}
}

func newRoute(pattern, what, help string, source, request reflect.Type) *route {
	method, path, _ := strings.Cut(pattern, " ")
	r := &route{method: method, path: path, what: what, help: help, source: source, request: request, maxBody: defaultMaxBody}
	r.shape = limits.Of(request)
	if r.request.Kind() == reflect.Struct {
		r.long = slices.ContainsFunc(reflect.VisibleFields(r.request), func(f reflect.StructField) bool { return f.Type == reflect.TypeFor[io.Reader]() })
	}
	routes = append(routes, r)
	return r
}

// handler returns nil if the source of the server does not answer this route.
func (r *route) handler(s *Server) http.HandlerFunc {
	if !r.isAnsweredBy(s.source) {
		return nil
	}
	return func(w http.ResponseWriter, req *http.Request) { r.serve(s, reflect.New(r.request).Interface(), w, req) }
}

func (r *route) isAnsweredBy(source any) bool {
	return source != nil && reflect.TypeOf(source).AssignableTo(r.source)
}

// answerWith makes the route send what answer returns, in JSON.
func (r *route) answerWith(answerType reflect.Type, answer func(ctx context.Context, source, q any) (any, error)) {
	r.answer, r.answerType, r.call = "`"+typeName(answerType)+"`", answerType, answer
	body := func(ctx context.Context, s *Server, q any) (any, error) {
		v, err := answer(ctx, s.source, q)
		if err != nil {
			return nil, err
		}
		if n, ok := v.(narrower); ok && RightsOf(ctx).Limited() {
			n.narrow(RightsOf(ctx))
		}
		if r.list != "" {
			return map[string]any{r.list: v}, nil
		}
		return v, nil
	}
	if r.method != http.MethodGet {
		r.serve = func(s *Server, q any, w http.ResponseWriter, req *http.Request) {
			s.change(r, w, req, q, func(ctx context.Context) (any, error) { return body(ctx, s, q) })
		}
		return
	}
	r.serveGet(func(s *Server, q any, w http.ResponseWriter, req *http.Request) error {
		v, err := body(req.Context(), s, q)
		if err == nil {
			s.write(w, r.what, v)
		}
		return err
	})
}

// serveGet makes the route read the request, and pass it to serve, which is like a [serveFunc].
func (r *route) serveGet(serve func(s *Server, q any, w http.ResponseWriter, req *http.Request) error) {
	r.serve = func(s *Server, q any, w http.ResponseWriter, req *http.Request) {
		if bad := r.read(s, w, req, q); bad != nil {
			s.fail(w, bad)
		} else if err := serve(s, q, w, req); err != nil {
			s.fail(w, errorFor(r.title(req.PathValue), err))
		}
	}
}

// dependsOn sets what the answer to a change depends on.
func (c call[Q, A]) dependsOn(access stateAccess) call[Q, A] {
	c.route.access = access
	return c
}

// in makes the answer an object with one field.
func (c call[Q, A]) in(field string) call[Q, A] {
	c.route.answerIn(field)
	return c
}

func (r *route) answerIn(field string) {
	r.list, r.answer = field, fmt.Sprintf("`{%q: %s}`", field, strings.Trim(r.answer, "`"))
}

// limit sets the size limit of the body in bytes.
func (c call[Q, A]) limit(n int64) call[Q, A] {
	c.route.maxBody = n
	return c
}

// do sends the request and decodes the answer.
func (c call[Q, A]) do(ctx context.Context, to *Client, q *Q) (v A, err error) {
	err = c.route.do(ctx, to, q, &v)
	return v, err
}

func (r *route) do(ctx context.Context, to *Client, q, answer any) error {
	if to.Timeout > 0 && !r.long {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, to.Timeout)
		defer cancel()
	}
	if r.method == http.MethodGet || r.access == ownState || to.source != nil {
		return r.exchange(ctx, to, q, answer)
	}
	return to.change(ctx, !r.long, func(ctx context.Context) error {
		reflect.ValueOf(answer).Elem().SetZero() // an earlier attempt may have decoded a part
		return r.exchange(ctx, to, q, answer)
	})
}

// exchange sends the request once, and decodes the answer.
func (r *route) exchange(ctx context.Context, to *Client, q, answer any) error {
	if to.source != nil {
		return r.callSource(ctx, to.source, q, answer)
	}
	body, err := r.open(ctx, to, q)
	if err != nil {
		return err
	}
	defer body.Close()
	if r.list == "" {
		err = json.NewDecoder(body).Decode(answer)
	} else {
		object := map[string]json.RawMessage{}
		if err = json.NewDecoder(body).Decode(&object); err == nil {
			err = json.Unmarshal(object[r.list], answer)
		}
	}
	if err != nil {
		return &Error{What: r.method + " " + r.path, Why: "answer not understood: " + err.Error(), Hint: "rootd may have stopped, or have another version: see rootctl status"}
	}
	return nil
}

// open sends the request and returns the body of the answer.
func (r *route) open(ctx context.Context, to *Client, q any) (io.ReadCloser, error) {
	path, body := r.write(q)
	return to.send(ctx, r.method, path, body)
}

var variable = regexp.MustCompile(`\{(\w+)\}`)

// title returns the name of a request for messages. value returns the variables of its path.
func (r *route) title(value func(string) string) string {
	return variable.ReplaceAllStringFunc(r.what, func(v string) string { return input.Clip(value(v[1 : len(v)-1])) })
}

// isBody reports whether the request as a whole is the body.
func (r *route) isBody() bool {
	if r.request.Kind() != reflect.Struct || r.request.NumField() == 0 {
		return false
	}
	_, ok := r.request.Field(0).Tag.Lookup("json")
	return ok
}

// read fills in q from the URL and the body of req. It checks that the caller may ask it, and that it keeps its limits.
func (r *route) read(s *Server, w http.ResponseWriter, req *http.Request, q any) *Error {
	if bad := r.decode(w, req, q); bad != nil {
		return bad
	}
	if err := authorize(req, q); err != nil {
		return errorFor(req.Pattern, err)
	}
	if err := CheckRequest(req.Context(), s.source, q); err != nil {
		return errorFor(r.title(req.PathValue), err)
	}
	return nil
}

func (r *route) decode(w http.ResponseWriter, req *http.Request, q any) *Error {
	refuse := func(why string) *Error {
		return &Error{Status: http.StatusBadRequest, What: r.title(req.PathValue), Why: why}
	}
	v := reflect.ValueOf(q).Elem()
	if r.isBody() {
		b, err := r.readBody(w, req, r.shape.Read)
		if err != nil {
			return errorFor(r.title(req.PathValue), refusalOf(err))
		}
		if err := permitBody(RightsOf(req.Context()), b); err != nil {
			return errorFor(req.Pattern, err)
		}
		if err := input.JSON(b, q); err != nil {
			return refuse("request not understood: " + err.Error())
		}
		return nil
	}
	if v.Kind() != reflect.Struct {
		name := variable.FindStringSubmatch(r.path)[1]
		if err := parse(v, req.PathValue(name)); err != nil {
			return refuse(fmt.Sprintf("%s %q %v", name, input.Clip(req.PathValue(name)), err))
		}
		return nil
	}
	query := req.URL.Query()
	for _, f := range reflect.VisibleFields(v.Type()) {
		name, text := f.Tag.Get("query"), ""
		switch field := v.FieldByIndex(f.Index); {
		case f.Tag.Get("path") != "":
			name = f.Tag.Get("path")
			text = req.PathValue(name)
		case name != "":
			text = query.Get(name)
		case f.Type == reflect.TypeFor[io.Reader](): // the source reads it
			field.Set(reflect.ValueOf(deadlineReader{req.Body, http.NewResponseController(w)}))
			continue
		case f.Tag.Get("body") != "":
			b, err := r.readBody(w, req, io.ReadAll)
			if err != nil {
				return refuse(err.Error())
			}
			field.Set(reflect.ValueOf(b).Convert(f.Type))
			continue
		default:
			continue
		}
		if text == "" {
			continue
		}
		if err := parse(v.FieldByIndex(f.Index), text); err != nil {
			return refuse(fmt.Sprintf("%s %q %v", name, input.Clip(text), err))
		}
	}
	return nil
}

// readBody passes the body to read, unless it is larger than the route allows.
func (r *route) readBody(w http.ResponseWriter, req *http.Request, read func(io.Reader) ([]byte, error)) ([]byte, error) {
	tooLarge := func() error { return fmt.Errorf("request body too large: at most %d bytes", r.maxBody) }
	if req.ContentLength > r.maxBody {
		return nil, tooLarge()
	}
	b, err := read(http.MaxBytesReader(w, req.Body, r.maxBody))
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return nil, tooLarge()
	}
	return b, err
}

// maxPause is the timeout of each read or write of a large body.
const maxPause = time.Minute

// deadlineReader gives each read its own deadline.
type deadlineReader struct {
	r  io.Reader
	rc *http.ResponseController
}

func (p deadlineReader) Read(b []byte) (int, error) {
	if err := p.rc.SetReadDeadline(time.Now().Add(maxPause)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	return p.r.Read(b)
}

// parse sets a field from a part of the URL.
func parse(field reflect.Value, text string) error {
	if field.Kind() != reflect.String && len(text) > limits.DefaultBytes { // the error of a parser would quote all of it
		return fmt.Errorf("is too long")
	}
	switch p := field.Addr().Interface().(type) {
	case *string:
		*p = text
	case *bool:
		v, err := strconv.ParseBool(text)
		if err != nil {
			return fmt.Errorf("is not 0 or 1")
		}
		*p = v
	case *int:
		v, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return fmt.Errorf("is not a number")
		}
		*p = int(v)
	case encoding.TextUnmarshaler:
		if err := p.UnmarshalText([]byte(text)); err != nil {
			return fmt.Errorf("is not valid: %w", err)
		}
	default:
		panic(fmt.Sprintf("parameter of type %T", p))
	}
	return nil
}

// write returns the path, with the query, and the body for the request q.
func (r *route) write(q any) (string, io.Reader) {
	if r.isBody() {
		b, err := json.Marshal(q)
		if err != nil {
			panic(err) // requests are plain data
		}
		return r.path, bytes.NewReader(b)
	}
	var body io.Reader
	path, query := r.path, url.Values{}
	v := reflect.ValueOf(q).Elem()
	if v.Kind() != reflect.Struct {
		return variable.ReplaceAllLiteralString(path, url.PathEscape(fmt.Sprint(v.Interface()))), nil
	}
	for _, f := range reflect.VisibleFields(v.Type()) {
		field := v.FieldByIndex(f.Index)
		if f.Tag.Get("body") != "" {
			switch b := field.Interface().(type) {
			case io.Reader:
				body = b
			case []byte:
				body = bytes.NewReader(b)
			case string:
				body = strings.NewReader(b)
			}
			continue
		}
		text := fmt.Sprint(field.Interface())
		if field.Kind() == reflect.Bool {
			text = "1"
		}
		if name := f.Tag.Get("path"); name != "" {
			path = strings.Replace(path, "{"+name+"}", url.PathEscape(text), 1)
		} else if name := f.Tag.Get("query"); name != "" && !field.IsZero() {
			query.Set(name, text)
		}
	}
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	return path, body
}

func typeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return typeName(t.Elem())
	case reflect.Slice:
		return "[" + typeName(t.Elem()) + "]"
	case reflect.Map:
		return "{" + typeName(t.Key()) + ": " + typeName(t.Elem()) + "}"
	case reflect.Struct:
		if c := t.Name()[0]; c >= 'a' && c <= 'z' { // an unexported type is not documented, so list its fields
			var fields []string
			for f := range t.Fields() {
				fields = append(fields, fmt.Sprintf("%q: %s", f.Tag.Get("json"), typeName(f.Type)))
			}
			return "{" + strings.Join(fields, ", ") + "}"
		}
	}
	return t.Name()
}
