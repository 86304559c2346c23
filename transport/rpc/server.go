package rpc

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/count"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
)

// Handler answers a call. The context ends when the caller gives up, the deadline passes, the connection breaks or the server stops.
// The handler may keep the body. The caller receives an [*Error] as it is, and any other error as [CodeInternal].
type Handler func(ctx context.Context, from pki.Peer, body []byte) ([]byte, error)

// StreamHandler answers a call with a stream of everything it writes. Writes block while the reader is slow. The reader receives an
// error after the written data.
type StreamHandler func(ctx context.Context, from pki.Peer, body []byte, w io.Writer) error

// ServerOptions are the options of a [Server]. The logger is required; for the others 0 means the default.
type ServerOptions struct {
	Logger             *slog.Logger
	MaxInFlight        int // 1024 calls in progress
	MaxInFlightPerConn int // 128
	MaxStreams         int // 16 streams in progress
}

// Server answers calls.
type Server struct {
	o         ServerOptions
	handlers  map[string]Handler
	expired   map[string]Handler // for members whose certificate may have expired
	streams   map[string]StreamHandler
	running   chan struct{}    // limits calls in progress
	streaming chan struct{}    // limits streams in progress
	_         [0]atomic.Uint64 // aligns the counters on 32-bit systems
	count     Counters
}

// ServerMetrics holds the counters and the number of calls in progress.
type ServerMetrics struct {
	Counters
	InFlight int
}

// Counters count from the start of the server.
type Counters struct {
	Conns, Calls uint64
	Busy         uint64 // calls and streams refused because there were too many
	Failed       uint64 // failed handlers
}

// NewServer returns a server without handlers.
func NewServer(o ServerOptions) *Server {
	o.MaxInFlightPerConn = cmp.Or(o.MaxInFlightPerConn, 128)
	return &Server{
		o: o, handlers: map[string]Handler{}, expired: map[string]Handler{}, streams: map[string]StreamHandler{},
		running: make(chan struct{}, cmp.Or(o.MaxInFlight, 1024)), streaming: make(chan struct{}, cmp.Or(o.MaxStreams, 16)),
	}
}

// Handle registers the handler of a call. Call it before Run, once per name. A name has 1 to 64 of a-z, 0-9, '-', '_', '.', '/', and
// should end in a version. Handle panics for invalid names.
func (s *Server) Handle(name string, h Handler) {
	s.mustBeNew(name)
	s.handlers[name] = h
}

// HandleExpired registers the handler of a call by members whose certificate may have expired ([mux.Renew]). They can make no other calls.
func (s *Server) HandleExpired(name string, h Handler) { s.expired[name] = h }

// HandleStream registers the handler of a call with a stream, like Handle.
func (s *Server) HandleStream(name string, h StreamHandler) {
	s.mustBeNew(name)
	s.streams[name] = h
}

func (s *Server) mustBeNew(name string) {
	if !validName(name) || s.handlers[name] != nil || s.streams[name] != nil {
		panic(fmt.Sprintf("rpc: call %q has a handler already, or an invalid name", name))
	}
}

// Metrics returns the current values.
func (s *Server) Metrics() ServerMetrics { return ServerMetrics{count.Load(&s.count), len(s.running)} }

// Run serves the connections of a listener of [mux.RPC] until ctx ends or the listener is closed. Then it waits for all handlers,
// closes the listener and returns nil.
func (s *Server) Run(ctx context.Context, ln net.Listener) error {
	return mux.Serve(ctx, ln, func(ctx context.Context, c net.Conn) {
		from, ok := mux.PeerOf(c)
		if !ok { // not from a mux, or a guest
			_ = c.Close()
			return
		}
		atomic.AddUint64(&s.count.Conns, 1)
		s.serve(ctx, c, from)
	})
}

// session is one connection of a server.
type session struct {
	*wire
	s    *Server
	from pki.Peer
	wg   sync.WaitGroup

	handlers map[string]Handler // the calls that this member may make
	streams  map[string]StreamHandler

	mu    sync.Mutex // guards calls
	calls map[uint32]context.CancelFunc
}

func (s *Server) serve(ctx context.Context, c net.Conn, from pki.Peer) {
	n := &session{wire: newWire(c), s: s, from: from, calls: map[uint32]context.CancelFunc{}, handlers: s.expired}
	if k, ok := c.(*mux.Conn); ok && k.Proto() != mux.Renew {
		n.handlers, n.streams = s.handlers, s.streams
	}
	defer n.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n.wg.Go(func() {
		<-ctx.Done()
		n.end(ctx.Err())
	})
	err := n.read(ctx)
	n.end(err)
	if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) && ctx.Err() == nil {
		s.o.Logger.Debug("connection of a member ended", "member", from.ID, "error", err)
	}
}

