package link

import "encoding/binary"

// A datagram costs both members far more than its bytes. So the short packets and notifications that a batch has for one member share a
// datagram. None waits for that: a datagram stays open only until its batch leaves. linger.go has the exception.

// packedEnd is where the content of a packed datagram ends at the latest. It then fits the packet that every path carries.
const packedEnd = minSize - (40 + 8) - tagLen

// slot describes a datagram in an outbox.
type slot struct {
	k       *session
	at      *path
	counter uint64
	end     int  // of its content
	isOpen  bool // it is not encrypted yet
}

// pack is [Sender.datagram] for content that may share a datagram.
func (s *Sender) pack(k *session, at *path, h head, n int, body []byte) error {
	if headerLen+n+len(body) >= packedEnd {
		return s.datagram(k, at, h, n, body)
	}
	o := &s.out[at.port]
	i := o.latestFor(k)
	if i < 0 || !o.slots[i].isOpen || o.slots[i].at != at || !s.link.o.Packs() || !o.extend(i, h[:n], body) {
		return s.open(k, at, h, n, body)
	}
	return nil
}

// latestFor returns the index of the last datagram of a session, or -1. Only that one may grow, or packets would change their order.
func (o *outbox) latestFor(k *session) int {
	for i := o.n - 1; i >= 0; i-- {
		if o.slots[i].k == k {
			return i
		}
	}
	return -1
}

// extend adds a frame to an open datagram, and reports whether it had room.
func (o *outbox) extend(i int, head, body []byte) bool {
	const firstFrameAt = headerLen + 1 + frameLen
	d, b := &o.slots[i], o.batch[i].Buf
	isPacked, end := b[headerLen] == typePacked, d.end
	if !isPacked {
		end += firstFrameAt - headerLen
	}
	if end+frameLen+len(head)+len(body) > packedEnd {
		return false
	}
	if !isPacked {
		length := copy(b[firstFrameAt:], b[headerLen:d.end])
		b[headerLen] = typePacked
		binary.BigEndian.PutUint16(b[headerLen+1:], uint16(length))
	}
	d.end = len(appendFrame(b[:end], head, body))
	return true
}

// unpack handles the frames of a packed datagram. It stops at a malformed one, and returns false then.
func (r *reader) unpack(m *member, frames []byte) bool {
	for len(frames) > frameLen {
		end := frameLen + int(binary.BigEndian.Uint16(frames))
		if end == frameLen || end > len(frames) {
			return false
		}
		b := frames[frameLen:end:end]
		if (b[0] != typeRelay && b[0] != typeNotification) || !r.message(m, b) {
			return false
		}
		frames = frames[end:]
		if len(frames) == 0 {
			return true
		}
	}
	return false
}
