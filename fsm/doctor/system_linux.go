package doctor

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// allowFragments configures a socket like those of clients, which do not discover the MTU of a path.
func allowFragments(network, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		if network == "udp4" {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DONT)
		} else {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_DONT)
		}
	})
}

// holderOf finds the program that has a UDP port of this machine.
func holderOf(port uint16) (h holder) {
	sockets := map[string]bool{} // as the links in /proc/PID/fd name them
	for _, table := range []string{"/proc/net/udp", "/proc/net/udp6"} {
		b, _ := os.ReadFile(table) // udp6 is missing on a kernel without IPv6
		for line := range strings.Lines(string(b)) {
			const local, inode = 1, 9
			f := strings.Fields(line)
			if len(f) > inode && strings.HasSuffix(f[local], fmt.Sprintf(":%04X", port)) {
				sockets["socket:["+f[inode]+"]"] = true
			}
		}
	}
	if h.held = len(sockets) > 0; !h.held {
		return h
	}
	open, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, fd := range open {
		if to, err := os.Readlink(fd); err == nil && sockets[to] {
			process := filepath.Dir(filepath.Dir(fd))
			name, _ := os.ReadFile(filepath.Join(process, "comm"))
			h.program = strings.TrimSpace(string(name))
			h.pid, _ = strconv.Atoi(filepath.Base(process))
			return h
		}
	}
	return h
}

// reportRefusals is needed on Windows only.
func reportRefusals(*net.UDPConn) {}
