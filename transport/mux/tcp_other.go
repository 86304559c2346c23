//go:build !linux

package mux

import (
	"net"
	"syscall"
)

// setUserTimeout does nothing, because this system has no such option. Keep-alives and deadlines still apply.
func setUserTimeout(net.Conn) {}

// freeBind does nothing on this system, so a listener needs an address that an interface has.
func freeBind(string, string, syscall.RawConn) error { return nil }

// limitSegments does nothing on this system. The limit of a Linux machine at the other end still applies.
func limitSegments(string, string, syscall.RawConn) error { return nil }
