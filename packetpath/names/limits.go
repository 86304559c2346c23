package names

import (
	"hash/maphash"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Limits on the load that one device can cause. Normal use stays far below them, and so do most benchmarks.
const (
	queryRate            = 50_000 // per second
	queryBurst           = 50_000
	oddName              = 100 // cost, in queries, of a name that must be converted
	maxDeviceConnections = 20
	maxConnections       = 1000
)

// client holds the limits of a device. In rare cases two devices share one.
type client struct {
	queries       packetpath.Bucket
	systemQueries packetpath.Bucket // see system.go
	forwards      atomic.Int32
	connections   atomic.Int32
}

const clients = 1 << 12

func (n *Names) client(id vl2.NetworkID, ip netip.Addr) *client {
	type key struct {
		id vl2.NetworkID
		ip netip.Addr
	}
	return &n.clients[maphash.Comparable(seed, key{id, id.Primary(ip)})%clients]
}

// allow reports whether a device may ask now. A query that is expensive counts as several.
func (c *client) allow(queries int) bool {
	return c.queries.Take(wait.Millis(), queries, queryRate, queryBurst)
}

// connect counts a connection of a device until release is called. It returns false if there are too many.
func (n *Names) connect(id vl2.NetworkID, from netip.Addr) (release func(), ok bool) {
	device := n.client(id, from)
	release = func() { n.connections.Add(-1); device.connections.Add(-1) }
	if all, own := n.connections.Add(1), device.connections.Add(1); all > maxConnections || own > maxDeviceConnections {
		release()
		atomic.AddUint64(&n.counters.Limited, 1)
		return nil, false
	}
	return release, true
}

// addressOfPeer returns the IP address of a socket address.
func addressOfPeer(a net.Addr) netip.Addr {
	switch a := a.(type) {
	case *net.UDPAddr:
		return a.AddrPort().Addr().Unmap()
	case *net.TCPAddr:
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}
