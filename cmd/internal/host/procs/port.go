package procs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
)

// Ports are chosen below the range that kernels use for outgoing connections (32768 and up on Linux), so that none of these takes
// the port between the check and its use.
const (
	firstPort = 18_000
	lastPort  = 30_000
)

// ErrNoPort is returned if no free port was found.
var ErrNoPort = errors.New("no free port found")

// FreePort returns a port that neither UDP nor TCP uses at the moment. It belongs to this process until it ends, because a stopped
// member needs its ports again.
func FreePort(host netip.Addr) (netip.AddrPort, error) {
	for range 200 {
		port := uint16(firstPort + rand.N(lastPort-firstPort))
		ap := netip.AddrPortFrom(host, port)
		if reserve(port) && isFree(ap) { // isFree binds the port, which must not disturb its owner
			return ap, nil
		}
	}
	return netip.AddrPort{}, fmt.Errorf("%s: %w", host, ErrNoPort)
}

func isFree(ap netip.AddrPort) bool {
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(ap))
	if err != nil {
		return false
	}
	udp.Close()
	tcp, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(ap))
	if err != nil {
		return false
	}
	tcp.Close()
	return true
}
