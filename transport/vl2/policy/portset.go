package policy

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// PortSet is a set of ports and protocols. It is immutable, and its zero value is empty.
type PortSet struct {
	tcp, udp spans
	ping     bool
	other    bool // all other protocols of IP, which only a sentence without ports allows
}

// span is a range of ports, both ends included.
type span struct{ first, last uint16 }

// spans are ascending, and no two of them touch.
type spans []span

var allPorts = spans{{1, math.MaxUint16}}

// Everything returns what a sentence without ports allows.
func Everything() PortSet { return PortSet{allPorts, allPorts, true, true} }

// PortSetOf returns the set of some ports. Port 0 is not a port.
func PortSetOf(list ...Ports) PortSet {
	var s PortSet
	for _, p := range list {
		ports := span{max(p.First, 1), p.Last}
		switch {
		case p.Protocol == ICMP:
			s.ping = true
		case p.Last == 0:
		case p.Protocol == TCP:
			s.tcp = append(s.tcp, ports)
		case p.Protocol == UDP:
			s.udp = append(s.udp, ports)
		}
	}
	return PortSet{s.tcp.union(nil), s.udp.union(nil), s.ping, false}
}

// Union returns what is in either set.
func (s PortSet) Union(o PortSet) PortSet {
	return PortSet{s.tcp.union(o.tcp), s.udp.union(o.udp), s.ping || o.ping, s.other || o.other}
}

// Minus returns what is in s, and not in the other set.
func (s PortSet) Minus(o PortSet) PortSet {
	return PortSet{s.tcp.minus(o.tcp), s.udp.minus(o.udp), s.ping && !o.ping, s.other && !o.other}
}

// Intersect returns what is in both sets.
func (s PortSet) Intersect(o PortSet) PortSet { return s.Minus(s.Minus(o)) }

// Empty reports whether the set has nothing.
func (s PortSet) Empty() bool { return len(s.tcp)+len(s.udp) == 0 && !s.ping && !s.other }

// Contains reports whether s has all of the other set.
func (s PortSet) Contains(o PortSet) bool { return o.Minus(s).Empty() }

// List returns the ports of TCP, those of UDP, and ICMP. It lacks the other protocols.
func (s PortSet) List() (all []Ports) {
	add := func(protocol string, list spans) {
		for _, ports := range list {
			if ports == allPorts[0] {
				ports.first = 0
			}
			all = append(all, Ports{protocol, ports.first, ports.last})
		}
	}
	add(TCP, s.tcp)
	add(UDP, s.udp)
	if s.ping {
		all = append(all, Ports{Protocol: ICMP})
	}
	return all
}

// Texts returns the parts of the set, such as "tcp/22".
func (s PortSet) Texts() (all []string) {
	for _, p := range s.List() {
		all = append(all, p.String())
	}
	if s.other {
		all = append(all, "other protocols")
	}
	return all
}

// String returns "tcp/22, icmp".
func (s PortSet) String() string { return strings.Join(s.Texts(), ", ") }

func (s spans) union(o spans) (joined spans) {
	all := slices.Concat(s, o)
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	for _, next := range all {
		if last := len(joined) - 1; last >= 0 && next.first-1 <= joined[last].last {
			joined[last].last = max(joined[last].last, next.last)
		} else {
			joined = append(joined, next)
		}
	}
	return joined
}

// gaps returns the ports that s lacks.
func (s spans) gaps() (all spans) {
	next := 1
	for _, ports := range s {
		if int(ports.first) > next {
			all = append(all, span{uint16(next), ports.first - 1})
		}
		next = int(ports.last) + 1
	}
	if next <= math.MaxUint16 {
		all = append(all, span{uint16(next), math.MaxUint16})
	}
	return all
}

func (s spans) minus(o spans) spans { return s.gaps().union(o).gaps() }
