//go:build unix

package backup

import "syscall"

func freeSpace(path string) (free uint64, known bool) {
	var fs syscall.Statfs_t
	err := syscall.Statfs(path, &fs)
	return uint64(fs.Bavail) * uint64(fs.Bsize), err == nil //nolint:unconvert // signed on some systems
}

func sameDisk(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev == y.Dev
}
