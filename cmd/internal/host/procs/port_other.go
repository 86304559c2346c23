//go:build !linux

package procs

// reserve does nothing on other systems, so two processes may choose the same port.
func reserve(uint16) bool { return true }
