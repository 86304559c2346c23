package names

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/transport/wait"
)

const (
	// maxPacket is the largest answer over UDP. It fits the MTU of any path.
	maxPacket = 1232
	// idle is how long a connection may be silent.
	idle = 10 * time.Second
	// headerLen is the size of the smallest message.
	headerLen = 12
)

// server is the state of one call of Serve.
type server struct {
	*zone
	ctx     context.Context
	running sync.WaitGroup
}

// packets answers queries over UDP. Local names are answered inline, because a goroutine would cost more than the answer.
func (s *server) packets(c net.PacketConn) {
	defer c.Close()
	defer context.AfterFunc(s.ctx, func() { c.Close() })()
	buf := make([]byte, maxPacket)
	for {
		n, from, err := c.ReadFrom(buf)
		if err != nil {
			if s.ended(err) {
				return
			}
			continue
		}
		s.answer(buf[:n], addressOfPeer(from), false, func(b []byte) {
			_, _ = c.WriteTo(b, from) // the device asks again
		}, s.running.Go)
	}
}

// connections answers queries over TCP.
func (s *server) connections(l net.Listener) {
	defer l.Close()
	defer context.AfterFunc(s.ctx, func() { l.Close() })()
	for {
		c, err := l.Accept()
		if err != nil {
			if s.ended(err) {
				return
			}
			continue
		}
		from := addressOfPeer(c.RemoteAddr())
		release, ok := s.names.connect(s.id, from)
		if !ok {
			c.Close()
			continue
		}
		s.running.Go(func() {
			defer release()
			defer c.Close()
			defer context.AfterFunc(s.ctx, func() { c.Close() })()
			s.connection(c, from)
		})
	}
}

// connection answers the queries of one connection. Answers from resolvers are sent when they arrive, in any order (RFC 7766).
func (s *server) connection(c net.Conn, from netip.Addr) {
	conn := &dns.Conn{Conn: c}
	var writing sync.Mutex // keeps each answer in one piece
	send := func(b []byte) {
		writing.Lock()
		defer writing.Unlock()
		if _, err := conn.Write(b); err != nil {
			c.Close()
		}
	}
	// A device that reads no answers must not pile up goroutines. The limit is above that of forward, which fails further queries at once.
	var pending errgroup.Group
	pending.SetLimit(2 * maxDeviceForwards)
	defer pending.Wait() //nolint:errcheck // always nil; the device may have closed only its own side
	later := func(f func()) { pending.Go(func() error { f(); return nil }) }
	for {
		_ = c.SetDeadline(time.Now().Add(idle + s.names.timeout))
		if b, err := conn.ReadMsgHeader(nil); err != nil || !s.answer(b, from, true, send, later) {
			return
		}
	}
}

// ended reports whether an error means that the socket is closed. After other errors it pauses briefly.
func (s *server) ended(err error) bool {
	return s.ctx.Err() != nil || errors.Is(err, net.ErrClosed) || !wait.For(s.ctx, 10*time.Millisecond)
}

// answer sends the answer to a message. If that needs a resolver, it passes the work to later, which starts a goroutine. It returns false
// if the device exceeds its rate limit. The caller may reuse b.
func (s *server) answer(b []byte, from netip.Addr, tcp bool, send func([]byte), later func(func())) bool {
	c, q := &s.names.counters, new(dns.Msg)
	client := s.names.client(s.id, from)
	if !client.allow(1) {
		atomic.AddUint64(&c.Limited, 1)
		return false
	}
	if len(b) < headerLen || b[2]>>7 == 1 { // not a query; answering it could start a loop
		atomic.AddUint64(&c.Malformed, 1)
		return true
	}
	defer s.recover(q)
	reply := func(r *dns.Msg) {
		if !tcp {
			size := dns.MinMsgSize
			if o := q.IsEdns0(); o != nil {
				size = min(int(o.UDPSize()), maxPacket)
			}
			r.Truncate(size)
		}
		if b, err := r.Pack(); err == nil {
			send(b)
		}
	}
	err := q.Unpack(b)
	switch {
	case q.Opcode != dns.OpcodeQuery:
		reply(emptyAnswer(q, dns.RcodeNotImplemented))
		return true
	case err != nil || len(q.Question) != 1:
		atomic.AddUint64(&c.Malformed, 1)
		reply(emptyAnswer(q, dns.RcodeFormatError))
		return true
	}
	if strings.Contains(q.Question[0].Name, `\`) && !client.allow(oddName) {
		atomic.AddUint64(&c.Limited, 1)
		return false
	}
	r, elsewhere := s.reply(q, from)
	if elsewhere == "" {
		reply(r)
		return true
	}
	later(func() {
		defer s.recover(q)
		s.forward(s.ctx, q, r, elsewhere, from, tcp)
		reply(r)
	})
	return true
}

// recover stops a panic, so that one query cannot crash the root.
func (s *server) recover(q *dns.Msg) {
	if p := recover(); p != nil {
		atomic.AddUint64(&s.names.counters.Failed, 1)
		s.names.log.Error("DNS query failed", "error", fmt.Sprintf("network %s: %v\n%v\n%s", s.id, p, q.Question, debug.Stack()))
	}
}

// emptyAnswer returns an empty answer with an error code.
func emptyAnswer(q *dns.Msg, code int) *dns.Msg {
	r := new(dns.Msg)
	r.Id, r.Response, r.Opcode, r.RecursionDesired, r.Rcode = q.Id, true, q.Opcode, q.RecursionDesired, code
	return r
}
