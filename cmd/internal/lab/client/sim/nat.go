package sim

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// NATKind is how a NAT maps and filters.
type NATKind uint8

const (
	// NoNAT: any host can reach the client's endpoints.
	NoNAT NATKind = iota
	// FullCone: one external port per local one, open to any host.
	FullCone
	// AddressRestricted: as FullCone, open to addresses that were sent to.
	AddressRestricted
	// PortRestricted: as FullCone, open to endpoints that were sent to.
	PortRestricted
	// Symmetric: one external port per local port and remote endpoint, open to that endpoint.
	Symmetric
)

var natNames = [...]string{"none", "full-cone", "address-restricted", "port-restricted", "symmetric"}

func (k NATKind) String() string { return natNames[k] }

// ParseNATKind reads the name of a kind.
func ParseNATKind(s string) (NATKind, error) {
	if i := slices.Index(natNames[:], s); i >= 0 {
		return NATKind(i), nil
	}
	return 0, fmt.Errorf("NAT %q: unknown; one of %s", s, strings.Join(natNames[:], ", "))
}

// NAT is one translator with one external address per family.
type NAT struct {
	Kind NATKind
	// Timeout in ms after the last outgoing datagram of a mapping, or of a filter entry.
	Timeout int64
	// External addresses, IPv4 and IPv6.
	External [2]netip.Addr
	// Ports are the external ports. The NAT assigns free ones in turn, starting at index First. If all are in use, it replaces the mapping
	// that was silent longest.
	Ports []uint16
	First int
	// KeepsPorts makes the external port that of the sender, in place of one of Ports, unless another sender has it. It is not for a
	// symmetric NAT.
	KeepsPorts bool
	// Answered makes the NAT behave like the connection tracking of Linux, if it is not 0. It is the timeout, in ms, after the last datagram
	// in either direction, once the remote endpoint has answered. The datagrams of the first two seconds get only Timeout.
	Answered int64

	next int
	maps []mapping
}

type mapping struct {
	local  netip.AddrPort
	remote netip.AddrPort // symmetric only
	port   uint16
	until  int64 // when it expires
	open   []opening
}

// opening lets a remote endpoint in.
type opening struct {
	to         netip.AddrPort
	since      int64
	until      int64
	isAnswered bool
}

// Out translates an outgoing datagram. It returns the external endpoint, and whether the mapping is new.
func (n *NAT) Out(now int64, local, remote netip.AddrPort) (ext netip.AddrPort, fresh bool) {
	m := n.find(now, local, remote)
	if m == nil {
		fresh = true
		n.maps = append(n.maps, mapping{local: local, port: n.port(now, local)})
		m = &n.maps[len(n.maps)-1]
		if n.Kind == Symmetric {
			m.remote = remote
		}
	}
	n.renew(now, m, m.opening(now, remote))
	return netip.AddrPortFrom(n.External[familyIndex(local)], m.port), fresh
}

func (n *NAT) find(now int64, local, remote netip.AddrPort) *mapping {
	for i := range n.maps {
		m := &n.maps[i]
		if m.local != local || n.Kind == Symmetric && m.remote != remote {
			continue
		}
		if now > m.until {
			n.maps[i] = n.maps[len(n.maps)-1]
			n.maps = n.maps[:len(n.maps)-1]
			return nil
		}
		return m
	}
	return nil
}

// opening returns the opening for a remote endpoint, and adds it if needed.
func (m *mapping) opening(now int64, remote netip.AddrPort) *opening {
	i := slices.IndexFunc(m.open, func(o opening) bool { return o.to == remote && now <= o.until })
	if i >= 0 {
		return &m.open[i]
	}
	m.open = slices.DeleteFunc(m.open, func(o opening) bool { return now > o.until })
	m.open = append(m.open, opening{to: remote, since: now})
	return &m.open[len(m.open)-1]
}

func (n *NAT) renew(now int64, m *mapping, o *opening) {
	const streamAfter = 2_000 // ms
	o.until = now + n.Timeout
	if o.isAnswered && now-o.since > streamAfter {
		o.until = now + n.Answered
	}
	m.until = max(m.until, o.until)
}

// port returns an external port for a new mapping.
func (n *NAT) port(now int64, local netip.AddrPort) uint16 {
	n.maps = slices.DeleteFunc(n.maps, func(m mapping) bool { return now > m.until })
	isTaken := func(m mapping) bool { return m.port == local.Port() && m.local.Addr().Is4() == local.Addr().Is4() }
	if n.KeepsPorts && !slices.ContainsFunc(n.maps, isTaken) {
		return local.Port()
	}
	for range n.Ports {
		p := n.Ports[(n.First+n.next)%len(n.Ports)]
		n.next++
		if !slices.ContainsFunc(n.maps, func(m mapping) bool { return m.port == p }) {
			return p
		}
	}
	oldest := slices.MinFunc(n.maps, func(a, b mapping) int { return cmp.Compare(a.until, b.until) })
	n.maps = slices.DeleteFunc(n.maps, func(m mapping) bool { return m.port == oldest.port })
	return oldest.port
}

// In returns the local endpoint that a datagram from outside reaches, if any.
func (n *NAT) In(now int64, port uint16, v6 bool, from netip.AddrPort) (netip.AddrPort, bool) {
	for i := range n.maps {
		m := &n.maps[i]
		if m.port != port || m.local.Addr().Is6() != v6 || now > m.until {
			continue
		}
		if n.Kind == FullCone {
			return m.local, true
		}
		for k := range m.open {
			o := &m.open[k]
			admits := o.to == from || (n.Kind == AddressRestricted && o.to.Addr() == from.Addr())
			if !admits || now > o.until {
				continue
			}
			if n.Answered != 0 {
				o.isAnswered = true
				n.renew(now, m, o)
			}
			return m.local, true
		}
		return netip.AddrPort{}, false
	}
	return netip.AddrPort{}, false
}

// Forget drops all mappings, as a restart of the router does. New mappings get the next ports.
func (n *NAT) Forget() { n.maps = n.maps[:0] }

func familyIndex(ap netip.AddrPort) int {
	if ap.Addr().Is4() {
		return 0
	}
	return 1
}

// ForgetIf closes the NAT for some remote endpoints.
func (n *NAT) ForgetIf(matches func(remote netip.AddrPort) bool) {
	n.maps = slices.DeleteFunc(n.maps, func(m mapping) bool { return matches(m.remote) })
	for i := range n.maps {
		n.maps[i].open = slices.DeleteFunc(n.maps[i].open, func(o opening) bool { return matches(o.to) })
	}
}
