package webport

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Listeners maps each TCP port that listens to its sockets, as the links in /proc/PID/fd name them.
type Listeners map[uint16][]string

// ReadListeners returns those of this machine. It opens no port, so it needs no privilege. Without /proc, the result is empty.
func ReadListeners() Listeners {
	all := Listeners{}
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		b, _ := os.ReadFile(table) // tcp6 is missing on a kernel without IPv6
		all.parse(string(b))
	}
	return all
}

func (l Listeners) parse(table string) {
	const local, state, inode, listening = 1, 3, 9, "0A"
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) <= inode || fields[state] != listening {
			continue
		}
		_, digits, _ := strings.Cut(fields[local], ":")
		if port, err := strconv.ParseUint(digits, 16, 16); err == nil {
			l[uint16(port)] = append(l[uint16(port)], "socket:["+fields[inode]+"]")
		}
	}
}

// Has reports whether a program listens on the port, at any address.
func (l Listeners) Has(port uint16) bool { return len(l[port]) > 0 }

// Program returns the name of the program on a port. It is empty if this process may not see it.
func (l Listeners) Program(port uint16) string {
	open, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, fd := range open {
		if socket, err := os.Readlink(fd); err == nil && slices.Contains(l[port], socket) {
			name, _ := os.ReadFile(filepath.Join(filepath.Dir(filepath.Dir(fd)), "comm")) // the process may have ended
			return strings.TrimSpace(string(name))
		}
	}
	return ""
}
