package core

import (
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// outbox holds the datagrams that wait to be sent on one socket.
type outbox struct {
	sender udp.Sender
	batch  []udp.Message
	n      int
}

func newOutbox(conn udp.Conn) outbox {
	return outbox{sender: conn.NewSender(outboxSize), batch: make([]udp.Message, outboxSize)}
}

// Flush sends all outboxes. After it, the buffers of the messages may be reused.
func (w *Worker) Flush() {
	for i := range w.out {
		o := &w.out[i]
		if o.n == 0 {
			continue
		}
		bytes := 0
		for j := range o.batch[:o.n] {
			bytes += o.batch[j].N
		}
		sent, _ := o.sender.Write(o.batch[:o.n]) // an error means that the socket is closed; the reader gets it too
		w.Add(stats.Sent, sent)
		w.Add(stats.SentBytes, bytes*sent/o.n) // a socket does not say which datagrams it rejected, so they count with the mean size
		w.Add(stats.SendErrors, o.n-sent)
		clear(o.batch[:o.n]) // release the buffers
		o.n = 0
	}
	w.used = 0
}

// Post puts a datagram into the outbox of its socket. b must not change until the next flush.
func (w *Worker) Post(to session.Origin, b []byte) {
	o := &w.out[to.Port]
	if o.n == len(o.batch) {
		// The packet that is being sent is in the arena, so the arena must not be reused yet.
		w.flushKeepingArena()
	}
	o.batch[o.n] = udp.Message{Buf: b, N: len(b), Addr: to.Addr, Local: to.Local}
	o.n++
}

func (w *Worker) flushKeepingArena() {
	used := w.used
	w.Flush()
	w.used = used
}

// Packet starts a packet from this root. Its header is in the arena, with room for the largest payload. The next call overwrites a packet
// that was not sealed.
func (w *Worker) Packet(dst vl1.Address, verb vl1.Verb) vl1.Packet {
	return w.PacketFrom(w.Self.Address, dst, verb)
}

// PacketFrom is the same for a packet from a hosted identity.
func (w *Worker) PacketFrom(src, dst vl1.Address, verb vl1.Verb) vl1.Packet {
	if len(w.arena)-w.used < 2*packetSpace { // twice: a large packet is copied into its fragments
		w.Flush()
	}
	buf := w.arena[w.used : w.used : w.used+packetSpace]
	return vl1.NewPacket(buf, w.Random.Uint64(), dst, src, verb)
}

// SendPlain sends a packet from [Worker.Packet] without armor.
func (w *Worker) SendPlain(to session.Origin, p vl1.Packet) {
	w.used += len(p)
	w.Post(to, p)
}

// SendCopy sends a copy of an armored packet that fits into one datagram.
func (w *Worker) SendCopy(to session.Origin, p vl1.Packet, hops uint8) {
	c := append(w.Packet(p.Dest(), vl1.VerbNop)[:0], p...)
	c.SetHops(hops)
	w.SendPlain(to, c)
}

// Seal encrypts p for the peer of the session, sends it, and returns the packet ID as sent.
func (w *Worker) Seal(to session.Origin, s *session.Session, p vl1.Packet) uint64 {
	if !w.SendsToLeaving && s.Away(to.Addr.Addr(), w.Now) {
		w.Inc(stats.HandoffMuted)
		return 0
	}
	if w.Around.IsWithdrawn && !w.SendsToLeaving && !revivesPath(p) {
		p.SetHops(1)
	}
	return w.SealWith(to, &s.Key, w.SuiteFor(s), p)
}

// revivesPath reports whether a packet must go out as a direct one, even while this member is withdrawn. Without the answer to its HELLO, a
// client that reaches nothing else would lose its last path.
func revivesPath(p vl1.Packet) bool {
	inRe, _, _, err := vl1.DecodeOK(p)
	return err == nil && inRe == vl1.VerbHello
}

// SealWith is like [Worker.Seal], but takes the key and the suite, and also sends to a peer that is away.
func (w *Worker) SealWith(to session.Origin, key *vl1.Key, suite vl1.Suite, p vl1.Packet) uint64 {
	size := DatagramSize(p, to.Addr.Addr().Is6())
	if len(p) <= size {
		vl1.Armor(p, key, suite)
		w.used += len(p)
		w.Post(to, p)
		return p.ID()
	}
	p.SetFragmented(true)
	vl1.Armor(p, key, suite)
	w.used += len(p)
	id := p.ID()
	// Packets of this root need fewer than the seven fragments that are allowed.
	_ = vl1.Split(p, size, func(b []byte) {
		c := append(w.arena[w.used:w.used], b...)
		w.used += len(c)
		w.Post(to, c)
	})
	return id
}

// SuiteFor returns the cipher suite for a peer: AES only if it is enabled and the HELLO of the peer allows it. s may be nil.
func (w *Worker) SuiteFor(s *session.Session) vl1.Suite {
	if w.AES && s != nil && s.Protocol() >= 12 {
		return vl1.SuiteAES
	}
	return vl1.SuiteSalsa
}

// Answer seals p as the reply to the current packet. It sends nothing if the path is not confirmed and the reply is larger than the
// request.
func (w *Worker) Answer(to session.Origin, s *session.Session, p vl1.Packet) bool {
	if len(p) > w.Budget {
		w.Inc(stats.UnconfirmedWithheld)
		return false
	}
	w.Budget -= len(p)
	w.Seal(to, s, p)
	return true
}
