package backup

import "golang.org/x/sys/unix"

func isInMemory(path string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil {
		return false
	}
	kind := uint32(fs.Type) // signed on some systems
	return kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC
}
