// Package adopt reads the home directory of a zerotier-one, and the networks of ZeroTier Central, for rootctl init and rootctl network
// adopt. It never writes there.
//
//	home.go         the directory, its port and its process
//	worlds.go       planets, moons and their signing keys, also where containers keep them
//	peers.go        the clients of a root
//	networks.go     the networks of a controller
//	devices.go      their devices, and which of them keeps an address
//	differences.go  warnings of what rootd cannot take over
//	central*.go     Central's API and saved answers, and their networks, members and rules
package adopt

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/rootd/rootd/fsm/datadir"
)

// Names in the home directory.
const (
	dirPeers    = "peers.d"
	dirMoons    = "moons.d"
	dirNetworks = "controller.d/network"
	filePort    = "zerotier-one.port"
	filePID     = "zerotier-one.pid"
)

// Home is the home directory of a zerotier-one. It need not be complete.
type Home struct{ Dir string }

// Locate takes a directory or an identity file, and returns both. isHome is false for a file that has nothing of a zerotier-one beside it.
func Locate(path string) (h Home, identityFile string, isHome bool) {
	if fi, err := os.Stat(path); err == nil && fi.IsDir() {
		return Home{path}, filepath.Join(path, datadir.FileSecret), true
	}
	h = Home{filepath.Dir(path)}
	return h, path, slices.ContainsFunc([]string{dirPeers, filePort, dirNetworks}, h.has)
}

func (h Home) path(name string) string { return filepath.Join(h.Dir, name) }

func (h Home) has(name string) bool {
	_, err := os.Stat(h.path(name))
	return err == nil
}

// number returns 0 if the file does not hold a number.
func (h Home) number(name string) int {
	b, err := os.ReadFile(h.path(name))
	if err != nil {
		return 0
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		return 0
	}
	return max(0, n)
}

// Port returns the UDP port of the zerotier-one, 0 if it is unknown.
func (h Home) Port() uint16 {
	if port := h.number(filePort); port <= math.MaxUint16 {
		return uint16(port)
	}
	return 0
}

// Running returns the process ID of the zerotier-one, 0 if it does not run on this machine.
func (h Home) Running() int {
	pid := h.number(filePID)
	if name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); err != nil || !strings.HasPrefix(string(name), "zerotier") {
		return 0
	}
	return pid
}

// StopWarning returns "" if the zerotier-one stopped cleanly. Only then has it written its peers, and removed its PID file.
func (h Home) StopWarning() string {
	pid := h.number(filePID)
	if pid == 0 {
		return ""
	}
	p, err := os.FindProcess(pid)
	if err == nil {
		err = p.Signal(syscall.Signal(0))
	}
	if err == nil || errors.Is(err, fs.ErrPermission) {
		return "zerotier-one is still running, and writes the addresses of its devices when it stops: stop it, then run this command again"
	}
	return "zerotier-one did not write the addresses of its devices when it ended: " +
		"some devices may need four minutes to find this root again"
}
