package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/rootd/rootd/cmd/internal/host/config"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/problem"
)

// reach holds the addresses that decide whether clients and other members can reach this one.
type reach struct {
	listen    []netip.AddrPort // for clients
	endpoints []netip.AddrPort
	cluster   netip.AddrPort // for members; invalid = none
	address   string         // at which members dial this one; "" = guessed from the addresses of the machine
	machine   []netip.Addr   // addresses of its interfaces
}

// reach collects these addresses from the configuration and the data directory, which may be nil.
func (c *Config) reach(d *datadir.Dir) (r reach) {
	r = reach{listen: c.Listen, endpoints: c.Endpoints, cluster: c.Cluster.Listen, address: c.Cluster.Address}
	r.machine, _ = datadir.InterfaceAddrs() // without them, some checks are skipped
	defer func() { r.listen = slices.Concat(r.listen, c.further(r.endpoints)) }()
	if d == nil {
		return r
	}
	r.address = cmp.Or(r.address, d.Meta.Address)
	switch {
	case len(r.endpoints) > 0:
	case d.Meta.Joined:
		r.endpoints = d.Meta.Endpoints
		if record, _ := d.ReadAddresses(); len(record.Endpoints) > 0 { // the start reports a damaged file
			r.endpoints = record.Endpoints
		}
	case d.Meta.Founds():
		for _, root := range d.Planet.Roots {
			if root.Identity == d.Identity.Identity {
				r.endpoints = root.Endpoints
			}
		}
	}
	return r
}

// further returns listen addresses for endpoint ports that the default lacks. It returns none if the operator has set listen.
func (c *Config) further(endpoints []netip.AddrPort) (all []netip.AddrPort) {
	usual := DefaultConfig().Listen
	if !slices.Equal(c.Listen, usual) {
		return nil
	}
	for _, e := range endpoints {
		if at := wildcard(e.Addr().Is4(), e.Port()); !slices.Contains(usual, at) && !slices.Contains(all, at) {
			all = append(all, at)
		}
	}
	return all
}

// wildcard returns the listen address for all addresses of a family.
func wildcard(v4 bool, port uint16) netip.AddrPort {
	if v4 {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), port)
	}
	return netip.AddrPortFrom(netip.IPv6Unspecified(), port)
}

// reachProblems returns why others cannot reach this running member.
func (m *member) reachProblems() []problem.Problem {
	r := m.cfg.reach(m.dir)
	r.endpoints, r.listen = m.cluster.Endpoints(), slices.Concat(m.cfg.Listen, m.further)
	return slices.Concat(r.problems(), m.addresses.lost())
}

// problems returns why others cannot reach this member, each with the setting that fixes it.
func (r reach) problems() (all []problem.Problem) {
	var why string
	if r.listen, why = served(r.listen); why != "" {
		all = append(all, problem.EndpointUnserved.New("listen", why))
	}
	for _, e := range r.endpoints {
		if why := r.unserved(e); why != "" {
			all = append(all, problem.EndpointUnserved.Newf(e.String(), "clients cannot reach the endpoint %s: %s", e, why))
		}
	}
	at, err := netip.ParseAddrPort(r.address)
	oneAddress := r.cluster.IsValid() && !r.cluster.Addr().IsUnspecified()
	if err == nil && oneAddress && at.Addr().Is4() != r.cluster.Addr().Is4() {
		all = append(all, problem.EndpointUnserved.Newf("cluster.listen",
			"other members cannot reach this one at %s: cluster.listen = %q serves %s only; set cluster.listen = %q",
			at, r.cluster, "IP"+family(r.cluster), wildcard(at.Addr().Is4(), r.cluster.Port())))
	}
	return all
}

// unserved explains why no socket serves an endpoint; "" if one may do so. A router may translate addresses and ports, so the port
// counts only for addresses of this machine.
func (r reach) unserved(e netip.AddrPort) string {
	isFamily := func(l netip.AddrPort) bool { return l.Addr().Is4() == e.Addr().Is4() }
	serves := func(l netip.AddrPort) bool {
		return isFamily(l) && (l.Addr().IsUnspecified() || l.Addr() == e.Addr()) && (l.Port() == e.Port() || l.Port() == 0)
	}
	switch {
	case !slices.ContainsFunc(r.listen, isFamily):
		return fmt.Sprintf("rootd listens on %s, which does not serve %s; add %q to listen", addresses(r.listen), "IP"+family(e), wildcard(e.Addr().Is4(), e.Port()))
	case slices.Contains(r.machine, e.Addr()) && !slices.ContainsFunc(r.listen, serves):
		return fmt.Sprintf("rootd listens on %s; add %q to listen", addresses(r.listen), e)
	}
	return ""
}

func addresses(list []netip.AddrPort) string {
	return strings.Join(config.Texts(list), " and ")
}

// served returns the listen addresses that this kernel can serve. If the kernel has no IPv6, it returns only the IPv4 addresses,
// and a warning.
func served(listen []netip.AddrPort) ([]netip.AddrPort, string) {
	fd, err := syscall.Socket(syscall.AF_INET6, syscall.SOCK_DGRAM, 0)
	if !errors.Is(err, syscall.EAFNOSUPPORT) {
		if err == nil {
			_ = syscall.Close(fd)
		}
		return listen, ""
	}
	v4 := slices.DeleteFunc(slices.Clone(listen), func(l netip.AddrPort) bool { return !l.Addr().Is4() })
	switch len(v4) {
	case len(listen):
		return listen, ""
	case 0:
		return listen, fmt.Sprintf("this kernel has no IPv6, but rootd listens on %s only: set listen = [\"0.0.0.0:9993\"], or enable IPv6", addresses(listen))
	}
	return v4, fmt.Sprintf("this kernel has no IPv6: rootd serves IPv4 only, on %s; to confirm, set listen = [%q], or enable IPv6", addresses(v4), v4[0])
}
