package rpc

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
)

// Target is the member to call.
type Target struct {
	ID      pki.MemberID
	Address string // host:port of its mux
}

// CallerOptions are the options of a [Caller]. The mux is required; for the others 0 means the default.
type CallerOptions struct {
	Mux         *mux.Mux
	Proto       mux.Proto     // mux.RPC
	MaxBody     int           // 1 MiB: largest call or answer in bytes
	MaxInFlight int           // 64 calls in progress per member; others wait
	DialTimeout time.Duration // 10 s
	IdleTimeout time.Duration // 5 min until an unused connection is closed
}

// Times of a connection.
const (
	SilenceLimit = 12 * time.Second // silence during a call after which the connection is given up
	pingAfter    = 3 * time.Second
	redialPause  = 250 * time.Millisecond // time after a failed dial during which calls fail immediately
	maxLanes     = 256
)

// Caller calls other members. It keeps one connection to each, opened on demand.
type Caller struct {
	o       CallerOptions
	wg      sync.WaitGroup
	started chan struct{} // closed by Run
	stopped chan struct{} // closed when Run ends

	mu     sync.Mutex // guards the following fields
	ctx    context.Context
	closed bool
	lanes  map[Target]*lane
}

// lane has the connection to one member.
type lane struct {
	conn    *callConn
	dialing chan struct{} // closed when the current dial ends; nil: none
	err     error         // result of the last dial
	retryAt time.Time     // earliest time of the next dial
}

// NewCaller returns a caller. Calls wait until Run has started.
func NewCaller(o CallerOptions) *Caller {
	o.Proto = cmp.Or(o.Proto, mux.RPC)
	o.MaxBody = cmp.Or(o.MaxBody, 1<<20)
	o.MaxInFlight = cmp.Or(o.MaxInFlight, 64)
	o.DialTimeout = cmp.Or(o.DialTimeout, 10*time.Second)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, 5*time.Minute)
	return &Caller{o: o, started: make(chan struct{}), stopped: make(chan struct{}), lanes: map[Target]*lane{}}
}

// Expired returns a caller for [Server.HandleExpired], for a member whose own certificate has expired.
func (c *Caller) Expired() *Caller {
	o := c.o
	o.Proto = mux.Renew
	return NewCaller(o)
}

// Run owns the connections until ctx ends. Then it closes them and returns nil. It can run once.
func (c *Caller) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.mu.Lock()
	c.ctx = ctx
	c.mu.Unlock()
	close(c.started)
	<-ctx.Done()
	c.mu.Lock()
	c.closed = true
	var conns []*callConn
	for _, l := range c.lanes {
		if l.conn != nil {
			conns = append(conns, l.conn)
		}
	}
	c.mu.Unlock()
	close(c.stopped)
	for _, k := range conns {
		k.end(ErrClosed)
	}
	c.wg.Wait()
	return nil
}

// Call calls a member and returns the answer. Errors wrap an [*Error] from the member, the context's error, [ErrLost], or an error
// of [mux.Mux.Dial].
func (c *Caller) Call(ctx context.Context, to Target, name string, body []byte) ([]byte, error) {
	answer, err := c.call(ctx, to, name, body)
	if err != nil {
		return nil, fmt.Errorf("call %s of member %d: %w", name, to.ID, err)
	}
	return answer, nil
}

func (c *Caller) call(ctx context.Context, to Target, name string, body []byte) ([]byte, error) {
	if !validName(name) {
		return nil, errors.New("invalid call name")
	}
	if len(body) > c.o.MaxBody {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(body), c.o.MaxBody)
	}
	for try := 0; ; try++ {
		k, err := c.connTo(ctx, to)
		if err != nil {
			return nil, err
		}
		answer, sent, err := k.call(ctx, name, body)
		if err == nil || sent || try > 0 || !errors.Is(err, ErrLost) {
			return answer, err
		}
		// The connection had ended before anything was sent.
	}
}

