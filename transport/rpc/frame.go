package rpc

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"time"
)

type kind byte

const (
	kindCall   kind = 1
	kindAnswer kind = 2
	kindError  kind = 3
	kindCancel kind = 4
	kindPing   kind = 5
	kindPong   kind = 6
	kindStream kind = 7
	kindData   kind = 8
	kindEnd    kind = 9
)

const (
	maxBody   = 1 << 20 // bytes in a call or an answer
	headLen   = 9       // length, kind, call
	slack     = 9216    // room for names or an error besides the body
	maxName   = 64      // bytes in the name of a call
	maxCode   = 64
	maxText   = 4096
	chunkSize = 32 << 10 // bytes of a stream in one frame
)

var errShort = errors.New("frame too short")

// frame is one frame. rest is everything after the head.
type frame struct {
	kind kind
	call uint32
	rest []byte
}

// unexpected returns the error for a frame that is not valid at this point.
func (f frame) unexpected() error { return fmt.Errorf("unexpected frame of kind %d", f.kind) }

func appendFrame(b []byte, k kind, call uint32, parts ...[]byte) []byte {
	n := headLen - 4
	for _, p := range parts {
		n += len(p)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(n))
	b = append(b, byte(k))
	b = binary.BigEndian.AppendUint32(b, call)
	for _, p := range parts {
		b = append(b, p...)
	}
	return b
}

// readFrame reads a frame with at most limit bytes after the head. It allocates memory as data arrives, not as the length claims.
func readFrame(r *bufio.Reader, limit int) (f frame, err error) {
	var head [headLen]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return f, err
	}
	n := int64(binary.BigEndian.Uint32(head[:])) - (headLen - 4)
	f.kind, f.call = kind(head[4]), binary.BigEndian.Uint32(head[5:])
	switch {
	case n < 0:
		return f, errShort
	case n > int64(limit):
		return f, fmt.Errorf("frame of %d bytes, at most %d", n, limit)
	case f.kind < kindCall || f.kind > kindEnd:
		return f, fmt.Errorf("frame of unknown kind %d", f.kind)
	case n == 0:
		return f, nil
	}
	const trusted = 64 << 10
	f.rest = make([]byte, min(n, trusted))
	if _, err := io.ReadFull(r, f.rest); err != nil {
		return f, noEOF(err)
	}
	for int64(len(f.rest)) < n {
		at := len(f.rest)
		f.rest = append(f.rest, make([]byte, min(n-int64(at), int64(at)))...)
		if _, err := io.ReadFull(r, f.rest[at:]); err != nil {
			return f, noEOF(err)
		}
	}
	return f, nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// request is the content of a call or stream frame.
type request struct {
	left time.Duration // until the deadline; 0: none
	name string
	body []byte
}

func (q *request) head() []byte {
	ms := uint32(0)
	if q.left > 0 {
		ms = uint32(min(max(q.left.Milliseconds(), 1), math.MaxUint32))
	}
	b := binary.BigEndian.AppendUint32(nil, ms)
	b = append(b, byte(len(q.name)))
	return append(b, q.name...)
}

func parseRequest(b []byte) (q request, err error) {
	if len(b) < 5 {
		return q, errShort
	}
	q.left = time.Duration(binary.BigEndian.Uint32(b)) * time.Millisecond
	n := int(b[4])
	if b = b[5:]; len(b) < n {
		return q, errShort
	}
	if q.name, q.body = string(b[:n]), b[n:]; !validName(q.name) {
		return request{}, errors.New("call with an invalid name")
	}
	return q, nil
}

// validName accepts 1 to 64 of a-z, 0-9, '-', '_', '.', '/'.
func validName(s string) bool {
	return s != "" && len(s) <= maxName && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-_./") == ""
}

func (e *Error) encode() []byte {
	code, text, hint := e.Code[:min(len(e.Code), maxCode)], e.Text[:min(len(e.Text), maxText)], e.Hint[:min(len(e.Hint), maxText)]
	b := append([]byte{byte(len(code))}, code...)
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(text))), text...)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(hint))), hint...)
}

func parseError(b []byte) (*Error, error) {
	if len(b) < 1 || len(b) < 1+int(b[0]) {
		return nil, errShort
	}
	e := &Error{Code: Code(b[1 : 1+int(b[0])])}
	b = b[1+int(b[0]):]
	for _, s := range []*string{&e.Text, &e.Hint} {
		if len(b) < 2 {
			return nil, errShort
		}
		n := int(binary.BigEndian.Uint16(b))
		if b = b[2:]; len(b) < n {
			return nil, errShort
		}
		*s, b = string(b[:n]), b[n:]
	}
	if len(b) != 0 {
		return nil, errors.New("frame too long")
	}
	return e, nil
}

const (
	queueLen     = 64               // unsent frames per connection
	writeTimeout = 20 * time.Second // for one write
	bufSize      = 16 << 10
)

// wire is a connection with a goroutine that writes.
type wire struct {
	conn  net.Conn
	queue chan []byte
	done  chan struct{} // closed when the connection ends
	once  sync.Once
	err   error // reason for the end; read after done
}

func newWire(c net.Conn) *wire {
	return &wire{conn: c, queue: make(chan []byte, queueLen), done: make(chan struct{})}
}

// end closes the connection. The first reason is kept.
func (w *wire) end(err error) {
	w.once.Do(func() {
		w.err = err
		close(w.done)
		_ = w.conn.Close()
	})
}

func (w *wire) ended() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// write sends queued frames until the connection ends.
func (w *wire) write() {
	out := bufio.NewWriterSize(w.conn, bufSize)
	for {
		select {
		case <-w.done:
			return
		case b := <-w.queue:
			_ = w.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			_, err := out.Write(b)
			for err == nil && len(w.queue) > 0 { // no other goroutine takes from the queue
				_, err = out.Write(<-w.queue)
			}
			if err == nil {
				err = out.Flush()
			}
			if err != nil {
				w.end(err)
				return
			}
		}
	}
}

// post queues a frame if there is room. It is for pings and cancellations, which may be lost.
func (w *wire) post(b []byte) {
	select {
	case w.queue <- b:
	default:
	}
}
