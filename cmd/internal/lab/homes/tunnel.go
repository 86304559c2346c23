package homes

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
)

// The records of the TCP relay, as a client writes and reads them. Package tcprelay describes the format.
const (
	recordStart = "\x17\x03\x03"
	greeting    = recordStart + "\x00\x04\x01\x0e\x00\x01" // version 1.14.1
	addressSize = 7
)

// tunnel is the connection of a client to its relay. Homes.mu guards it.
type tunnel struct {
	close  context.CancelFunc
	out    chan []byte
	unread []datagram // by a client that sleeps

	// The first of these was sent at waitingSince. None is read before the retransmission that follows the end of the sleep.
	waitingSince, retransmitsAt time.Time
}

// tunnels implements [client.Tunnels].
type tunnels struct{ homes *Homes }

func (ts tunnels) Open(c *client.Client) {
	const queued = 256 // records; a real client queues 64 KiB
	hs, h := ts.homes, ts.homes.all[c.Label()]
	ctx, cancel := context.WithCancel(hs.ctx)
	t := &tunnel{close: cancel, out: make(chan []byte, queued)}
	t.out <- []byte(greeting)
	h.tunnel = t
	if hs.ctx.Err() != nil { // a packet may arrive while the homes stop
		return
	}
	from, to := h.first.o.Router[0].External[0], h.o.Relay
	hs.ending.Go(func() {
		defer h.withTunnel(t, h.closeTunnel)
		if conn, err := hs.o.Dial(ctx, from, to); err == nil {
			h.withTunnel(t, c.TunnelOpened)
			hs.ending.Go(func() { t.write(ctx, conn) })
			h.read(t, conn)
		}
	})
}

func (ts tunnels) Send(c *client.Client, to netip.AddrPort, b []byte) {
	record := binary.BigEndian.AppendUint16([]byte(recordStart), uint16(addressSize+len(b)))
	record = binary.BigEndian.AppendUint16(append(append(record, 4), to.Addr().AsSlice()...), to.Port())
	select {
	case ts.homes.all[c.Label()].tunnel.out <- append(record, b...):
	default:
	}
}

func (ts tunnels) Close(c *client.Client) { ts.homes.all[c.Label()].closeTunnel() }

// withTunnel calls f under the lock, unless the home has given t up.
func (h *Home) withTunnel(t *tunnel, f func()) {
	h.homes.lock()
	defer h.homes.mu.Unlock()
	if h.tunnel == t {
		f()
	}
}

func (h *Home) closeTunnel() {
	if h.tunnel != nil {
		h.tunnel.close()
		h.tunnel = nil
		h.client.TunnelClosed()
	}
}

// write closes the connection when ctx ends.
func (t *tunnel) write(ctx context.Context, conn net.Conn) {
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	for {
		select {
		case <-ctx.Done():
			return
		case record := <-t.out:
			_, _ = conn.Write(record) // the reader gets the error, too
		}
	}
}

// read returns when the connection ends.
func (h *Home) read(t *tunnel, conn net.Conn) {
	in := bufio.NewReader(conn)
	for {
		head := make([]byte, len(recordStart)+2)
		if _, err := io.ReadFull(in, head); err != nil {
			return
		}
		message := make([]byte, binary.BigEndian.Uint16(head[len(recordStart):]))
		if _, err := io.ReadFull(in, message); err != nil || len(message) < addressSize || message[0] != 4 {
			return
		}
		from := netip.AddrPortFrom(netip.AddrFrom4([4]byte(message[1:])), binary.BigEndian.Uint16(message[5:]))
		h.withTunnel(t, func() {
			if len(t.unread) == 0 {
				t.waitingSince = time.Now()
			}
			t.unread = append(t.unread, datagram{from: from, payload: message[addressSize:]})
			h.readTunnel()
		})
	}
}

// awaitRetransmission holds back what has arrived during a sleep, until the relay would have sent it again. A relay that limits its pauses
// does so within a second, which the model leaves out.
func (h *Home) awaitRetransmission() {
	const firstPause = 200 * time.Millisecond
	t := h.tunnel
	if t == nil || len(t.unread) == 0 || !h.o.RelayBacksOff {
		return
	}
	t.retransmitsAt = t.waitingSince
	for pause := firstPause; t.retransmitsAt.Before(time.Now()); pause *= 2 {
		t.retransmitsAt = t.retransmitsAt.Add(pause)
	}
	time.AfterFunc(time.Until(t.retransmitsAt), func() { h.withTunnel(t, h.readTunnel) })
}

// readTunnel gives the client what has arrived, if it is awake.
func (h *Home) readTunnel() {
	for h.isActive() && h.tunnel != nil && len(h.tunnel.unread) > 0 && !time.Now().Before(h.tunnel.retransmitsAt) {
		d := h.tunnel.unread[0]
		h.tunnel.unread = slices.Delete(h.tunnel.unread, 0, 1)
		h.client.ReceiveTunneled(&h.homes.env, d.from, d.payload)
		h.keepTicking()
	}
}
