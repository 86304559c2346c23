package client

import (
	"net/netip"

	"github.com/rootd/rootd/transport/vl1"
)

// This file decides when a client uses its TCP relay (OneService::nodeWirePacketSendFunction, service/OneService.cpp:3625 of 1.14.1).

// TCPMode is how a client uses its TCP relay.
type TCPMode uint8

// The modes.
const (
	NoTCP       TCPMode = iota
	TCPFallback         // after a minute without UDP
	OnlyTCP             // forceTcpRelay
)

// Tunnels are the TCP connections of clients to their relays.
type Tunnels interface {
	// Open begins to connect. A call of [Client.TunnelOpened] or [Client.TunnelClosed] must follow, but not from within Open.
	Open(c *Client)
	Send(c *Client, to netip.AddrPort, b []byte)
	Close(c *Client)
}

const (
	fallbackAfter = 60_000 // ms without UDP
	sleptFor      = 10_000 // ms by which a timer is late after a sleep (service/OneService.cpp:1186)
)

// tunnel is the state of a client that has a relay. Times are in ms.
type tunnel struct {
	mode              TCPMode
	isOpening, isOpen bool
	heardUDP          int64 // from a global address
	sent              int64 // to a global IPv4 address
	woke              int64 // or started
}

// isPacketOfTheInternet leaves out the junk that opens NATs.
func isPacketOfTheInternet(at netip.AddrPort, b []byte) bool {
	return len(b) >= vl1.MinDatagram && vl1.ScopeOf(at.Addr()) == vl1.ScopeGlobal
}

// sendThroughTunnel sends a datagram over TCP if that is in use, or begins to connect if it is due.
// The client sends the datagram over UDP, too, unless it has only TCP.
func (c *Client) sendThroughTunnel(e *Env, to netip.AddrPort, b []byte) {
	t := c.tunnel
	if !to.Addr().Is4() || !isPacketOfTheInternet(to, b) {
		return
	}
	isForced := t.mode == OnlyTCP
	lacksUDP := e.Now-t.heardUDP > fallbackAfter && e.Now-t.woke > fallbackAfter
	pause := e.Now - t.sent
	t.sent = e.Now
	if !isForced && !lacksUDP {
		return
	}
	if t.isOpen {
		e.Tunnels.Send(c, to, b)
		return
	}
	hasPaused := pause > tickPeriod/2 && pause < fallbackAfter
	if !t.isOpening && (isForced || hasPaused) {
		t.isOpening = true
		e.Tunnels.Open(c)
	}
}

// noteUDP closes the tunnel when UDP works again (service/OneService.cpp:1274).
func (c *Client) noteUDP(e *Env, from netip.AddrPort, b []byte) {
	t := c.tunnel
	if !isPacketOfTheInternet(from, b) {
		return
	}
	t.heardUDP = e.Now
	if t.isOpen {
		t.isOpen = false
		e.Tunnels.Close(c)
	}
}

// TunnelOpened reports that the connection to the relay stands.
func (c *Client) TunnelOpened() { c.tunnel.isOpening, c.tunnel.isOpen = false, true }

// TunnelClosed reports that the connection to the relay has failed or ended.
func (c *Client) TunnelClosed() { c.tunnel.isOpening, c.tunnel.isOpen = false, false }

// ReceiveTunneled is [Client.Receive] for a datagram from the relay. It belongs to no socket (service/OneService.cpp:3102).
func (c *Client) ReceiveTunneled(e *Env, from netip.AddrPort, b []byte) {
	c.receive(e, anySocket, from, b)
}
