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
	"github.com/rootd/rootd/transport/wait"
)

// Target is the member to call.
type Target struct {
	ID      pki.MemberID
	Address string // host:port of its mux
}

// CallerOptions are the options of a [Caller]. The mux is required.
type CallerOptions struct {
	Mux         *mux.Mux
	MaxInFlight int // calls in progress per member; others wait. 0 means 64
}

// Times of a connection.
const (
	SilenceLimit = 12 * time.Second // silence during a call after which the connection is given up
	pingAfter    = 3 * time.Second
	redialPause  = 250 * time.Millisecond // time after a failed dial during which calls fail immediately
	dialTimeout  = 10 * time.Second
	idleTimeout  = 5 * time.Minute // until an unused connection is closed
)

// maxSlots is the number of targets from which on those without a connection are removed.
const maxSlots = 256

// Caller calls other members. It keeps one connection to each, opened on demand.
type Caller struct {
	o       CallerOptions
	proto   mux.Proto
	wg      sync.WaitGroup
	started chan struct{} // closed by Run

	mu    sync.Mutex // guards the following fields
	ctx   context.Context
	slots map[Target]*slot
}

// slot holds the connection to one member.
type slot struct {
	conn    *callConn
	dialing chan struct{} // closed when the current dial ends; nil: none
	err     error         // result of the last dial
	retryAt time.Time     // earliest time of the next dial
}

// NewCaller returns a caller. Calls wait until Run has started.
func NewCaller(o CallerOptions) *Caller {
	o.MaxInFlight = cmp.Or(o.MaxInFlight, 64)
	return &Caller{o: o, proto: mux.RPC, started: make(chan struct{}), slots: map[Target]*slot{}}
}

// Expired returns a caller for [Server.HandleExpired], for a member whose own certificate has expired.
func (c *Caller) Expired() *Caller {
	expired := NewCaller(c.o)
	expired.proto = mux.Renew
	return expired
}

// Run owns the connections until ctx ends. Then it closes them and returns nil. It can run once.
func (c *Caller) Run(ctx context.Context) error {
	c.mu.Lock()
	c.ctx = ctx
	c.mu.Unlock()
	close(c.started)
	<-ctx.Done()
	c.mu.Lock()
	var conns []*callConn
	for _, s := range c.slots {
		if s.conn != nil {
			conns = append(conns, s.conn)
		}
	}
	c.mu.Unlock()
	for _, k := range conns {
		k.end(ErrClosed)
	}
	c.wg.Wait()
	return nil
}

// Call calls a member and returns the answer. Errors wrap an [*Error] from the member, the context's error, [ErrLost], or an error
// of [mux.Mux.Dial]. They also wrap [ErrNotSent] if nothing was sent. Call never repeats a call that may have been sent.
func (c *Caller) Call(ctx context.Context, to Target, name string, body []byte) ([]byte, error) {
	answer, err := c.call(ctx, to, name, body)
	if err != nil {
		return nil, fmt.Errorf("call %s of member %d: %w", name, to.ID, err)
	}
	return answer, nil
}

func (c *Caller) call(ctx context.Context, to Target, name string, body []byte) ([]byte, error) {
	if err := checkCall(name, body); err != nil {
		return nil, notSent{err}
	}
	for try := 0; ; try++ {
		k, err := c.connTo(ctx, to)
		if err != nil {
			return nil, notSent{err}
		}
		answer, sent, err := k.call(ctx, name, body)
		if sent {
			return answer, err
		}
		if try > 0 || !errors.Is(err, ErrLost) {
			return nil, notSent{err}
		}
		// The connection had ended before anything was sent.
	}
}

func checkCall(name string, body []byte) error {
	if !validName(name) {
		return errors.New("invalid call name")
	}
	if len(body) > maxBody {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(body), maxBody)
	}
	return nil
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
		if c.ctx.Err() != nil {
			c.mu.Unlock()
			return nil, ErrClosed
		}
		s := c.slotOf(to)
		switch {
		case s.conn != nil && !s.conn.ended():
			k := s.conn
			c.mu.Unlock()
			return k, nil
		case s.dialing == nil && s.err != nil && (waited || time.Now().Before(s.retryAt)):
			err := s.err
			c.mu.Unlock()
			return nil, err
		case s.dialing == nil:
			s.dialing = make(chan struct{})
			c.wg.Go(func() { c.dial(to, s) })
		}
		dialing := s.dialing
		c.mu.Unlock()
		select {
		case <-dialing:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// slotOf returns the slot of the member. The lock is held.
func (c *Caller) slotOf(to Target) *slot {
	s := c.slots[to]
	if s == nil {
		if len(c.slots) >= maxSlots { // removes the slots of former members and addresses
			for t, s := range c.slots {
				if s.conn == nil && s.dialing == nil {
					delete(c.slots, t)
				}
			}
		}
		s = new(slot)
		c.slots[to] = s
	}
	return s
}

func (c *Caller) dial(to Target, s *slot) {
	ctx, cancel := context.WithTimeout(c.ctx, dialTimeout)
	defer cancel()
	conn, err := c.o.Mux.Dial(ctx, c.proto, to.Address, to.ID)
	c.mu.Lock()
	defer c.mu.Unlock()
	close(s.dialing) // the waiting calls continue when the lock is released
	s.dialing, s.err = nil, err
	if err != nil {
		s.retryAt = time.Now().Add(redialPause)
		return
	}
	k := newCallConn(conn, c.o.MaxInFlight)
	if c.ctx.Err() != nil {
		k.end(ErrClosed)
		return
	}
	s.conn = k
	c.wg.Go(k.write)
	c.wg.Go(k.watch)
	c.wg.Go(func() {
		k.read()
		c.mu.Lock()
		if s.conn == k { // unless it was replaced
			s.conn = nil
		}
		c.mu.Unlock()
	})
}

// callConn is the caller's end of a connection.
type callConn struct {
	*wire
	inFlight chan struct{} // limits calls in progress

	mu      sync.Mutex // guards the following fields
	pending map[uint32]chan outcome
	next    uint32
	heard   time.Time // time of the last frame
	waiting time.Time // start of the current period with calls in progress
	used    time.Time // end of the last call
	retired bool      // accepts no more calls
}

type outcome struct {
	answer []byte
	err    error
}

func newCallConn(c net.Conn, maxInFlight int) *callConn {
	now := time.Now()
	return &callConn{
		wire: newWire(c), inFlight: make(chan struct{}, maxInFlight),
		pending: map[uint32]chan outcome{}, heard: now, waiting: now, used: now,
	}
}

// call performs one call. It reports whether any part of it may have been sent.
func (k *callConn) call(ctx context.Context, name string, body []byte) (answer []byte, sent bool, err error) {
	select {
	case k.inFlight <- struct{}{}:
		defer func() { <-k.inFlight }()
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
		f, err := readFrame(r, maxBody+slack)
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
		return f.unexpected()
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

// watch closes the connection if it is dead or unused.
func (k *callConn) watch() {
	for {
		select {
		case <-k.done:
			return
		case <-wait.NextTick(pingAfter):
		}
		k.mu.Lock()
		idle, since := len(k.pending) == 0, k.heard
		if k.waiting.After(since) {
			since = k.waiting
		}
		silent := time.Since(since)
		k.retired = idle && time.Since(k.used) >= idleTimeout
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
	if err := checkCall(name, body); err != nil {
		return nil, err
	}
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := c.o.Mux.Dial(dialing, c.proto, to.Address, to.ID)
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
	err    error  // reason for the end
	name   string
	to     Target
	close  func()
	detach func() bool
}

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
	return s.lost(f.unexpected())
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
