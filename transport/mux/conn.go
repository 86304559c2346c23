package mux

import (
	"net"

	"github.com/rootd/rootd/transport/pki"
)

type netConn = net.Conn // keeps the embedded field unexported

// Conn is an established connection. One goroutine may read while another one writes.
type Conn struct {
	netConn          // *tls.Conn
	raw     net.Conn // the connection below TLS
	onClose func()   // may be called more than once

	// The following fields are written under Mux.mu before Accept or Dial return the connection.

	proto Proto
	peer  pki.Peer // zero for guests
	guest string   // source address of a guest, for its limit
}

// Peer returns the member at the other end. It returns false for a guest, which is a client of [Join].
func (c *Conn) Peer() (pki.Peer, bool) { return c.peer, c.peer.ID != 0 }

// Operator returns name and key hash of the operator at the other end, or false.
func (c *Conn) Operator() (name string, key [32]byte, ok bool) {
	return c.peer.Operator, c.peer.KeyHash, c.peer.Operator != ""
}

func (c *Conn) Proto() Proto { return c.proto }

// Close closes the connection. It can take seconds to notify the other side.
func (c *Conn) Close() error {
	err := c.netConn.Close()
	c.onClose()
	return err
}

// cut closes the connection immediately, even while its owner uses it.
func (c *Conn) cut() {
	_ = c.raw.Close()
	c.onClose()
}

// PeerOf returns the member at the other end of a connection from Listen or Dial. It returns false for other connections and for
// guests.
func PeerOf(c net.Conn) (pki.Peer, bool) {
	if c, ok := c.(*Conn); ok {
		return c.Peer()
	}
	return pki.Peer{}, false
}

// host returns the address without the port.
func host(a net.Addr) string {
	h, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return h
}
