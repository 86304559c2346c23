package datadir

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// GuessEndpoints returns where clients can reach a member that listens on listen, from the lasting addresses of its machine: the
// public addresses of each family, or the private ones if there are none. It returns loopback and link-local addresses only
// if listen names them. Families alternate. Warnings are for the operator, one sentence each.
func GuessEndpoints(listen []netip.AddrPort, addrs []netip.Addr) (endpoints []netip.AddrPort, warnings []string) {
	var v4, v6 []netip.AddrPort
	add := func(ap netip.AddrPort) {
		family := &v6
		if ap.Addr().Is4() {
			family = &v4
		}
		if !slices.Contains(*family, ap) {
			*family = append(*family, ap)
		}
	}
	hasPublic := slices.ContainsFunc(addrs, func(a netip.Addr) bool {
		return IsPublic(a) && slices.ContainsFunc(listen, func(l netip.AddrPort) bool { return l.Addr().Is4() == a.Is4() })
	})
	for _, l := range listen {
		if l.Port() == 0 {
			continue // the port is not known yet
		}
		if !l.Addr().IsUnspecified() {
			add(l)
			continue
		}
		for _, a := range preferred(addrs, l.Addr().Is4()) {
			if !hasPublic || IsPublic(a) || a.Is4() && a.IsPrivate() { // a router may forward a port to a private IPv4 address
				add(netip.AddrPortFrom(a, l.Port()))
			}
		}
	}
	for i := range max(len(v4), len(v6)) {
		if i < len(v4) {
			endpoints = append(endpoints, v4[i])
		}
		if i < len(v6) {
			endpoints = append(endpoints, v6[i])
		}
	}
	if len(endpoints) > vl1.MaxEndpoints {
		warnings = append(warnings, fmt.Sprintf("found %d addresses, but a planet holds %d per root: the others are left out; choose with -endpoints", len(endpoints), vl1.MaxEndpoints))
		endpoints = endpoints[:vl1.MaxEndpoints]
	}
	if len(endpoints) == 0 {
		return nil, append(warnings, "no address found at which devices can reach this server: set one with -endpoints")
	}
	warnings = append(warnings, EndpointWarnings(endpoints)...)
	return endpoints, warnings
}

// EndpointWarnings lists endpoints that clients refuse, or that some clients cannot reach, one sentence each.
func EndpointWarnings(endpoints []netip.AddrPort) []string {
	var out []string
	for _, ap := range endpoints {
		switch a := ap.Addr(); {
		case a.IsLoopback():
			out = append(out, fmt.Sprintf("endpoint %s is a loopback address: real clients refuse it", ap))
		case sharedSpace.Contains(a):
			out = append(out, fmt.Sprintf("endpoint %s is a private address behind a provider's NAT (CGNAT): it changes, and "+
				"devices in the internet do not reach it; set a public address", ap))
		case !IsPublic(a):
			out = append(out, fmt.Sprintf("endpoint %s is a private address: only devices in the same network reach it; behind a NAT, set the public address", ap))
		}
	}
	return out
}

// preferred returns the best kind of addresses that a family has, sorted: public, else private, else behind a provider's NAT.
func preferred(addrs []netip.Addr, v4 bool) []netip.Addr {
	for _, isKind := range []func(netip.Addr) bool{IsPublic, netip.Addr.IsPrivate, sharedSpace.Contains} {
		found := slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return a.Is4() != v4 || !isKind(a) })
		if len(found) > 0 {
			slices.SortFunc(found, netip.Addr.Compare)
			return slices.Compact(found)
		}
	}
	return nil
}

// IsPublic reports whether a is an address of the public Internet.
func IsPublic(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !sharedSpace.Contains(a)
}

// sharedSpace is for networks behind a provider's NAT (RFC 6598).
var sharedSpace = netip.MustParsePrefix("100.64.0.0/10")
