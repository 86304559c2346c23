package mux

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"
)

// These settings detect a dead connection, with or without unacknowledged data.
const (
	keepAliveAfter = 30 * time.Second // each pair of members has idle connections, and each probe costs a hundred bytes
	keepAliveEvery = 5 * time.Second
	keepAliveTries = 3
	UserTimeout    = 15 * time.Second // closes a connection with unacknowledged data; Linux only
)

var keepAlive = net.KeepAliveConfig{Enable: true, Idle: keepAliveAfter, Interval: keepAliveEvery, Count: keepAliveTries}

// ListenTCP listens on host:port; an empty host means all addresses of both families. On Linux the listener also opens while no
// interface has the address, and works as soon as one has it.
func ListenTCP(ctx context.Context, address string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAliveConfig: keepAlive, Control: func(network, address string, c syscall.RawConn) error {
		return errors.Join(freeBind(network, address, c), limitSegments(network, address, c))
	}}
	lc.SetMultipathTCP(false) // most kernels cannot limit the segments of such a socket
	return lc.Listen(ctx, "tcp", address)
}

// AdoptListener gives a listener from another process the segment size of [ListenTCP], as far as the system allows it.
func AdoptListener(l net.Listener) {
	tcp, ok := l.(*net.TCPListener)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = limitSegments("", "", raw) // fails only after Close
	}
}

// DialTCP connects to host:port.
func DialTCP(ctx context.Context, address string) (net.Conn, error) {
	d := net.Dialer{KeepAliveConfig: keepAlive, Control: limitSegments}
	return d.DialContext(ctx, "tcp", address)
}
