package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// system holds the paths and commands that differ between operating systems.
type system struct {
	client string // home directory of the ZeroTier client
	admin  string // how to get more rights
	routes string // command that shows the routes
	mtu    string // command that sets the MTU; a format for interface name and size
	clock  string // command that turns on time synchronization
}

var systems = map[string]system{
	"linux": {"/var/lib/zerotier-one", "run this command with sudo", "ip route", "sudo ip link set dev %s mtu %d", "sudo timedatectl set-ntp true"},
	"darwin": {
		"/Library/Application Support/ZeroTier/One", "run this command with sudo", "netstat -rn", "sudo ifconfig %s mtu %d",
		"sudo systemsetup -setusingnetworktime on",
	},
	"freebsd": {"/var/db/zerotier-one", "run this command with sudo", "netstat -rn", "sudo ifconfig %s mtu %d", "sudo service ntpd onestart"},
	"windows": {
		filepath.Join(os.Getenv("ProgramData"), "ZeroTier", "One"), `use a terminal that was started with "Run as administrator"`, "route print",
		`netsh interface ipv4 set subinterface "%s" mtu=%d store=persistent, as administrator`, "w32tm /resync, as administrator",
	},
}

var here = systems[runtime.GOOS]

// winsock maps the errors of package syscall to the socket errors of Windows.
var winsock = map[syscall.Errno]syscall.Errno{
	syscall.EACCES: 10013, syscall.ENETUNREACH: 10051, syscall.ECONNRESET: 10054, syscall.ECONNREFUSED: 10061, syscall.EHOSTUNREACH: 10065,
}

// isAny reports whether err is one of the errors.
func isAny(err error, of ...syscall.Errno) bool {
	for _, e := range of {
		if errors.Is(err, e) || runtime.GOOS == "windows" && winsock[e] != 0 && errors.Is(err, winsock[e]) {
			return true
		}
	}
	return false
}
