package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/vl1"
)

// Machine describes the programs that should run on this machine.
type Machine struct {
	DataDir string // of a rootd; "" = none
	Client  string // home directory of a ZeroTier client; "" = none
	Memory  string // file in the format of /proc/meminfo; "" = /proc/meminfo
}

const (
	clientName = "zerotier-one" // prefix of the program name, which is longer on Windows
	usualPort  = 9993

	memoryLeast = 20 // warn if less than 1/20 of the memory is available
)

// ClientHome returns the home directory of the ZeroTier client of this machine, "" if there is none.
func ClientHome() string {
	if _, err := os.Stat(filepath.Join(here.client, "identity.public")); here.client == "" || errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return here.client
}

// examineRootd explains why the rootd of this machine does not answer. It returns silence if it finds no cause.
func (m *Machine) examineRootd(silence []Finding) []Finding {
	d, err := datadir.Read(m.DataDir)
	if err != nil {
		f := Finding{Kind: "data", Severity: Problem, Text: err.Error() + "."}
		if e, ok := errors.AsType[*datadir.Error](err); ok {
			f.Fix = e.Fix
		}
		return []Finding{f}
	}
	needs := []uint16{}
	for _, at := range d.Meta.Endpoints {
		needs = append(needs, at.Port())
	}
	for _, r := range d.Planet.Roots {
		for _, at := range r.Endpoints {
			if r.Identity == d.Identity.Identity && !d.Meta.Joined {
				needs = append(needs, at.Port())
			}
		}
	}
	hasPort := false
	for _, port := range append(needs, usualPort) {
		h := holderOf(port)
		if !h.held || h.program == "rootd" {
			hasPort = hasPort || h.held
			continue
		}
		f := finding(
			"port-taken", Problem,
			fmt.Sprintf("%s has UDP port %d, so rootd cannot start.", h, port),
			"stop it, or choose another port for rootd with the settings listen and endpoints")

		if strings.HasPrefix(h.program, clientName) {
			f.Fix = "sudo systemctl disable --now zerotier-one. To run both, choose another port for rootd with the settings listen and endpoints"
		}
		return []Finding{f}
	}
	if !hasPort {
		return []Finding{finding("rootd", Problem, "rootd does not run on this machine.", "sudo systemctl start rootd. If it ends again, journalctl -u rootd shows why")}
	}
	return silence
}

// examineMemory checks whether the machine is running out of memory.
func (m *Machine) examineMemory() []Finding {
	b, err := os.ReadFile(cmp.Or(m.Memory, "/proc/meminfo"))
	if err != nil {
		return nil // not Linux
	}
	kib := map[string]uint64{}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 {
			kib[f[0]], _ = strconv.ParseUint(f[1], 10, 64)
		}
	}
	free, all := kib["MemAvailable:"], kib["MemTotal:"]
	if free == 0 || free >= all/memoryLeast {
		return nil
	}
	return []Finding{finding(
		"memory", Warning,
		fmt.Sprintf("This machine has only %d of its %d MiB of memory left. The kernel may end rootd.", free>>10, all>>10),
		"stop other programs, or add memory: ps aux --sort -rss shows which programs use it")}
}

// examineClient checks whether the client runs, and whether it uses the planet. It returns the client's own planet, or nil if the client uses
// ZeroTier's public roots.
func (m *Machine) examineClient(planet *vl1.World) (found []Finding, own *vl1.World) {
	port := uint64(usualPort)
	if b, err := os.ReadFile(filepath.Join(m.Client, "zerotier-one.port")); err == nil {
		if n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 16); err == nil && n != 0 {
			port = n
		}
	}
	switch h := holderOf(uint16(port)); {
	case !h.held && !hasControlPort(uint16(port)): // a client that is offline has no UDP socket
		found = append(found, finding("client", Problem, "The ZeroTier client of this machine does not run.", "start it: rootctl help clients.md has the command"))
	case h.held && h.program != "" && !strings.HasPrefix(h.program, clientName):
		found = append(found, finding("port-taken", Problem, fmt.Sprintf("%s has UDP port %d, which the ZeroTier client of this machine needs.", h, port), "stop it, and start the client again"))
	}
	b, err := os.ReadFile(filepath.Join(m.Client, "planet"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return append(found, finding("client-planet", Warning, "The planet of the ZeroTier client cannot be read: "+err.Error()+".", here.admin)), nil
	}
	if err == nil {
		if own, _, err = vl1.DecodeWorld(b); err != nil {
			return append(found, finding("client-planet", Problem, "The planet file of the ZeroTier client is damaged: "+err.Error()+".", "copy it again, as a binary file: rootctl help clients.md")), nil
		}
	}
	fix := "copy the planet of your root into " + m.Client + ", and restart the client"
	switch {
	case own == nil || own.ID == vl1.WorldIDEarth || own.ID == vl1.WorldIDMars:
		return append(found, finding("client-planet", Problem, "The ZeroTier client of this machine uses ZeroTier's own roots, not yours.", fix)), nil
	case planet != nil && own.ID != planet.ID:
		found = append(found, finding("client-planet", Problem, fmt.Sprintf("The ZeroTier client of this machine has another planet (%016x) than this one (%016x).", own.ID, planet.ID), fix))
	}
	return found, own
}

// holder is the process that has a UDP port open.
type holder struct {
	held    bool
	program string // "" = unknown
	pid     int
}

func (h holder) String() string {
	if h.program == "" {
		return "Another program (sudo shows its name)"
	}
	return fmt.Sprintf("%s (process %d)", h.program, h.pid)
}

// hasControlPort reports whether a client listens for zerotier-cli. The TCP port has the same number as the UDP port.
func hasControlPort(port uint16) bool {
	c, err := net.DialTimeout("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(int(port))), tcpWait)
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}