func (n *session) read(ctx context.Context) error {
	r := bufio.NewReaderSize(n.conn, bufSize)
	for first := true; ; first = false {
		f, err := readFrame(r, maxBody+slack)
		if err != nil {
			return err
		}
		if first && f.kind != kindStream {
			n.wg.Go(n.write)
		}
		switch {
		case f.kind == kindCall:
			if err := n.call(ctx, f); err != nil {
				return err
			}
		case f.kind == kindCancel:
			n.mu.Lock()
			if cancel := n.calls[f.call]; cancel != nil {
				cancel()
			}
			n.mu.Unlock()
		case f.kind == kindPing:
			n.post(appendFrame(nil, kindPong, f.call))
		case f.kind == kindStream && first:
			return n.stream(ctx, r, f)
		default:
			return f.unexpected()
		}
	}
}

// call starts the handler of a call. It returns an error only if the connection is unusable.
func (n *session) call(ctx context.Context, f frame) error {
	q, err := parseRequest(f.rest)
	if err != nil {
		return err
	}
	h := n.handlers[q.name]
	if h == nil {
		n.reply(f.call, nil, unknownCall(q.name))
		return nil
	}
	n.mu.Lock()
	_, duplicate := n.calls[f.call]
	full := len(n.calls) >= n.s.o.MaxInFlightPerConn
	n.mu.Unlock()
	if duplicate {
		return fmt.Errorf("call %d is in progress already", f.call)
	}
	if full || !take(n.s.running) {
		atomic.AddUint64(&n.s.count.Busy, 1)
		n.reply(f.call, nil, &Error{Code: CodeBusy, Text: "too many calls in progress"})
		return nil
	}
	atomic.AddUint64(&n.s.count.Calls, 1)
	ctx, cancel := withLeft(ctx, q.left)
	n.mu.Lock()
	n.calls[f.call] = cancel
	n.mu.Unlock()
	n.wg.Go(func() {
		answer, err := h(ctx, n.from, q.body)
		cancel()
		<-n.s.running
		n.reply(f.call, answer, err)
		n.mu.Lock() // only now, because unread answers count as calls in progress
		delete(n.calls, f.call)
		n.mu.Unlock()
	})
	return nil
}

// reply queues the answer of a call.
func (n *session) reply(call uint32, answer []byte, err error) {
	var b []byte
	if err == nil && len(answer) > maxBody {
		err = &Error{Code: CodeTooLarge, Text: fmt.Sprintf("answer of %d bytes, at most %d", len(answer), maxBody)}
	}
	if err != nil {
		atomic.AddUint64(&n.s.count.Failed, 1)
		b = appendFrame(nil, kindError, call, errorOf(err).encode())
	} else {
		b = appendFrame(nil, kindAnswer, call, answer)
	}
	select {
	case n.queue <- b:
	case <-n.done:
	}
}

func unknownCall(name string) *Error {
	return &Error{Code: CodeUnknownCall, Text: fmt.Sprintf("no call %q here", name), Hint: "the two members run versions that are too far apart"}
}

// stream serves a call with a stream on its own connection.
func (n *session) stream(ctx context.Context, r *bufio.Reader, f frame) error {
	q, err := parseRequest(f.rest)
	if err != nil {
		return err
	}
	ctx, cancel := withLeft(ctx, q.left)
	defer cancel()
	n.wg.Go(func() { // the caller sends nothing more, so a read returns when it disconnects
		_, _ = r.ReadByte()
		cancel()
	})
	w := &streamWriter{conn: n.conn, call: f.call}
	h := n.streams[q.name]
	switch {
	case h == nil:
		err = unknownCall(q.name)
	case !take(n.s.streaming):
		atomic.AddUint64(&n.s.count.Busy, 1)
		err = &Error{Code: CodeBusy, Text: "too many streams in progress"}
	default:
		err = h(ctx, n.from, q.body, w)
		<-n.s.streaming
	}
	if w.err != nil {
		return w.err
	}
	last := appendFrame(nil, kindEnd, f.call)
	if err != nil {
		atomic.AddUint64(&n.s.count.Failed, 1)
		last = appendFrame(nil, kindError, f.call, errorOf(err).encode())
	}
	_ = n.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := n.conn.Write(last); err != nil {
		return err
	}
	return io.EOF
}

// streamWriter sends the data of a handler in frames.
type streamWriter struct {
	conn net.Conn
	call uint32
	buf  []byte
	err  error
}

// Write sends b. It blocks as long as the reader makes progress.
func (w *streamWriter) Write(b []byte) (n int, err error) {
	for len(b) > 0 && w.err == nil {
		k := min(len(b), chunkSize)
		w.buf = appendFrame(w.buf[:0], kindData, w.call, b[:k])
		_ = w.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, w.err = w.conn.Write(w.buf); w.err == nil {
			n += k
			b = b[k:]
		}
	}
	return n, w.err
}

func withLeft(ctx context.Context, left time.Duration) (context.Context, context.CancelFunc) {
	if left == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, left)
}

// take takes a token if one is available.
func take(tokens chan struct{}) bool {
	select {
	case tokens <- struct{}{}:
		return true
	default:
		return false
	}
}
