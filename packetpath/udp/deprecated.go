// Package udp is the former import path of the batched UDP sockets. Its types are aliases, so a program may use both paths.
//
// Deprecated: Import github.com/rootd/rootd/transport/udp, and its package udptest for the network in memory.
package udp

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/udp/udptest" //nolint:depguard // this path included the network for tests
)

// Types that have moved.
type (
	Conn       = udp.Conn
	Fate       = udptest.Fate
	FateFunc   = udptest.FateFunc
	ListenFunc = udp.ListenFunc
	Message    = udp.Message
	Network    = udptest.Network
	Options    = udp.Options
	Sender     = udp.Sender
	Stats      = udp.Stats
)

// Errors that have moved.
var (
	ErrReusePort = udp.ErrReusePort
)

// Listen calls [udp.Listen].
func Listen(addr netip.AddrPort, o Options) (Conn, error) { return udp.Listen(addr, o) }

// Lossy calls [udptest.Lossy].
func Lossy(seed uint64, share float64, delay, jitter time.Duration) FateFunc {
	return udptest.Lossy(seed, share, delay, jitter)
}

// NewNetwork calls [udptest.NewNetwork].
func NewNetwork() *Network { return udptest.NewNetwork() }
