//go:build !linux && !windows

package doctor

import "net"

// holderOf reports whether a UDP port of this machine is in use. It cannot name the program.
func holderOf(port uint16) holder {
	c, err := net.ListenUDP("udp", &net.UDPAddr{Port: int(port)})
	if err == nil {
		_ = c.Close()
	}
	return holder{held: err != nil}
}
