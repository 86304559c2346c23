package tcprelay

import (
	"context"
	"encoding/binary"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// A relay can hand its connections over to the relay of another process. The client notices nothing, and other roots still reach it at
// the same UDP port. They would learn a new port only from the client's next HELLO, up to a minute later.
//
// The old relay first stops reading, in [Relay.HandOver]. It writes until its packet path stops, and then calls [Relay.StopWriting]. So the
// slow part, passing the sockets, does not pause the clients that use UDP. The new relay gets both results in [Relay.Adopt].

// Connection is a connection on its way to another relay. The JSON form is a format between versions.
type Connection struct {
	From    netip.AddrPort `json:"from"` // the client's address, as the packet path sees it
	Greeted bool           `json:"greeted,omitempty"`
	Unread  []byte         `json:"unread,omitempty"` // the start of an incomplete record

	Stream net.Conn     `json:"-"`
	Others *net.UDPConn `json:"-"` // to other roots; nil: none
}

// Unsent has, by [Connection.From], the bytes that clients have not got yet. They may begin in the middle of a record.
type Unsent map[netip.AddrPort][]byte

// maxUnsent limits the bytes for one slow client, because no packet is relayed while they are passed on.
const maxUnsent = 64 << 10

// expired is a deadline that ends a waiting call.
var expired = time.Unix(1, 0)

// HandOver stops accepting and reading, and calls pass with the connections of clients. pass must duplicate their sockets. Connections of
// browsers stay. The packet path must still be reading.
func (r *Relay) HandOver(ctx context.Context, pass func([]Connection) error) error {
	conns := r.stopAccepting()
	for _, c := range conns {
		c.stopReading()
	}
	var all []Connection
	for _, c := range conns {
		if !wait.Until(ctx, 50*time.Microsecond, func() bool { return c.reader() != readerStopping }) {
			return ctx.Err()
		}
		if c.reader() == readerStopped {
			others, _ := c.others.(*net.UDPConn)
			all = append(all, Connection{From: c.from, Greeted: c.greeted, Unread: c.unread, Stream: c.stream, Others: others})
		}
	}
	if !wait.Until(ctx, 50*time.Microsecond, func() bool { return len(r.in) == 0 }) {
		return ctx.Err()
	}
	err := pass(all)
	for _, c := range all {
		if c.Others != nil {
			_ = c.Others.Close() // the answers of other roots wait in the duplicate
		}
	}
	return err
}

// stopAccepting returns all connections. New ones wait in the listeners, if the other process has those.
func (r *Relay) stopAccepting() []*conn {
	for _, l := range r.o.Listeners {
		_ = l.Close()
	}
	r.accepting.Wait()
	return r.connections()
}

func (r *Relay) connections() []*conn {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Collect(maps.Values(r.conns))
}

// StopWriting follows [Relay.HandOver]. After it, this relay does not touch the connections, and [Relay.Close] does not end them.
func (r *Relay) StopWriting(ctx context.Context) (Unsent, error) {
	conns := slices.DeleteFunc(r.connections(), func(c *conn) bool { return c.reader() != readerStopped })
	for _, c := range conns {
		c.stopWriting()
	}
	unsent := Unsent{}
	for _, c := range conns {
		if !wait.Until(ctx, 50*time.Microsecond, c.writerEnded) {
			return nil, ctx.Err()
		}
		if b := c.unsent(); len(b) > 0 {
			unsent[c.from] = b
		}
	}
	return unsent, nil
}

// Adopt serves the connections of another relay. It closes those that exceed the limit on all connections.
func (r *Relay) Adopt(all []Connection, unsent Unsent) {
	for _, old := range all {
		c := &conn{relay: r, from: old.From, stream: old.Stream, greeted: old.Greeted, unread: old.Unread}
		if old.Others != nil {
			c.others = old.Others
		}
		c.out = unsent[old.From]
		c.loose = len(c.out)
		if !r.insert(c) {
			c.close()
			continue
		}
		if socket := c.others; socket != nil {
			r.ending.Go(func() { c.answers(socket) })
		}
		c.wake()
		go c.serve()
	}
}

// insert registers an adopted connection. Its address must stay, because the sessions of the packet path have it.
func (r *Relay) insert(c *conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || len(r.conns) >= r.o.Most || r.conns[c.from] != nil {
		return false
	}
	c.host = r.hostOf(c.from.Addr())
	c.release(-int64(len(c.out))) // counts them as queued, without a limit
	r.register(c)
	return true
}

// readerState is what the reading goroutine of a connection does.
type readerState uint8

const (
	readerRunning  readerState = iota
	readerWeb                  // it serves a browser
	readerStopping             // it must stop for a handover
	readerStopped              // it has stopped, and the connection is open
	readerEnded                // the connection has ended
)

func (c *conn) reader() readerState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

// changeReader changes the state if it is from, and reports whether it was.
func (c *conn) changeReader(from, to readerState) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state != from {
		return false
	}
	c.state = to
	return true
}

func (c *conn) stopReading() {
	if c.changeReader(readerRunning, readerStopping) {
		_ = c.stream.SetReadDeadline(expired)
	}
}

// readFor sets the deadline of the next reads, unless a handover has set one.
func (c *conn) readFor(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == readerRunning {
		_ = c.stream.SetReadDeadline(time.Now().Add(d))
	}
}

func (c *conn) stopWriting() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.muted = true
	if c.writing {
		_ = c.stream.SetWriteDeadline(expired)
	}
}

func (c *conn) writerEnded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.writing
}

// unsent returns the queued bytes, up to the first end of a record after maxUnsent.
func (c *conn) unsent() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	end := c.loose
	for end < len(c.out) && end < c.written+maxUnsent {
		end += recordHead + int(binary.BigEndian.Uint16(c.out[end+3:]))
	}
	return c.out[c.written:end]
}
