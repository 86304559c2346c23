package tcprelay

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/packetpath"
)

// Many devices and browsers may share one address. Each kind has its own room there, so that neither locks out the other. The kind of a
// connection is known only from its first byte. Until then, it may use the room of both.

const (
	// busyHost is the number of connections from which an address cannot use the last quarter of [Options.Most]. So a few addresses cannot
	// take all room.
	busyHost = 100
	// ownQueue is how many bytes may wait for a client although slow clients of its address have filled [Limits.Queue].
	ownQueue = 16 << 10
)

// kind is what uses a connection.
type kind uint8

const (
	undecided kind = iota
	deviceKind
	browserKind
	kinds
)

func (r *Relay) browserRoom() int {
	if r.o.Web == nil {
		return 0
	}
	return cmp.Or(r.o.Limits.Browsers, r.o.Limits.Connections)
}

// accepts reports whether there is room for another connection of h. It is called with mu held.
func (r *Relay) accepts(h *host) bool {
	most := r.o.Most
	if h.conns >= busyHost {
		most -= most / 4
	}
	switch {
	case len(r.conns) >= most:
		r.refuse(packetpath.LimitTCPTotal, h)
	case h.conns >= r.o.Limits.Connections+r.browserRoom():
		r.refuse(packetpath.LimitTCPClients, h)
	default:
		return true
	}
	return false
}

// becomes gives the connection a place among those of its kind, and reports whether there was one.
func (c *conn) becomes(k kind) bool {
	r := c.relay
	room, limit := r.o.Limits.Connections, packetpath.LimitTCPClients
	if k == browserKind {
		room, limit = r.browserRoom(), packetpath.LimitTCPBrowsers
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.host.ofKind[k] >= room {
		r.refuse(limit, c.host)
		return false
	}
	c.host.ofKind[k]++
	c.kind = k
	return true
}

// reserve counts bytes that wait for the client, and reports whether they fit.
func (c *conn) reserve(size int64) bool {
	r := c.relay
	own, ofHost, all := c.queued.Add(size), c.host.queued.Add(size), r.queued.Add(size)
	if all <= maxQueued && (ofHost <= int64(r.o.Limits.Queue) || own <= ownQueue) {
		return true
	}
	c.release(size)
	atomic.AddUint64(&r.counters.Full, 1)
	r.noteLimit(packetpath.LimitTCPQueue, c.host)
	return false
}

func (c *conn) release(size int64) {
	c.queued.Add(-size)
	c.host.queued.Add(-size)
	c.relay.queued.Add(-size)
}

func (r *Relay) refuse(limit packetpath.Limit, h *host) {
	atomic.AddUint64(&r.counters.Refused, 1)
	r.noteLimit(limit, h)
}

func (r *Relay) noteLimit(limit packetpath.Limit, h *host) {
	r.limitHits.Note(limit, packetpath.LimitSource{IP: h.addr}, time.Since(r.start).Milliseconds())
}

// LimitHits returns the limits that have refused something in the last minute.
func (r *Relay) LimitHits() []packetpath.LimitHit {
	return r.limitHits.Recent(time.Since(r.start).Milliseconds())
}
