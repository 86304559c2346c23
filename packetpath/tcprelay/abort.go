package tcprelay

import (
	"net"
	"net/netip"
)

// Abort resets the connection of a client, without waiting for data that is not delivered yet.
func (r *Relay) Abort(client netip.AddrPort) {
	c := r.find(client)
	if c == nil || c.reader() == readerStopped { // then another process has it
		return
	}
	if stream, ok := c.stream.(*net.TCPConn); ok {
		_ = stream.SetLinger(0) // fails only if the connection has ended
	}
	_ = c.stream.Close()
}
