//go:build unix

package rootctl

import (
	"os"
	"syscall"

	"github.com/rootd/rootd/transport/safefs"
)

// isOwnFile reports whether only the user of this process can change a file.
func isOwnFile(path string) bool {
	const writableByOthers = 0o022
	info, err := safefs.Stat(path)
	return err == nil && info.Mode()&writableByOthers == 0 && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}
