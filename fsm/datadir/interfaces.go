package datadir

import (
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Interfaces holds the addresses of a machine's interfaces that are up.
type Interfaces struct {
	All     []netip.Addr
	Lasting []netip.Addr   // those that are fit for a planet: not temporary, and not of a container bridge or a VPN
	Subnets []netip.Prefix // each address with the length of its prefix
	unfit   map[netip.Addr]string
}

// ReadInterfaces returns the present addresses of this machine. It asks only the kernel.
func ReadInterfaces() (Interfaces, error) {
	ifs, err := net.Interfaces()
	if err != nil {
		return Interfaces{}, fmt.Errorf("list network interfaces: %w", err)
	}
	table, _ := os.ReadFile("/proc/thread-self/net/if_inet6") // missing without IPv6, and on other systems than Linux
	flags := parseIPv6Flags(string(table))
	var m Interfaces
	for _, i := range ifs {
		if i.Flags&net.FlagUp == 0 {
			continue
		}
		addrs, err := i.Addrs()
		if err != nil {
			continue // the interface has disappeared
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				m.add(i.Name, p.Addr().Unmap(), flags[p.Addr()])
				m.Subnets = append(m.Subnets, p)
			}
		}
	}
	return m, nil
}

// InterfaceAddrs returns the addresses of this machine's interfaces that are up.
func InterfaceAddrs() ([]netip.Addr, error) {
	m, err := ReadInterfaces()
	return m.All, err
}

// Flags of an IPv6 address, from linux/if_addr.h.
const (
	flagTemporary  = 0x01
	flagDuplicate  = 0x08
	flagDeprecated = 0x20
)

// The names that container runtimes, hypervisors and VPNs give to their interfaces.
var (
	containerInterface = regexp.MustCompile(`^(docker|br-[0-9a-f]{12}$|podman|cni|flannel|cali|cilium|kube-|` +
		`lxcbr|lxdbr|incusbr|virbr|vboxnet|vmnet)`)
	vpnInterface = regexp.MustCompile(`^(zt|feth|tailscale|wg|tun|utun|tap|nebula)`)
)

func (m *Interfaces) add(name string, a netip.Addr, flags uint64) {
	m.All = append(m.All, a)
	var why string
	switch {
	case flags&flagTemporary != 0:
		why = "a temporary IPv6 address, which the system replaces within days"
	case flags&flagDeprecated != 0:
		why = "a deprecated IPv6 address, which the system will remove"
	case flags&flagDuplicate != 0:
		why = "an address that another machine of the network has, too"
	case containerInterface.MatchString(name):
		why = "the address of " + name + ", a network for containers or virtual machines"
	case vpnInterface.MatchString(name) && !IsPublic(a): // a tunnel may also bring a fixed public address to a home server
		why = "the address of the VPN interface " + name
	default:
		m.Lasting = append(m.Lasting, a)
		return
	}
	if m.unfit == nil {
		m.unfit = map[netip.Addr]string{}
	}
	m.unfit[a] = why
}

// Warnings names the endpoints whose address this machine has, but is not fit for a planet. It returns one sentence for each address.
func (m *Interfaces) Warnings(endpoints []netip.AddrPort) (all []string) {
	for _, a := range addrsOf(endpoints) {
		if why := m.unfit[a]; why != "" && !slices.Contains(m.Lasting, a) {
			all = append(all, fmt.Sprintf("endpoint %s is %s: choose an address that lasts", a, why))
		}
	}
	return all
}

// parseIPv6Flags reads the format of /proc/net/if_inet6: address, interface index, prefix length, scope, flags, interface name.
func parseIPv6Flags(table string) map[netip.Addr]uint64 {
	all := map[netip.Addr]uint64{}
	for line := range strings.Lines(table) {
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}
		raw, errAddr := hex.DecodeString(fields[0])
		flags, errFlags := strconv.ParseUint(fields[4], 16, 32)
		if errAddr == nil && errFlags == nil && len(raw) == net.IPv6len {
			all[netip.AddrFrom16([net.IPv6len]byte(raw))] = flags
		}
	}
	return all
}

// addrsOf returns the IP addresses of endpoints, each once.
func addrsOf(endpoints []netip.AddrPort) (all []netip.Addr) {
	for _, e := range endpoints {
		if !slices.Contains(all, e.Addr()) {
			all = append(all, e.Addr())
		}
	}
	return all
}
