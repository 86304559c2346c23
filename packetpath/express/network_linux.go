//go:build amd64 || arm64

package express

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/jsimonetti/rtnetlink/v2"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	// networkGroups are the netlink groups whose changes can affect a route.
	networkGroups = unix.RTMGRP_LINK | unix.RTMGRP_NEIGH | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV4_ROUTE | unix.RTMGRP_IPV4_RULE |
		unix.RTMGRP_IPV6_IFADDR | unix.RTMGRP_IPV6_ROUTE | 1<<(unix.RTNLGRP_IPV6_RULE-1)

	// reachable are the states of a neighbour whose MAC address is valid.
	reachable = unix.NUD_REACHABLE | unix.NUD_STALE | unix.NUD_DELAY | unix.NUD_PROBE | unix.NUD_PERMANENT
)

// network reads routes, interfaces and neighbours from the kernel, and caches them. It must be replaced when they change.
type network struct {
	conn       *netlink.Conn
	cards      map[uint32]*card
	neighbours map[neighbour]MAC
}

// card is a network interface.
type card struct {
	index       uint32
	name        string
	kind        string // of a virtual interface
	mac         MAC    // zero: not Ethernet
	addrs       []netip.Addr
	mtu         int
	canTransmit func() bool // call it after attaching the program: some drivers support sending only then
}

type neighbour struct {
	at uint32
	ip netip.Addr
}

// hop is the next hop on the way to an address.
type hop struct {
	card *card
	via  netip.Addr
	mtu  int
}

func newNetwork(conn *netlink.Conn) *network {
	return &network{conn, map[uint32]*card{}, map[neighbour]MAC{}}
}

// watch returns the messages of the kernel about changes, until ctx ends. An empty list means that some were lost.
func watch(ctx context.Context, wg *sync.WaitGroup, family int, groups uint32) (<-chan []netlink.Message, error) {
	c, err := netlink.Dial(family, &netlink.Config{Groups: groups})
	if err != nil {
		return nil, err
	}
	messages := make(chan []netlink.Message)
	wg.Go(func() {
		<-ctx.Done()
		_ = c.Close()
	})
	wg.Go(func() {
		for {
			got, err := c.Receive()
			if err != nil && !errors.Is(err, unix.ENOBUFS) {
				return
			}
			select {
			case messages <- got:
			case <-ctx.Done():
				return
			}
		}
	})
	return messages, nil
}

// outdatedBy reports whether the changes may affect a cached hop.
func (n *network) outdatedBy(changes []netlink.Message) bool {
	return len(changes) == 0 || slices.ContainsFunc(changes, func(m netlink.Message) bool {
		var e rtnetlink.NeighMessage
		if m.Header.Type != unix.RTM_NEWNEIGH && m.Header.Type != unix.RTM_DELNEIGH || e.UnmarshalBinary(m.Data) != nil || e.Attributes == nil {
			return true
		}
		ip, _ := netip.AddrFromSlice(e.Attributes.Address)
		known, used := n.neighbours[neighbour{e.Index, ip.Unmap()}]
		return used && (m.Header.Type == unix.RTM_DELNEIGH || e.State&reachable == 0 || !slices.Equal(e.Attributes.LLAddress, known[:]))
	})
}

// hop returns the next hop from a local address, or nil if there is none. It also returns nil if the address is not on the outgoing interface,
// because the machine may then use NAT.
func (n *network) hop(from, to netip.Addr) *hop {
	r := n.lookUp(from, to)
	if r == nil {
		return nil
	}
	c := n.card(r.OutIface)
	if c == nil || !from.IsUnspecified() && !slices.Contains(c.addrs, from) {
		return nil
	}
	h := &hop{card: c, via: to, mtu: c.mtu}
	if gateway, ok := netip.AddrFromSlice(r.Gateway); ok {
		h.via = gateway.Unmap()
	}
	if r.Metrics != nil && r.Metrics.MTU != 0 {
		h.mtu = min(h.mtu, int(r.Metrics.MTU))
	}
	return h
}

// lookUp returns the route of packets from a local address, or nil if the program cannot use it. It builds the request itself, because routing
// rules may depend on the source address, and rtnetlink cannot send that.
func (n *network) lookUp(from, to netip.Addr) *rtnetlink.RouteAttributes {
	header := make([]byte, unix.SizeofRtMsg)
	header[0], header[1], header[2] = family(to), uint8(to.BitLen()), uint8(from.BitLen())
	got, err := n.ask(unix.RTM_GETROUTE, header, netlink.Attribute{Type: unix.RTA_DST, Data: to.AsSlice()}, netlink.Attribute{Type: unix.RTA_SRC, Data: from.AsSlice()})
	var r rtnetlink.RouteMessage
	if err != nil || len(got) != 1 || r.UnmarshalBinary(got[0].Data) != nil || r.Type != unix.RTN_UNICAST || r.Attributes.Via != nil {
		return nil
	}
	return &r.Attributes
}

