package challenge

import (
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
)

// limitedListener closes the connections of a sender that has too many, so that one sender cannot lock out the others.
type limitedListener struct {
	net.Listener
	limit   int32
	count   func(from netip.Addr) *atomic.Int32 // returns the open connections of a sender
	refused *atomic.Uint64
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		open := l.count(senderOf(c))
		if open.Add(1) <= l.limit {
			return &countedConn{c, sync.OnceFunc(func() { open.Add(-1) })}, nil
		}
		open.Add(-1)
		l.refused.Add(1)
		_ = c.Close()
	}
}

// senderOf returns the zero value for a connection that was reset at once.
func senderOf(c net.Conn) netip.Addr {
	at, _ := c.RemoteAddr().(*net.TCPAddr)
	return at.AddrPort().Addr().Unmap()
}

type countedConn struct {
	net.Conn
	release func()
}

func (c *countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}
