package services

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"

	"gvisor.dev/gvisor/pkg/buffer"
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/stack"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/inside"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// All members dial from the same addresses, and a target sends its answers to the member that it is attached to. So the source ports are
// divided among the members, and the port of an answer names the member that waits for it. UDP needs no other state. A TCP connection
// enters the table of flows.go with its SYN-ACK, so it survives when a new member changes the division.

// The source ports of dialed connections are the upper half of all ports, except for those that a service forwards.
const (
	firstDialPort = 1 << 15
	dialPorts     = 1 << 15
)

// ownerOfPort returns the member that dials from a port.
func ownerOfPort(state *fsm.State, port uint16) owner {
	if len(state.Members) == 0 {
		return owner{}
	}
	m := &state.Members[int(port-firstDialPort)%len(state.Members)]
	return owner{m.ID, m.Epoch}
}

// randomPort returns one of the ports of a member, or 0 if it is not in the cluster.
func randomPort(state *fsm.State, id table.MemberID) uint16 {
	count, index := len(state.Members), slices.IndexFunc(state.Members, func(m fsm.Member) bool { return m.ID == id })
	if index < 0 {
		return 0
	}
	return uint16(firstDialPort + rand.N(dialPorts/count)*count + index)
}

// isDialed reports whether a flow has a port from which members dial.
func (c *conf) isDialed(t *tuple) bool {
	return t.service.Port() >= firstDialPort && c.level >= inside.Level && c.port(t).Service == ""
}

// passToDialer sends an answer to the member that has its port. It returns false if that is this member.
func (f *flows) passToDialer(device vl1.Address, t *tuple, packet *buffer.View) bool {
	to := ownerOfPort(f.View.State(), t.service.Port()).member
	if to == f.Member {
		return false
	}
	f.pass(to, device, t, packet)
	return true
}

// isAnswerThrough reports whether an IP packet answers a dialed connection, and its source lies behind the device that has sent it. Such an
// address is not learned, because the next connection may go through another gateway.
func (c *conf) isAnswerThrough(set *network.Set, device vl1.Address, packet []byte) bool {
	if len(c.GatewayRoutes) == 0 {
		return false
	}
	t, flags, ok := identify(c.ID, packet)
	if !ok || flags&(flagSYN|flagACK) == flagSYN || !c.isDialed(&t) {
		return false
	}
	place, isInside := inside.Locate(set, c.Network, t.device.Addr())
	return isInside && place.Route != nil && place.Has(device)
}

// gatewayChooser is implemented by a [Controller] that chooses the gateways of services.
type gatewayChooser interface {
	// GatewayOfServices returns the gateway of a route that services use now, or 0.
	GatewayOfServices(n *network.Network, r *network.GatewayRoute) vl1.Address
}

// chosenGateway caches the choice for one route, because choosing allocates.
type chosenGateway struct {
	address atomic.Uint64
	until   atomic.Int64 // ms
}

const gatewayKeptFor = 500 // ms

// recipient returns the device that gets a packet of the IP stack. A machine behind gateways that has opened a connection is answered
// through the gateway that it used. Packets of dialed connections go through the gateway that works best.
func (n *node) recipient(set *network.Set, p *stack.PacketBuffer) (vl1.Address, bool) {
	c, ip := n.conf.Load(), destination(p)
	if len(c.gateways) > 0 && n.chooser != nil {
		if place, isInside := inside.Locate(set, c.Network, ip); isInside && place.Route != nil && !n.isReply(c, ip, p) {
			chosen, now := c.gateways[place.Route], wait.Millis()
			if now >= chosen.until.Load() {
				chosen.address.Store(uint64(n.chooser.GatewayOfServices(c.Network, place.Route)))
				chosen.until.Store(now + gatewayKeptFor)
			}
			to := vl1.Address(chosen.address.Load())
			return to, to != 0
		}
	}
	to, _, ok := n.find(set, ip)
	return to, ok
}

// isReply reports whether a packet goes to a machine that has sent to a service, and does not belong to a dialed connection.
func (n *node) isReply(c *conf, to netip.Addr, p *stack.PacketBuffer) bool {
	if _, isLearned := n.learned.at(to); !isLearned {
		return false
	}
	t, ports := tuple{protocol: uint8(p.TransportProtocolNumber)}, p.TransportHeader().Slice()
	if len(ports) < 2 || (t.protocol != network.TCP && t.protocol != network.UDP) {
		return true
	}
	from := header.IPv4(p.NetworkHeader().Slice()).SourceAddress()
	if to.Is6() {
		from = header.IPv6(p.NetworkHeader().Slice()).SourceAddress()
	}
	t.service = netip.AddrPortFrom(from, binary.BigEndian.Uint16(ports))
	return !c.isDialed(&t)
}