func family(a netip.Addr) uint8 {
	if a.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

func (n *network) ask(kind netlink.HeaderType, header []byte, attributes ...netlink.Attribute) ([]netlink.Message, error) {
	b, err := netlink.MarshalAttributes(attributes)
	if err != nil {
		return nil, err
	}
	return n.conn.Execute(netlink.Message{Header: netlink.Header{Type: kind, Flags: netlink.Request}, Data: append(header, b...)})
}

// neighbour returns the MAC address of a hop.
func (n *network) neighbour(h *hop) (MAC, bool) {
	key := neighbour{h.card.index, h.via}
	if mac, ok := n.neighbours[key]; ok {
		return mac, true
	}
	header := make([]byte, unix.SizeofNdMsg)
	header[0] = family(h.via)
	binary.NativeEndian.PutUint32(header[4:], h.card.index)
	got, err := n.ask(unix.RTM_GETNEIGH, header, netlink.Attribute{Type: unix.NDA_DST, Data: h.via.AsSlice()})
	var e rtnetlink.NeighMessage
	if err != nil || len(got) != 1 || e.UnmarshalBinary(got[0].Data) != nil || e.State&reachable == 0 || e.Attributes == nil || len(e.Attributes.LLAddress) != len(MAC{}) {
		return MAC{}, false
	}
	n.neighbours[key] = MAC(e.Attributes.LLAddress)
	return n.neighbours[key], true
}

// card returns an interface, or nil if it is gone.
func (n *network) card(index uint32) *card {
	if c := n.cards[index]; c != nil {
		return c
	}
	header := make([]byte, unix.SizeofIfInfomsg)
	binary.NativeEndian.PutUint32(header[4:], index)
	got, err := n.ask(unix.RTM_GETLINK, header)
	var l rtnetlink.LinkMessage
	if err != nil || len(got) != 1 || l.UnmarshalBinary(got[0].Data) != nil || l.Attributes == nil {
		return nil
	}
	c := &card{index: index, name: l.Attributes.Name, mtu: int(l.Attributes.MTU), canTransmit: sync.OnceValue(func() bool { return canTransmit(index) })}
	if l.Type == unix.ARPHRD_ETHER {
		copy(c.mac[:], l.Attributes.Address)
	}
	if l.Attributes.Info != nil {
		c.kind = l.Attributes.Info.Kind
	}
	all, _ := (&net.Interface{Index: int(index)}).Addrs()
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			c.addrs = append(c.addrs, p.Addr())
		}
	}
	n.cards[index] = c
	return c
}

// canTransmit reports whether native XDP programs on other interfaces can redirect to an interface. It returns false on kernels before 6.3,
// which do not report this.
func canTransmit(index uint32) bool {
	const netdevFamily, devGet, ifindex, features, canSend = "netdev\x00", 1, 1, 3, 4
	c, err := netlink.Dial(unix.NETLINK_GENERIC, nil)
	if err != nil {
		return false
	}
	defer c.Close()
	// ask returns an attribute of the answer to a command.
	ask := func(family uint16, command byte, request netlink.Attribute, wanted uint16) []byte {
		b, err := netlink.MarshalAttributes([]netlink.Attribute{request})
		if err != nil {
			return nil
		}
		got, err := c.Execute(netlink.Message{Header: netlink.Header{Type: netlink.HeaderType(family), Flags: netlink.Request}, Data: append([]byte{command, 1, 0, 0}, b...)})
		if err != nil || len(got) != 1 || len(got[0].Data) < 4 {
			return nil
		}
		all, _ := netlink.UnmarshalAttributes(got[0].Data[4:])
		for _, a := range all {
			if a.Type == wanted {
				return a.Data
			}
		}
		return nil
	}
	family := ask(unix.GENL_ID_CTRL, unix.CTRL_CMD_GETFAMILY, netlink.Attribute{Type: unix.CTRL_ATTR_FAMILY_NAME, Data: []byte(netdevFamily)}, unix.CTRL_ATTR_FAMILY_ID)
	if len(family) != 2 {
		return false
	}
	b := ask(binary.NativeEndian.Uint16(family), devGet, netlink.Attribute{Type: ifindex, Data: binary.NativeEndian.AppendUint32(nil, index)}, features)
	return len(b) == 8 && binary.NativeEndian.Uint64(b)&canSend != 0
}
