package network

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
)

// assign returns the additional addresses that a device gets from the pools, and whether a pool is exhausted. A device gets one address per
// family, unless it already has one that a route covers.
//
// The first candidate is derived from the device's ZeroTier address, as in ZeroTier's controller. So a device gets the same IP from both.
// If spares is true, it gets no address that the network refers to.
func (s *Set) assign(n *Network, d *Device, spares bool) (ips []netip.Addr, exhausted bool) {
	if d.NoAutoAssign || !d.Authorized {
		return nil, false
	}
	for _, f := range [...]struct{ on, v4 bool }{{n.AssignV6, false}, {n.AssignV4, true}} {
		if !f.on || n.hasAddress(d, f.v4) || len(d.Addresses)+len(ips) >= maxDeviceAddresses {
			continue
		}
		if ip, wanted := s.free(n, d.Address, f.v4, spares); ip.IsValid() {
			ips = append(ips, ip)
		} else {
			exhausted = exhausted || wanted
		}
	}
	return ips, exhausted
}

// NextAddress returns the address of a family that the pools have for a device, other than those that the network refers to. It is invalid
// if there is none.
func (s *Set) NextAddress(n *Network, a vl1.Address, v4 bool) netip.Addr {
	ip, _ := s.get().free(n, a, v4, true)
	return ip
}

// free returns an unused address of a family. wanted reports whether a route covers any pool of that family.
func (s *Set) free(n *Network, a vl1.Address, v4, spares bool) (ip netip.Addr, wanted bool) {
	full := s.fullPool(n, v4, spares)
	if full.Load() {
		return netip.Addr{}, true
	}
	gap := func(first, last netip.Addr) netip.Addr {
		ip := s.gap(n, first, last)
		for spares && ip.IsValid() && n.RefersTo(ip) {
			if ip == last {
				return netip.Addr{}
			}
			ip = s.gap(n, ip.Next(), last)
		}
		return ip
	}
	for _, p := range n.Pools {
		if p.First.Is4() != v4 {
			continue
		}
		parts := routedParts(n, p)
		if len(parts) == 0 {
			continue
		}
		wanted = true
		first := candidate(p, a)
		for _, part := range parts { // from the candidate to the end of the pool
			if !part.last.Less(first) {
				if ip := gap(maxAddr(part.first, first), part.last); ip.IsValid() {
					return ip, true
				}
			}
		}
		for _, part := range parts { // then from its beginning
			if part.first.Less(first) {
				if ip := gap(part.first, minAddr(part.last, first)); ip.IsValid() {
					return ip, true
				}
			}
		}
	}
	full.Store(wanted)
	return netip.Addr{}, wanted
}

// fullPools caches for which families the pools of a network are exhausted, because finding that out means reading all addresses. The cache
// is replaced when an address is released or the network changes.
type fullPools [4]atomic.Bool

// fullPool returns the flag that is set while the pools of a family have no free address. Each value of spares has flags of its own,
// because readers set them, and must not change what the log assigns.
func (s *Set) fullPool(n *Network, v4, spares bool) *atomic.Bool {
	e, ok := s.Network(n.ID)
	if !ok || e.Network != n || e.full == nil {
		return &atomic.Bool{}
	}
	i := 0
	if v4 {
		i++
	}
	if spares {
		i += 2
	}
	return &e.full[i]
}

func maxAddr(a, b netip.Addr) netip.Addr {
	return slices.MaxFunc([]netip.Addr{a, b}, netip.Addr.Compare)
}

func minAddr(a, b netip.Addr) netip.Addr {
	return slices.MinFunc([]netip.Addr{a, b}, netip.Addr.Compare)
}

// candidate returns the preferred address of a device in a pool.
func candidate(p Pool, a vl1.Address) netip.Addr {
	if p.First.Is4() {
		first, last := v4Number(p.First), v4Number(p.Last)
		if size := last - first; size > 0 {
			first += uint32(a) % size
		}
		return v4Addr(first)
	}
	b, last := p.First.As16(), p.Last.As16()
	low := binary.BigEndian.Uint64(b[8:])
	size := binary.BigEndian.Uint64(last[8:]) - low
	if [8]byte(b[:8]) != [8]byte(last[:8]) {
		size = ^low
	}
	offset := uint64(a)
	if size < offset {
		offset %= size + 1
	}
	binary.BigEndian.PutUint64(b[8:], low+offset)
	return netip.AddrFrom16(b)
}

func v4Number(a netip.Addr) uint32 {
	b := a.As4()
	return binary.BigEndian.Uint32(b[:])
}