// connTo returns the connection to the member and opens it if needed. Concurrent callers share one dial.
func (c *Caller) connTo(ctx context.Context, to Target) (*callConn, error) {
	select {
	case <-c.started:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for waited := false; ; waited = true {
		c.mu.Lock()
		if c.closed {
			c.mu.Unlock()
			return nil, ErrClosed
		}
		l := c.lane(to)
		switch {
		case l.conn != nil && !l.conn.ended():
			k := l.conn
			c.mu.Unlock()
			return k, nil
		case l.dialing == nil && l.err != nil && (waited || time.Now().Before(l.retryAt)):
			err := l.err
			c.mu.Unlock()
			return nil, err
		case l.dialing == nil:
			l.dialing = make(chan struct{})
			c.wg.Go(func() { c.dial(to, l) })
		}
		dialing := l.dialing
		c.mu.Unlock()
		select {
		case <-dialing:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// lane returns the lane of the member. The lock is held.
func (c *Caller) lane(to Target) *lane {
	l := c.lanes[to]
	if l == nil {
		if len(c.lanes) >= maxLanes { // removes lanes of former members and addresses
			for t, l := range c.lanes {
				if l.conn == nil && l.dialing == nil {
					delete(c.lanes, t)
				}
			}
		}
		l = new(lane)
		c.lanes[to] = l
	}
	return l
}

func (c *Caller) dial(to Target, l *lane) {
	ctx, cancel := context.WithTimeout(c.ctx, c.o.DialTimeout)
	defer cancel()
	conn, err := c.o.Mux.Dial(ctx, c.o.Proto, to.Address, to.ID)
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(l.dialing)
	defer func() { l.dialing = nil }()
	l.err = err
	if err != nil {
		l.retryAt = time.Now().Add(redialPause)
		return
	}
	k := newCallConn(conn, &c.o)
	if c.closed {
		k.end(ErrClosed)
		return
	}
	l.conn = k
	c.wg.Go(k.write)
	c.wg.Go(k.mind)
	c.wg.Go(func() {
		k.read()
		c.mu.Lock()
		if l.conn == k { // unless it was replaced
			l.conn = nil
		}
		c.mu.Unlock()
	})
}

// callConn is the caller's end of a connection.
type callConn struct {
	*wire
	o    *CallerOptions
	turn chan struct{} // limits calls in progress

	mu      sync.Mutex // guards the following fields
	pending map[uint32]chan outcome
	next    uint32
	heard   time.Time // time of the last frame
	waiting time.Time // since when at least one call has been in progress
	used    time.Time // end of the last call
	retired bool      // accepts no more calls
}

type outcome struct {
	answer []byte
	err    error
}

func newCallConn(c net.Conn, o *CallerOptions) *callConn {
	now := time.Now()
	return &callConn{
		wire: newWire(c), o: o, turn: make(chan struct{}, o.MaxInFlight),
		pending: map[uint32]chan outcome{}, heard: now, waiting: now, used: now,
	}
}

// call performs one call. It reports whether any part of it may have been sent.
func (k *callConn) call(ctx context.Context, name string, body []byte) (answer []byte, sent bool, err error) {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-k.done:
		return nil, false, k.lost()
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
	q := request{name: name}
	if end, ok := ctx.Deadline(); ok {
		if q.left = time.Until(end); q.left <= 0 {
			return nil, false, context.DeadlineExceeded
		}
	}
	id, reply := k.begin()
	if reply == nil {
		<-k.done // closes very soon
		return nil, false, k.lost()
	}
	defer k.finish(id)
	select {
	case k.queue <- appendFrame(nil, kindCall, id, q.head(), body):
	case <-k.done:
		return nil, false, k.lost()
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
	select {
	case out := <-reply:
		return out.answer, true, out.err
	case <-k.done:
		select {
		case out := <-reply: // the answer arrived just before the end
			return out.answer, true, out.err
		default:
		}
		return nil, true, k.lost()
	case <-ctx.Done():
		k.post(appendFrame(nil, kindCancel, id))
		return nil, true, ctx.Err()
	}
}

func (k *callConn) lost() error {
	if errors.Is(k.err, ErrClosed) {
		return ErrClosed
	}
	return fmt.Errorf("%w: %w", ErrLost, k.err)
}

// begin registers a call. It returns nil if the idle connection is being closed.
func (k *callConn) begin() (uint32, chan outcome) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.retired {
		return 0, nil
	}
	if len(k.pending) == 0 {
		k.waiting = time.Now()
	}
	for k.next++; k.pending[k.next] != nil; k.next++ { // skips numbers still in use after four billion calls
	}
	reply := make(chan outcome, 1)
	k.pending[k.next] = reply
	return k.next, reply
}

func (k *callConn) finish(id uint32) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.pending, id)
	k.used = time.Now()
}

// read reads frames until the connection ends.
func (k *callConn) read() {
	r := bufio.NewReaderSize(k.conn, bufSize)
	for {
		f, err := readFrame(r, k.o.MaxBody+slack)
		if err == nil {
			err = k.take(f)
		}
		if err != nil {
			k.end(err)
			return
		}
	}
}

// take passes an answer to its call. Late answers are ignored.
func (k *callConn) take(f frame) error {
	var out outcome
	switch f.kind {
	case kindAnswer:
		out.answer = f.rest
	case kindError:
		e, err := parseError(f.rest)
		if err != nil {
			return err
		}
		out.err = e
	case kindPong:
	default:
		return fmt.Errorf("frame of kind %d does not belong here", f.kind)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.heard = time.Now()
	if reply := k.pending[f.call]; reply != nil && f.kind != kindPong {
		delete(k.pending, f.call)
		reply <- out // buffered for the single answer
	}
	return nil
}

// mind closes the connection if it is dead or unused.
func (k *callConn) mind() {
	tick := time.NewTicker(pingAfter)
	defer tick.Stop()
	for {
		select {
		case <-k.done:
			return
		case <-tick.C:
		}
		k.mu.Lock()
		idle, since := len(k.pending) == 0, k.heard
		if k.waiting.After(since) {
			since = k.waiting
		}
		silent := time.Since(since)
		k.retired = idle && time.Since(k.used) >= k.o.IdleTimeout
		retired := k.retired
		k.mu.Unlock()
		switch {
		case retired:
			k.end(errIdle)
			return
		case idle:
		case silent >= SilenceLimit:
			k.end(errSilent)
		case silent >= pingAfter:
			k.post(appendFrame(nil, kindPing, math.MaxUint32))
		}
	}
}

// Stream calls a member whose answer is a stream. The stream ends with [io.EOF] if it is complete, otherwise with an error like
// those of Call. It has its own connection until it is closed or the context ends. One goroutine may read it.
func (c *Caller) Stream(ctx context.Context, to Target, name string, body []byte) (io.ReadCloser, error) {
	s, err := c.stream(ctx, to, name, body)
	if err != nil {
		return nil, fmt.Errorf("stream %s of member %d: %w", name, to.ID, err)
	}
	return s, nil
}

func (c *Caller) stream(ctx context.Context, to Target, name string, body []byte) (_ *stream, err error) {
	if !validName(name) {
		return nil, errors.New("invalid call name")
	}
	if len(body) > c.o.MaxBody {
		return nil, fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(body), c.o.MaxBody)
	}
	dialing, cancel := context.WithTimeout(ctx, c.o.DialTimeout)
	defer cancel()
	conn, err := c.o.Mux.Dial(dialing, c.o.Proto, to.Address, to.ID)
	if err != nil {
		return nil, err
	}
	q := request{name: name}
	if end, ok := ctx.Deadline(); ok {
		q.left = max(time.Until(end), time.Millisecond)
	}
	s := &stream{ctx: ctx, conn: conn, r: bufio.NewReaderSize(conn, 2*chunkSize), name: name, to: to}
	s.close = sync.OnceFunc(func() { _ = conn.Close() })
	s.detach = context.AfterFunc(ctx, s.close)
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err = conn.Write(appendFrame(nil, kindStream, 1, q.head(), body)); err != nil {
		err = s.lost(err)
	} else {
		err = s.next()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		_ = s.Close()
		return nil, err
	}
	s.err = err
	return s, nil
}

// stream is the reader's end.
type stream struct {
	ctx    context.Context
	conn   net.Conn
	r      *bufio.Reader
	chunk  []byte // rest of the last data frame
	err    error  // what ended it
	name   string
	to     Target
	close  func()
	detach func() bool
}

// Read returns received data.
func (s *stream) Read(b []byte) (int, error) {
	for len(s.chunk) == 0 {
		if s.err == nil {
			s.err = s.next()
		}
		if errors.Is(s.err, io.EOF) {
			return 0, io.EOF
		}
		if s.err != nil {
			return 0, fmt.Errorf("stream %s of member %d: %w", s.name, s.to.ID, s.err)
		}
	}
	n := copy(b, s.chunk)
	s.chunk = s.chunk[n:]
	return n, nil
}

// next reads a frame. It returns [io.EOF] only at the end of a complete stream.
func (s *stream) next() error {
	f, err := readFrame(s.r, max(chunkSize, slack))
	if err != nil {
		return s.lost(err)
	}
	switch f.kind {
	case kindData:
		s.chunk = f.rest
		return nil
	case kindEnd:
		return io.EOF
	case kindError:
		e, err := parseError(f.rest)
		if err != nil {
			return s.lost(err)
		}
		return e
	}
	return s.lost(fmt.Errorf("frame of kind %d does not belong here", f.kind))
}

func (s *stream) lost(err error) error {
	if s.ctx.Err() != nil {
		return s.ctx.Err()
	}
	return fmt.Errorf("%w: %w", ErrLost, noEOF(err))
}

// Close ends the stream and notifies the sender.
func (s *stream) Close() error {
	s.detach()
	s.close()
	return nil
}
