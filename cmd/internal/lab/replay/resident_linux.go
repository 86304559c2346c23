package main

import (
	"os"
	"syscall"
)

// mostResident returns the most memory that a process had, in bytes.
func mostResident(p *os.ProcessState) int64 {
	return int64(p.SysUsage().(*syscall.Rusage).Maxrss) << 10 //nolint:unconvert // it has 32 bits on some processors
}