func v4Addr(n uint32) netip.Addr {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], n)
	return netip.AddrFrom4(b)
}

type addrRange struct{ first, last netip.Addr }

// routedParts returns the parts of a pool that routes cover, sorted and without overlap. IPv6 routes count only if they have no gateway,
// because addresses behind a gateway do not belong to this network.
func routedParts(n *Network, p Pool) (parts []addrRange) {
	for i := range n.Routes {
		r := &n.Routes[i]
		t := r.Target
		if t.Addr().Is4() != p.First.Is4() || t.Bits() == 0 || !t.Addr().Is4() && r.Via.IsValid() {
			continue
		}
		part := addrRange{maxAddr(t.Addr(), p.First), minAddr(lastOf(t), p.Last)}
		if !part.last.Less(part.first) {
			parts = append(parts, part)
		}
	}
	slices.SortFunc(parts, func(a, b addrRange) int { return a.first.Compare(b.first) })
	merged := parts[:0]
	for _, part := range parts {
		if k := len(merged); k > 0 && !merged[k-1].last.Less(part.first) {
			merged[k-1].last = maxAddr(merged[k-1].last, part.last)
			continue
		}
		merged = append(merged, part)
	}
	return merged
}

func lastOf(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for i := p.Bits(); i < 8*len(b); i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	a, _ := netip.AddrFromSlice(b)
	return a
}

// gap returns the first unused address from first to last that a device can use.
func (s *Set) gap(n *Network, first, last netip.Addr) (ip netip.Addr) {
	next := first
	s.holders.AscendGreaterOrEqual(holderItem{network: n.ID, ip: first.As16()}, func(i holderItem) bool {
		held := netip.AddrFrom16(i.ip)
		if first.Is4() {
			held = held.Unmap()
		}
		if i.network != n.ID || last.Less(held) || held.Is4() != first.Is4() {
			return false
		}
		if ip = usableBetween(n, next, held.Prev()); ip.IsValid() {
			return false
		}
		next = held.Next()
		return next.IsValid()
	})
	if ip.IsValid() || !next.IsValid() {
		return ip
	}
	return usableBetween(n, next, last)
}

// usableBetween returns the first address from a to last that is not the network or broadcast address of its subnet. It also skips IPv4
// addresses that end in 255, because some systems reject them.
func usableBetween(n *Network, a, last netip.Addr) netip.Addr {
	for ; a.IsValid() && !last.Less(a); a = a.Next() {
		subnet, _ := n.Subnet(a)
		reserved := subnet.Bits() < 127 && a == subnet.Addr()
		if a.Is4() {
			reserved = byte(v4Number(a)) == 255 || subnet.Bits() < 31 && (a == subnet.Addr() || a == lastOf(subnet))
		}
		if !reserved {
			return a
		}
	}
	return netip.Addr{}
}

// Unassigned returns how many authorized devices of a network should have an address from its pools and have none, and why.
func (s *Set) Unassigned(n *Entry) (devices int, why string) {
	for _, f := range [...]struct {
		on, v4 bool
		name   string
	}{{n.AssignV4, true, "IPv4"}, {n.AssignV6, false, "IPv6"}} {
		if !f.on || !slices.ContainsFunc(n.Pools, func(p Pool) bool { return p.First.Is4() == f.v4 }) {
			continue
		}
		free, routed := s.free(n.Network, 0, f.v4, true)
		if free.IsValid() { // devices without an address get one with their next request
			continue
		}
		lack := 0
		for d := range s.Devices(n.ID) {
			if d.Authorized && !d.NoAutoAssign && !n.hasAddress(d, f.v4) {
				lack++
			}
		}
		switch {
		case lack <= devices:
		case routed:
			devices, why = lack, "the "+f.name+" address pools are used up"
		default:
			devices, why = lack, "no route covers the "+f.name+" address pools"
		}
	}
	return devices, why
}

// hasAddress reports whether a device has an address of a family that a route covers.
func (n *Network) hasAddress(d *Device, v4 bool) bool {
	return slices.ContainsFunc(d.Addresses, func(a netip.Addr) bool {
		_, routed := n.Subnet(a)
		return a.Is4() == v4 && routed
	})
}

// RefersTo reports whether a route, a DNS setting or a DNS record has an address. Whoever holds it gets their traffic.
func (n *Network) RefersTo(ip netip.Addr) bool {
	return n.mentions(ip) || slices.ContainsFunc(n.Records, func(record string) bool {
		value, err := netip.ParseAddr(record[strings.LastIndexAny(record, " \t")+1:])
		return err == nil && value == ip
	})
}
