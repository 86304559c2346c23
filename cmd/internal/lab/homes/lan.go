package homes

import (
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/client/sim"
)

// This file takes datagrams through the LAN and the router of a home.

// lans are the addresses of all LANs. A router passes none of them on.
var lans = netip.MustParsePrefix("192.168.0.0/16")

// MostInALAN is the number of machines that a LAN has addresses for.
const MostInALAN = 240

const lanDelay = time.Millisecond

// joinLAN puts a new home into the LAN of another one. With nil, it gets its own.
func (h *Home) joinLAN(beside *Home) {
	const firstHost = 10
	h.first, h.host = h, firstHost
	if beside != nil {
		h.first = beside.first
		h.first.beside = append(h.first.beside, h)
		h.host += byte(len(h.first.beside))
	}
}

// lan returns all homes in the LAN of this one.
func (h *Home) lan() []*Home { return append([]*Home{h.first}, h.first.beside...) }

func (h *Home) lanAddress() netip.Addr {
	return netip.AddrFrom4([4]byte{192, 168, byte(h.first.number), h.host})
}

// inLAN returns the home that has an address in the LAN of this one, or nil.
func (h *Home) inLAN(a netip.Addr) *Home {
	if a == h.first.lanAddress() {
		return h.first
	}
	if i := slices.IndexFunc(h.first.beside, func(other *Home) bool { return other.lanAddress() == a }); i >= 0 {
		return h.first.beside[i]
	}
	return nil
}

// local returns the endpoint of a socket inside the LAN.
func (h *Home) local(s client.Socket) netip.AddrPort {
	if v4 := h.o.Client.Sockets[0]; int(s) >= v4 {
		return netip.AddrPortFrom(netip.IPv6Unspecified(), h.ports[int(s)-v4])
	}
	return netip.AddrPortFrom(h.lanAddress(), h.ports[s])
}

// localEndpoints returns the endpoints of all sockets. IPv6 has no NAT, so there they are the public ones.
func (h *Home) localEndpoints() (all []netip.AddrPort) {
	for s := range client.Socket(h.o.Client.Sockets[0] + h.o.Client.Sockets[1]) {
		at := h.local(s)
		if at.Addr().Is6() {
			at = netip.AddrPortFrom(h.o.Router[1].External[1], at.Port())
		}
		all = append(all, at)
	}
	return all
}

func (h *Home) natFor(a netip.Addr) *sim.NAT {
	if a.Is4() {
		return &h.first.o.Router[0]
	}
	return &h.o.Router[1]
}

func (h *Home) send(from client.Socket, to netip.AddrPort, ttl uint8, b []byte) {
	if lans.Contains(to.Addr()) {
		if other := h.inLAN(to.Addr()); other != nil {
			h.homes.schedule.addDatagram(time.Now().Add(lanDelay), datagram{from: h.local(from), to: to, payload: b, inLAN: other})
		}
		return
	}
	outside, _ := h.natFor(to.Addr()).Out(h.homes.env.Now, h.local(from), to)
	isHairpin := to.Addr() == outside.Addr()
	if ttl != 0 || isHairpin { // a low TTL ends behind the router, and Linux sends nothing back into the LAN
		return
	}
	if h.o.Leaves != nil {
		h.o.Leaves(outside)
	}
	h.homes.o.Send(outside, to, b)
}

// receive takes a datagram from the internet.
func (h *Home) receive(d *datagram) {
	nat := h.natFor(d.to.Addr())
	if !slices.Contains(nat.External[:], d.to.Addr()) {
		return
	}
	local, isOpen := nat.In(h.homes.env.Now, d.to.Port(), d.to.Addr().Is6(), d.from)
	if !isOpen {
		return
	}
	if local.Addr().Is4() {
		h = h.inLAN(local.Addr())
	}
	h.receiveAt(local, d)
}

// receiveAt gives a datagram to the socket with a local endpoint, if there is one.
func (h *Home) receiveAt(local netip.AddrPort, d *datagram) {
	if !h.isActive() {
		return
	}
	for s := range client.Socket(h.client.Locals()) {
		if h.local(s) == local {
			h.client.Receive(&h.homes.env, s, d.from, d.payload)
			h.keepTicking()
			return
		}
	}
}
