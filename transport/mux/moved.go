package mux

import (
	"net"
	"net/netip"
	"slices"
)

// CutFrom closes the connections whose local end has one of the addresses, and returns their number. Call it when the machine has lost
// them: the kernel keeps such a connection open for minutes, although it sends nothing.
func (m *Mux) CutFrom(lost []netip.Addr) int {
	var conns []*Conn
	m.mu.Lock()
	for c := range m.conns {
		if local, ok := c.raw.LocalAddr().(*net.TCPAddr); ok && slices.Contains(lost, local.AddrPort().Addr().Unmap()) {
			conns = append(conns, c)
		}
	}
	m.mu.Unlock()
	for _, c := range conns {
		c.cut()
	}
	return len(conns)
}
