package e2e

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// findDialer returns the name of the process that opened an accepted loopback connection, or "". All members dial from the same IP
// address, and TLS hides their certificates, so only the kernel has this information.
func findDialer(accepted net.Conn, pids map[string]int) string {
	var inode string
	for try := 0; try < 3 && inode == ""; try++ { // the list may skip a line while it changes
		inode = socketInode(accepted.RemoteAddr().(*net.TCPAddr).Port, accepted.LocalAddr().(*net.TCPAddr).Port)
	}
	for name, pid := range pids {
		dir := fmt.Sprintf("/proc/%d/fd", pid)
		files, _ := os.ReadDir(dir) // the process may be dead
		for _, file := range files {
			if target, _ := os.Readlink(filepath.Join(dir, file.Name())); target == "socket:["+inode+"]" {
				return name
			}
		}
	}
	return ""
}

// socketInode returns the inode of the IPv4 TCP socket with these ports, or "".
func socketInode(localPort, remotePort int) string {
	const localColumn, remoteColumn, inodeColumn = 1, 2, 9
	list, err := os.Open("/proc/net/tcp")
	if err != nil {
		return ""
	}
	defer list.Close()
	local, remote := fmt.Sprintf(":%04X", localPort), fmt.Sprintf(":%04X", remotePort)
	for lines := bufio.NewScanner(list); lines.Scan(); {
		columns := strings.Fields(lines.Text())
		if len(columns) <= inodeColumn {
			continue
		}
		if strings.HasSuffix(columns[localColumn], local) && strings.HasSuffix(columns[remoteColumn], remote) {
			return columns[inodeColumn]
		}
	}
	return ""
}
