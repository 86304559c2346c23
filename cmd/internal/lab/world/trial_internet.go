package world

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

// This file carries the packets of a trial, and applies its faults to them.

// siteOf returns the site that has an endpoint, or nil. It computes, because a crowd asks twice for each packet. The caller holds the lock.
func (tr *trial) siteOf(at netip.AddrPort) *site {
	a := at.Addr()
	if number, isHome := homes.Number(a); isHome {
		if number >= len(tr.sites) {
			return nil
		}
		first := tr.sites[number]
		if first.node != nil && first.node.LAN != "" && a.Is4() {
			return cmp.Or(tr.inLANs[lanPort{number, at.Port()}], first)
		}
		return first
	}
	b := a.As16() // see world.hostAt
	root, number := int(b[12]), int(b[13])
	if a.Is4() {
		root, number = int(b[13])/100, int(b[14])
	}
	for _, s := range tr.servers {
		if s.root == root && s.number == number {
			return &s.site
		}
	}
	return nil
}

// notePort notes which home of a LAN sends from a port of their router.
func (tr *trial) notePort(at *site, from netip.AddrPort) {
	if number, _ := homes.Number(from.Addr()); from.Addr().Is4() {
		tr.Lock()
		defer tr.Unlock()
		tr.inLANs[lanPort{number, from.Port()}] = at
	}
}

// delayTo is in whole milliseconds, so that a reader gets a batch and not each datagram of a crowd on its own.
func (s *site) delayTo(to *site, family netip.Addr) time.Duration {
	i := 0
	if family.Is6() {
		i = 1
	}
	return s.places[i].Delay(to.places[i]).Round(time.Millisecond)
}

func (tr *trial) fate(from, to netip.AddrPort, datagram []byte) udptest.Fate {
	tr.Lock()
	defer tr.Unlock()
	a, b := tr.siteOf(from), tr.siteOf(to)
	if a == nil || b == nil {
		return udptest.Fate{Drop: true}
	}
	if b.server != nil && b.server.Cluster == faults.Foreign {
		tr.checkForeignRoot(datagram)
	}
	if a.node != nil && b.server != nil {
		a.node.rootPackets++
		tr.noteRelay(a.node, b.server, from.Addr(), datagram)
	} else if a.server != nil && b.node != nil {
		b.node.rootPackets++
	}
	queued, arrives := tr.Pass(&faults.Packet{From: a.machine, To: b.machine, Source: from, Destination: to, UDP: true, Payload: datagram})
	if a.node != nil && b.node != nil {
		queued += delayOfRoute(from, to)
	}
	return udptest.Fate{Drop: !arrives, Delay: a.delayTo(b, to.Addr()) + queued}
}

// checkForeignRoot fails the trial if a foreign root gets a packet of a device that has the own planet. The caller holds the lock.
func (tr *trial) checkForeignRoot(datagram []byte) {
	p, err := vl1.ParsePacket(datagram)
	if err != nil || vl1.IsFragment(datagram) {
		return
	}
	for _, n := range tr.nodes {
		if !n.Phone && !n.Island && n.home.Address() == p.Source() {
			tr.fleet.Errorf("the foreign root has got a packet of %s", n.Name)
		}
	}
}

// delayOfRoute gives each pair of endpoints up to 2 ms of its own, as routers that balance by ports do. A client chooses its path by the
// latency, and takes the newest one of several equal ones. So with equal delays, it would never prefer a dead path.
func delayOfRoute(from, to netip.AddrPort) time.Duration {
	a, b := from.Addr().As16(), to.Addr().As16()
	return time.Duration((int(from.Port())+int(to.Port())+int(a[15])+int(b[15]))%3) * time.Millisecond
}

func (tr *trial) segmentDelay(from, to netip.Addr) time.Duration {
	e := tr.fleet.earth
	tr.Lock()
	a, b := tr.siteOf(netip.AddrPortFrom(from, 0)), tr.siteOf(netip.AddrPortFrom(to, 0))
	loss, queued := tr.Weather(a.machine, b.machine)
	tr.Unlock()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.withRetransmissions(a.delayTo(b, to)+queued, loss)
}

func (tr *trial) observeSegment(from, to netip.AddrPort, segment []byte) {
	tr.Lock()
	defer tr.Unlock()
	tr.Observe(&faults.Packet{From: tr.siteOf(from).machine, To: tr.siteOf(to).machine, Source: from, Destination: to, Payload: segment})
}

// noteChange follows each change of the world.
func (tr *trial) noteChange() {
	if c := tr.crowd; c != nil && c.service != nil {
		c.service.noteChange()
	}
	tr.cutStreams()
}

// cutStreams applies the faults to TCP.
func (tr *trial) cutStreams() {
	type end struct {
		address netip.Addr
		machine *faults.Machine
		isDown  bool
	}
	var servers, devices []end
	for _, n := range tr.nodes {
		if n.Relay != "" {
			devices = append(devices, end{address: n.home.PublicIPv4(), machine: &n.Machine})
		}
	}
	tr.Lock()
	for _, s := range tr.servers {
		if s.host != nil {
			servers = append(servers, end{s.host.v4, &s.Machine, s.isFrozen})
		}
	}
	var cuts, heals [][2]netip.Addr
	for _, a := range servers {
		for _, b := range slices.Concat(servers, devices) {
			// A real connection outlasts the sleep of a device, and one in memory would end after 15 s.
			isAsleep := slices.ContainsFunc(tr.nodes, func(n *node) bool { return &n.Machine == b.machine && n.isAsleep })
			if a.isDown || b.isDown || (!tr.Connected(a.machine, b.machine) && !isAsleep) {
				cuts = append(cuts, [2]netip.Addr{a.address, b.address}, [2]netip.Addr{b.address, a.address})
			} else {
				heals = append(heals, [2]netip.Addr{a.address, b.address}, [2]netip.Addr{b.address, a.address})
			}
		}
	}
	tr.Unlock()
	for _, link := range cuts {
		tr.fleet.tcp.Cut(link[0], link[1])
	}
	for _, link := range heals {
		tr.fleet.tcp.Heal(link[0], link[1])
	}
}
