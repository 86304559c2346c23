//go:build !linux

package replica

import "os"

// syncData writes the content of a file to the disk.
func syncData(f *os.File) error { return f.Sync() }
