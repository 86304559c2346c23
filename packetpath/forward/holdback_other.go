//go:build !linux

package forward

import "syscall"

func holdBack(string, string, syscall.RawConn) error { return nil }
