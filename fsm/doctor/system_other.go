//go:build !linux && !windows

package doctor

import (
	"net"
	"syscall"
)

// holderOf reports whether a UDP port of this machine is in use. It cannot name the program.
func holderOf(port uint16) holder {
	c, err := net.ListenUDP("udp", &net.UDPAddr{Port: int(port)})
	if err == nil {
		_ = c.Close()
	}
	return holder{held: err != nil}
}

// allowFragments is needed on Linux only.
func allowFragments(_, _ string, _ syscall.RawConn) error { return nil }

// reportRefusals is needed on Windows only.
func reportRefusals(*net.UDPConn) {}
