package services

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// learned tracks the IP addresses that the controller did not assign: those that devices have set by hand or got by DHCP, and those of
// machines behind bridges. The first device that uses an address keeps it until it falls silent or is shut out.
type learned struct {
	mu       sync.Mutex // guards the following fields
	all      map[netip.Addr]machine
	byDevice map[vl1.Address]int // number of addresses
	swept    int64               // ms
}

type machine struct {
	device vl1.Address
	mac    mac   // of a machine behind the device; zero: the device itself
	heard  int64 // ms
}

// Limits of learned addresses.
const (
	maxLearned         = 1 << 16 // of one network
	maxLearnedOfBridge = 4096
	maxLearnedOfDevice = 16
	sweepEvery         = 1000 // ms; a sweep reads all addresses
)

// sender reports whether a device may send from an IP address, and whether it has a certificate of ownership for it. behind is the MAC of
// a machine behind the device, or zero.
func (n *node) sender(set *network.Set, d *network.Device, behind mac, ip netip.Addr, now int64) (allowed, owned bool) {
	c := n.conf.Load()
	if a, ok := assignee(set, c.Network, ip); ok {
		return a == d.Address, a == d.Address
	}
	if a, ok := gatewayTo(set, c.Network, ip); ok {
		return a == d.Address, false
	}
	// Targets trust the address in a PROXY header, so a device cannot pose as a machine outside the network.
	isSubnet := func(r vl2.Route) bool { return !r.Via.IsValid() && r.Target.Bits() > 0 && r.Target.Contains(ip) }
	isItsLAN := func(r network.GatewayRoute) bool {
		return r.Target.Bits() > 0 && r.Target.Contains(ip) && r.HasGateway(d.Address)
	}
	foreign := behind == (mac{}) && !slices.ContainsFunc(c.Routes, isSubnet) && !slices.ContainsFunc(c.GatewayRoutes, isItsLAN)
	noMachine := ip.IsUnspecified() || behind[0]&1 != 0
	if foreign || noMachine || c.owns(ip) {
		return false, false
	}
	isSucceeded := func(old machine) bool {
		return behind == (mac{}) && old.mac == (mac{}) && !slices.ContainsFunc(c.Routes, isSubnet) && c.takesOver(d.Address, old.device, ip)
	}
	return n.learned.claim(set, d, ip, machine{d.Address, behind, now}, isSucceeded), false
}

// takesOver reports whether a gateway to an address replaces another device at once: one of the same route, as after a failover, or one
// that is no longer a gateway to it. A gateway of another site with the same range keeps the address.
func (c *conf) takesOver(gateway, old vl1.Address, ip netip.Addr) bool {
	isAtOtherSite := false
	for i := range c.GatewayRoutes {
		if r := &c.GatewayRoutes[i]; r.Target.Bits() > 0 && r.Target.Contains(ip) && r.HasGateway(old) {
			if r.HasGateway(gateway) {
				return true
			}
			isAtOtherSite = true
		}
	}
	return !isAtOtherSite
}

// claim reports whether a machine may use an IP address. If so, it records the machine. d is its device. The machine that has the
// address keeps it, unless isSucceeded is true for it.
func (l *learned) claim(set *network.Set, d *network.Device, ip netip.Addr, m machine, isSucceeded func(machine) bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	have, known := l.all[ip]
	if known && have.device == m.device {
		l.all[ip] = m
		return true
	}
	if known {
		other, ok := set.Device(d.Network, have.device)
		if ok && other.Authorized && m.heard-have.heard < forgetAfter && !isSucceeded(have) {
			return false
		}
		l.forget(ip)
	}
	if !l.makeRoom(d, m.heard) {
		return false
	}
	if l.all == nil {
		l.all, l.byDevice = map[netip.Addr]machine{}, map[vl1.Address]int{}
	}
	l.all[ip] = m
	l.byDevice[m.device]++
	return true
}

// makeRoom reports whether a device may have one more address. Silent addresses stay until the room is needed, because an idle
// connection may still get packets from its target.
func (l *learned) makeRoom(d *network.Device, now int64) bool {
	limit := maxLearnedOfDevice
	if d.Bridge {
		limit = maxLearnedOfBridge
	}
	hasRoom := func() bool { return len(l.all) < maxLearned && l.byDevice[d.Address] < limit }
	if hasRoom() || now-l.swept < sweepEvery {
		return hasRoom()
	}
	l.swept = now
	full := len(l.all) >= maxLearned
	for ip, m := range l.all {
		if (full || m.device == d.Address) && now-m.heard >= forgetAfter {
			l.forget(ip)
		}
	}
	return hasRoom()
}

func (l *learned) forget(ip netip.Addr) {
	device := l.all[ip].device
	delete(l.all, ip)
	if l.byDevice[device]--; l.byDevice[device] == 0 {
		delete(l.byDevice, device)
	}
}

// at returns the machine that has an IP address.
func (l *learned) at(ip netip.Addr) (machine, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m, ok := l.all[ip]
	return m, ok
}

// introduce sends the owner of a flow the machine behind a learned address. The owner has seen no frame of it, and could not answer.
func (f *flows) introduce(to owner, n *node, t *tuple) {
	if m, ok := n.learned.at(t.device.Addr()); ok {
		f.send(to.member, m.device, kindMachine, m.mac[:], appendTuple(nil, t))
	}
}

// introduced records a machine that another member has accepted.
func (f *flows) introduced(device vl1.Address, r *reader) {
	behind, t := r.next(len(mac{})), r.tuple()
	set, n := f.View.State().Networks, f.node(t.network)
	if d, ok := set.Device(t.network, device); ok && n != nil && !r.short {
		n.sender(set, d, mac(behind), t.device.Addr(), f.now)
	}
}
