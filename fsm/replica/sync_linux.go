package replica

import (
	"os"
	"syscall"
)

// syncData writes the content of a file to the disk, without its times.
func syncData(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }
