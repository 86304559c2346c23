package world

import (
	"net"
	"net/netip"
	"regexp"
)

// traffic is the bytes that members have sent to members and received from them, with the headers of IP, UDP and TCP.
type traffic map[trafficKey]int

type trafficKey struct {
	place    int
	protocol string
	sent     bool
}

const (
	// tcpHeaders are those of a segment with timestamps, and of every second acknowledgement: an answer carries the other.
	tcpHeaders  = 52 + 52/2
	udp4Headers = 28
	udp6Headers = 48
)

// countTraffic counts a packet if it is between two members. The caller holds mu.
func (e *earth) countTraffic(from, to netip.Addr, protocol string, bytes int) {
	a, b := e.places[from], e.places[to]
	if a.member && b.member && a != b {
		e.traffic[trafficKey{a.number, protocol, true}] += bytes
		e.traffic[trafficKey{b.number, protocol, false}] += bytes
	}
}

// countDatagram names a datagram by its ports. The caller holds mu.
func (e *earth) countDatagram(from, to netip.AddrPort, size int) {
	protocol := "HELLO probes" // from a port of their own
	switch {
	case to.Port() == clusterPort:
		protocol = "link"
	case to.Port() == from.Port():
		protocol = "other root"
	}
	headers := udp4Headers
	if to.Addr().Is6() {
		headers = udp6Headers
	}
	e.countTraffic(from.Addr(), to.Addr(), protocol, size+headers)
}

// countedConn is the dialing end of a TCP connection. It counts both directions.
type countedConn struct {
	net.Conn
	earth    *earth
	protocol string // from the first message of TLS; guarded by earth.mu
}

var protocolName = regexp.MustCompile(`rootd-[a-z]+`)

func (c *countedConn) Write(b []byte) (int, error) {
	c.count(c.LocalAddr(), c.RemoteAddr(), b)
	return c.Conn.Write(b)
}

func (c *countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.count(c.RemoteAddr(), c.LocalAddr(), b[:n])
	}
	return n, err
}

func (c *countedConn) count(from, to net.Addr, b []byte) {
	c.earth.mu.Lock()
	defer c.earth.mu.Unlock()
	if c.protocol == "" {
		c.protocol = "TCP " + string(protocolName.Find(b))
	}
	c.earth.countTraffic(from.(*net.TCPAddr).AddrPort().Addr(), to.(*net.TCPAddr).AddrPort().Addr(), c.protocol, len(b)+tcpHeaders)
}
