// Package inside has what the packages forward, names and services share to open connections into a network: where an address lies, and
// the interfaces between them.
package inside

import (
	"context"
	"net"
	"net/netip"

	"github.com/rootd/rootd/transport/vl2"
)

// Level is the feature level from which members connect to addresses inside a network. An older member would reset such a connection if
// the target is attached to it.
const Level = 8

// Stacks opens connections inside networks, from the addresses of their services.
type Stacks interface {
	DialTCP(ctx context.Context, id vl2.NetworkID, from netip.Addr, to netip.AddrPort) (Conn, error)
	DialUDP(id vl2.NetworkID, from netip.Addr, to netip.AddrPort) (Datagrams, error)
	// ProbeTCP returns nil if a port accepts connections. The listening program does not notice it.
	ProbeTCP(ctx context.Context, id vl2.NetworkID, from netip.Addr, to netip.AddrPort) error
}

// Conn is a TCP connection inside a network.
type Conn interface {
	net.Conn
	CloseWrite() error
	// SetLinger with 0 makes Close reset the connection.
	SetLinger(sec int) error
}

// Datagrams is a connected UDP socket inside a network.
type Datagrams interface {
	net.Conn
	// Wait returns nil when Read would return a packet, so that an idle flow needs no buffer.
	Wait() error
}

// Resolvers connects the DNS service of a network with its resolvers.
type Resolvers interface {
	// DialResolver opens a connection by "tcp" or "udp".
	DialResolver(ctx context.Context, id vl2.NetworkID, protocol string, to netip.AddrPort) (net.Conn, error)
	// SuspectResolver reports that a resolver has left a query unanswered.
	SuspectResolver(id vl2.NetworkID, at netip.AddrPort)
}
