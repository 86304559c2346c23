package tcprelay

import (
	"net"
	"os"
)

// tlsHandshake is the first byte that a browser sends. ZeroTier's records only look like TLS, and have no handshake.
const tlsHandshake = 0x16

// serveWeb serves a connection that began with a handshake of TLS. head is what was read from it. If a handover has begun, the next relay
// serves it.
func (c *conn) serveWeb(head []byte) error {
	if !c.changeReader(readerRunning, readerWeb) {
		c.unread = head
		return os.ErrDeadlineExceeded
	}
	if c.becomes(browserKind) && !c.relay.o.Web(&unread{c.stream, head}) {
		return errRecord
	}
	return nil
}

// unread is a connection with the bytes that were read from it already.
type unread struct {
	net.Conn
	head []byte
}

func (u *unread) Read(b []byte) (int, error) {
	if len(u.head) == 0 {
		return u.Conn.Read(b)
	}
	n := copy(b, u.head)
	u.head = u.head[n:]
	return n, nil
}
