//go:build !linux

package tcprelay

import "net"

// retransmitSoon does nothing: only Linux can limit the pause between two retransmissions.
func retransmitSoon(net.Conn) {}
